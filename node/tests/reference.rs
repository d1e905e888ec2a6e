//! The reference pages are generated from the code. These tests write them if `UPDATE_REFERENCE` is
//! set, and otherwise fail if they are out of date.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::PathBuf};

use flower_api::errors;
use flower_group::metrics;
use flower_runtime::config;

fn check(page: &str, expected: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../docs/reference")
        .join(page);
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, expected).unwrap();
        return;
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == expected,
        "docs/reference/{page} is not what the code says; run \
         UPDATE_REFERENCE=1 cargo test --workspace --test it reference::"
    );
}

/// This page is written by hand, and only its codes and statuses are checked.
#[test]
fn error_codes() {
    let mut documented = BTreeSet::new();
    for row in include_str!("../../docs/reference/http.md").lines() {
        let cells = Vec::from_iter(row.split(" | "));
        let (Some(codes), Some(statuses)) = (cells[0].strip_prefix("| `"), cells.get(1)) else {
            continue;
        };
        for status in statuses.split(" or ").flat_map(str::parse::<u16>) {
            let codes = codes.trim_end_matches('`').split("`, `");
            documented.extend(codes.map(|code| (code, status)));
        }
    }
    let mut table = BTreeSet::from_iter(errors::ALL.iter().map(|kind| (kind.code, kind.status)));
    assert_eq!(table.len(), errors::ALL.len(), "a row is repeated");
    // It never leaves the node.
    table.retain(|(code, _)| *code != errors::IDENTITY_NEEDED.code);
    let differences = Vec::from_iter(table.symmetric_difference(&documented));
    assert!(
        differences.is_empty(),
        "only one of docs/reference/http.md and api/src/internal/errors.rs has {differences:?}"
    );
}

