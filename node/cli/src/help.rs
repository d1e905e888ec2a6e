//! The layout of `--help`: commands and settings grouped by task, after a first example.

use std::fmt::Write as _;

use clap::Command;
use flower_runtime::config::SETTINGS;

/// A heading and the names below it, separated by spaces.
struct Group {
    heading: &'static str,
    names: &'static str,
}

const COMMAND_GROUPS: &[Group] = &[
    Group {
        heading: "Develop an application",
        names: "init dev check token openapi",
    },
    Group {
        heading: "Deploy and call",
        names: "deploy call query watch action",
    },
    Group {
        heading: "Inspect an application",
        names: "logs explain migrations timers queues jobs",
    },
    Group {
        heading: "Manage data",
        names: "data partition import export files backup restore",
    },
    Group {
        heading: "Run a cluster",
        names: "serve status footprint grant prepare-stop",
    },
    Group {
        heading: "Maintain and repair",
        names: "compact scrub clock recover fork",
    },
    Group {
        heading: "Other commands",
        names: "bench completions help",
    },
];

/// The names are prefixes of flags, and a setting belongs to the first group that matches.
const SETTING_GROUPS: &[Group] = &[
    Group {
        heading: "Node and network",
        names: "data name group advertise listen client-port peer-port admin-port join-cluster \
                stop-grace",
    },
    Group {
        heading: "Tokens and TLS",
        names: "auth-dir tls-dir",
    },
    Group {
        heading: "Memory and CPU",
        names: "profile cache-mode page-cache value-cache query-cache recent-writes headroom \
                memory-limit workers",
    },
    Group {
        heading: "Storage and replication",
        names: "storage- snapshot- receipt- batch-",
    },
    Group {
        heading: "Backups",
        names: "backup-",
    },
    Group {
        heading: "File store",
        names: "files-",
    },
    Group {
        heading: "End users",
        names: "cors- jwt- anonymous client-address- public-url limit-caller-",
    },
    Group {
        heading: "Actions and jobs",
        names: "app-env dev-secrets egress- hold-jobs limit-action",
    },
    Group {
        heading: "Connections and watches",
        names: "http- connection- rebalance- client-stall watch- limit-queue limit-connections \
                limit-unread limit-watch",
    },
    Group {
        heading: "Limits of calls and backfills",
        names: "limit-",
    },
    Group {
        heading: "Logs and traces",
        names: "log error-details otlp- trace-",
    },
];

const EXAMPLE: &str = "  flower init shop && cd shop && npm install   # create a project
  flower dev src/app.ts                        # run it on a local node
  flower status                                # in another terminal";

const SERVE_EXAMPLE: &str = "  mkdir -m 700 auth
  for name in client admin peer; do openssl rand -hex 32 > auth/$name; done
  flower serve --data data --auth-dir auth --advertise db-0:7701

  A new node waits until it is bootstrapped or added to a group. The operator
  does that on Kubernetes; elsewhere, follow docs/standalone.md. To try an
  application, use `flower dev`.";

/// The width of the list of commands. It is part of a template, which clap does not wrap.
const WIDTH: usize = 80;

/// Lists the subcommands by group. clap itself has only one heading for all of them.
pub(crate) fn group_commands(root: Command) -> Command {
    let help = Command::new("help").about("Print the help of a command");
    let mut template = introduction(&root, EXAMPLE);
    for group in COMMAND_GROUPS {
        let entries = group.names.split(' ').filter_map(|name| {
            let mut commands = root.get_subcommands().chain([&help]);
            let command = commands.find(|command| command.get_name() == name)?;
            Some(Command::new(name).about(command.get_about()?.clone()))
        });
        let mut list = Command::new("flower")
            .subcommands(entries)
            .subcommand_help_heading(group.heading)
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .term_width(WIDTH)
            .help_template("{all-args}");
        let _ = writeln!(template, "{}", list.render_help().ansi());
    }
    let options = heading(&root, "Options");
    root.help_template(format!("{template}{options}{{options}}{{after-help}}"))
}

/// Adds a flag for each setting, under its group's heading.
pub(crate) fn add_settings(serve: Command) -> Command {
    let mut settings = Vec::from_iter(SETTINGS);
    settings.sort_by_cached_key(|setting| group_index(setting.flag));
    let flags = settings.into_iter().map(|setting| {
        let group = group_index(setting.flag).map(|index| &SETTING_GROUPS[index]);
        setting.arg().help_heading(group.map(|group| group.heading))
    });
    let template = introduction(&serve, SERVE_EXAMPLE) + "{all-args}";
    serve.args(flags).help_template(template)
}

fn group_index(flag: &str) -> Option<usize> {
    SETTING_GROUPS.iter().position(|group| {
        let mut prefixes = group.names.split(' ');
        prefixes.any(|prefix| flag.starts_with(prefix))
    })
}

/// The start of a help template.
fn introduction(command: &Command, example: &str) -> String {
    let heading = heading(command, "Example");
    format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{heading}{example}\n\n")
}

fn heading(command: &Command, text: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{text}:{style:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_every_command_once() {
        let mut root = crate::command();
        root.build();
        let help = root.render_help().to_string();
        for command in root.get_subcommands() {
            let entry = format!("\n  {}  ", command.get_name());
            assert_eq!(help.matches(&entry).count(), 1, "{entry}\n{help}");
        }
    }

    #[test]
    fn every_setting_has_a_group() {
        for setting in SETTINGS {
            assert!(group_index(setting.flag).is_some(), "{}", setting.flag);
        }
    }

    #[test]
    fn the_examples_parse() {
        let lines = EXAMPLE.lines().chain(SERVE_EXAMPLE.lines());
        for line in lines.filter(|line| line.starts_with("  flower ")) {
            let words = line.split(['#', '&']).next().unwrap().split_whitespace();
            crate::command().try_get_matches_from(words).unwrap();
        }
    }
}