/// An error that bypassed the table would also bypass the check of the reference.
#[test]
fn no_error_states_its_own_status() {
    let crates = "api engine runtime raft group backup cluster actions server".split(' ');
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let mut pending = Vec::from_iter(crates.map(|name| root.join(name).join("src")));
    while let Some(path) = pending.pop() {
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if let Ok(entries) = path.read_dir() {
            pending.extend(entries.map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let source = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for arguments in source.split("Problem::new(").skip(1) {
            let has_status = arguments.trim_start().starts_with(char::is_numeric);
            assert!(!has_status, "{path:?}: use flower_api::errors");
        }
    }
}

const ADVANCED: [&str; 14] = [
    "profile",
    "cache-mode",
    "page-cache-bytes",
    "value-cache-bytes",
    "query-cache-bytes",
    "recent-writes-bytes",
    "headroom-percent",
    "log-retention-bytes",
    "snapshot-after-log-bytes",
    "watch-heartbeat-ms",
    "limit-watch-opens",
    "limit-watch-queries",
    "storage-format",
    "storage-checksums",
];

#[test]
fn settings() {
    let mut page = "# Node settings\n\n\
        `flower serve` accepts each setting as a flag or an environment variable. Flags take \
        precedence, and an empty variable is treated as unset. To catch typos, an unknown \
        `FLOWER_` variable is an error at startup, except for the variables that Kubernetes \
        generates for Services. Sizes are integers with an optional `Ki`, `Mi` or `Gi` suffix.\n\n\
        The operator derives settings from the FlowerCluster; set the others in `spec.pod.env`.\n\n"
        .to_owned();
    let head =
        "| Variable | Flag | Value | Default | Description |\n| --- | --- | --- | --- | --- |\n";
    page += head;
    let mut advanced = head.to_owned();
    for setting in config::SETTINGS {
        let default = if setting.default.is_empty() {
            String::new()
        } else {
            format!("`{}`", setting.default)
        };
        let value = setting.value.replace('|', " or ");
        let table = match ADVANCED.contains(&setting.flag) {
            true => &mut advanced,
            false => &mut page,
        };
        writeln!(
            table,
            "| `{}` | `--{}` | {value} | {default} | {}. |",
            setting.variable(),
            setting.flag,
            setting.help
        )
        .unwrap();
    }
    page += "\nAn error caused by a limit names the setting.\n\n\
        ## Advanced settings\n\nThe node chooses these by itself, and they rarely need a change.\n\n";
    page += &advanced;
    page += "\n## Open files\n\n\
        At startup, the node raises its soft open-file limit to the hard limit. It needs twice \
        `FLOWER_LIMIT_CONNECTIONS` plus 384 descriptors, or 4,480 by default. With fewer, it logs \
        a warning, lowers the connection limit to fit, and limits watches to half of that. A hard \
        limit of 1,024 allows 320 connections per port and 160 watches. The automatic \
        watch limit does not exceed the descriptors that remain beside those 4,480.\n\n\
        ## Client command variables\n\n| Variable | Description |\n| --- | --- |\n";
    for (name, what) in config::CLI_VARIABLES {
        writeln!(page, "| `{name}` | The {what}. |").unwrap();
    }
    check("settings.md", &page);
}

#[test]
fn commands() {
    let mut root = flower_cli::command().term_width(100);
    root.build();
    let mut page = "# The `flower` command\n\n\
        The same executable is the server and the client. Every command that prints a result \
        accepts `--output json`. In that mode, a failure is printed to standard output as a JSON \
        object with an `error` key; exit codes are the same. \
        [Common options](#common-options) are described once, at the end.\n"
        .to_owned();
    writeln!(
        page,
        "\n```text\n{}```",
        trimmed(&root.render_long_help().to_string())
    )
    .unwrap();
    for command in subcommands(&mut root) {
        describe(command, "flower", 2, &mut page);
    }
    check("cli.md", &share_options(&page));
}

/// Describes the options that many commands share once, in a last section. Each command still
/// names those that it takes.
fn share_options(page: &str) -> String {
    const MIN_USES: usize = 10;
    // An option with its indented description, or any other line.
    let mut items: Vec<String> = Vec::new();
    for line in page.split_inclusive('\n') {
        let continues = line == "\n" || line.starts_with("          ");
        match items.last_mut() {
            Some(item) if continues => item.push_str(line),
            _ => items.push(line.to_owned()),
        }
    }
    let mut shared = std::collections::BTreeSet::new();
    let mut flags = Vec::new();
    let mut result = String::new();
    for item in &items {
        let text = item.trim_end();
        let uses = items.iter().filter(|other| other.trim_end() == text);
        if text.trim_start().starts_with('-') && uses.count() >= MIN_USES {
            shared.insert(text);
            flags.extend(text.split_whitespace().find(|word| word.starts_with("--")));
            continue;
        }
        if !text.starts_with(' ') && !flags.is_empty() {
            let gap = if text == "```" { "" } else { "\n" };
            writeln!(result, "      {}{gap}", flags.join(", ")).unwrap();
            flags.clear();
        }
        result.push_str(item);
    }
    let shared = Vec::from_iter(shared).join("\n\n");
    format!("{result}\n## Common options\n\n```text\n{shared}\n```\n")
}

/// The subcommands that are meant for users.
fn subcommands(of: &mut clap::Command) -> impl Iterator<Item = &mut clap::Command> {
    of.get_subcommands_mut()
        .filter(|command| command.get_name() != "help")
}

/// Writes a section for a command, with a subsection for each subcommand.
fn describe(command: &mut clap::Command, above: &str, level: usize, page: &mut String) {
    let name = format!("{above} {}", command.get_name());
    let help = if name == "flower serve" {
        "Run a cluster node. See [Node settings](settings.md) for its flags.\n".to_owned()
    } else {
        let help = trimmed(&command.render_long_help().to_string());
        format!("```text\n{help}```\n")
    };
    write!(page, "\n{} {name}\n\n{help}", "#".repeat(level)).unwrap();
    for sub in subcommands(command) {
        describe(sub, &name, level + 1, page);
    }
}

fn trimmed(text: &str) -> String {
    text.lines()
        .map(|line| format!("{}\n", line.trim_end()))
        .collect()
}

#[test]
fn the_metrics() {
    let mut page = "# Node metrics\n\n\
        `GET /metrics` on the admin port (7702) returns the Prometheus text format and requires \
        no token. Counters start at 0. Unavailable values, such as the memory limit outside a \
        cgroup or a ratio for an empty database, are omitted. The `member` label is a member id. \
        In metric names, `image` means a snapshot.\n\n\
        A metric with a `partition` label covers `_` and the ten named partitions with the highest \
        values above 0, for each `quota` if it has that label too. `flower partition list` shows \
        all of them; see [Quotas and usage](../guide/quotas.md).\n\n\
        | Name | Type | Labels | Description |\n| --- | --- | --- | --- |\n"
        .to_owned();
    for metric in metrics::METRICS {
        let labels: Vec<String> = metric.labels.iter().map(|l| format!("`{l}`")).collect();
        let kind = format!("{:?}", metric.kind).to_lowercase();
        writeln!(
            page,
            "| `{}` | {kind} | {} | {} |",
            metric.name,
            labels.join(", "),
            metric.help
        )
        .unwrap();
    }
    check("metrics.md", &page);
}
