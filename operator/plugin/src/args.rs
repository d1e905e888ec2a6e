//! The command line.

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::{kubectl::Kubectl, wait::Wait};

const MORE: &str = "Other `flower` commands work too, with the cluster as their first argument:\n  \
    kubectl flower partition orders create acme\n  \
    kubectl flower timers orders --partition acme";

/// Manage Flower clusters on Kubernetes.
#[derive(Parser)]
#[command(bin_name = "kubectl flower", version, after_help = MORE, max_term_width = 100)]
pub struct Cli {
    #[command(flatten)]
    pub kubectl: Kubectl,
    /// The pod that the console or a `flower` command connects to [default: the leader of group 0].
    #[arg(long)]
    pub pod: Option<String>,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Show a cluster's conditions, members and backups.
    Status {
        /// The FlowerCluster.
        cluster: String,
        /// Output format.
        #[arg(short, long, default_value = "text")]
        output: Output,
    },
    /// Recommend a memory limit, predict the disk reads under others, and say if the disk is the limit.
    Size {
        /// The FlowerCluster.
        cluster: String,
        /// Output format.
        #[arg(short, long, default_value = "text")]
        output: Output,
    },
    /// Show what applying a file would do, without changing anything.
    Plan(Plan),
    /// Open the web console in a browser.
    Console(Console),
    /// Deploy a bundle, as `flower deploy` does.
    Deploy(Delegated),
    /// Call a mutation, as `flower call` does.
    Call(Delegated),
    /// Run a query, as `flower query` does.
    Query(Delegated),
    /// Stream the function calls of all pods, as `flower logs` does.
    Logs(Delegated),
    /// Make a pod the leader of its group.
    Promote(Member),
    /// Promote a standby cluster in place of its source, after showing what would be lost.
    PromoteStandby(Promotion),
    /// Restart each group's pods one at a time, the leader last.
    Restart {
        /// The FlowerCluster.
        cluster: String,
        /// Restart only this group.
        #[arg(long)]
        group: Option<u32>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve the restarts that wait under spec.maintenance.
    Approve {
        /// The FlowerCluster.
        cluster: String,
        /// The expected status.maintenance.id [default: the current one].
        id: Option<String>,
    },
    /// Delete a pod's volume and rebuild it from the other members.
    Replace {
        #[command(flatten)]
        member: Member,
        /// Delete the volume. Without this flag, only the safety checks run.
        #[arg(long)]
        yes: bool,
    },
    /// Back up every group by creating a FlowerBackup.
    Backup {
        /// The FlowerCluster.
        cluster: String,
        /// The FlowerBackup's name [default: generated].
        #[arg(long, conflicts_with = "args")]
        name: Option<String>,
        /// Pin it beyond the recovery window, for a period such as 90d or 7y.
        #[arg(long, value_name = "PERIOD", conflicts_with = "args")]
        keep_for: Option<String>,
        #[command(flatten)]
        wait: Wait,
        /// A subcommand of `flower backup` to run instead, such as `verify`.
        #[arg(trailing_var_arg = true)]
        args: Vec<String>,
    },
    /// Write a support bundle without secrets.
    Report {
        /// The FlowerCluster.
        cluster: String,
        /// The archive to create [default: CLUSTER-report-TIME.tar.gz].
        #[arg(short, long)]
        file: Option<PathBuf>,
        /// Leave out the logs, which include anything that the application prints.
        #[arg(long)]
        no_logs: bool,
    },
    #[command(external_subcommand)]
    Other(Vec<String>),
}

#[derive(Args)]
pub struct Plan {
    /// A file or folder with FlowerClusters, FlowerPartitions or FlowerRestores; `-` reads standard input.
    #[arg(short, long)]
    pub file: String,
    /// Plan a server-side apply.
    #[arg(long)]
    pub server_side: bool,
    /// The field manager that will apply the file.
    #[arg(long, value_name = "NAME")]
    pub field_manager: Option<String>,
    /// Output format.
    #[arg(short, long, default_value = "text")]
    pub output: Output,
}

#[derive(Args)]
pub struct Console {
    /// The FlowerCluster.
    pub cluster: String,
    /// The local port; 0 chooses a free one.
    #[arg(long, default_value_t = 0)]
    pub port: u16,
    /// Print the address without starting a browser.
    #[arg(long)]
    pub no_open: bool,
}

#[derive(Args)]
pub struct Delegated {
    /// The FlowerCluster.
    pub cluster: String,
    /// The arguments and flags of the `flower` command.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub args: Vec<String>,
}

#[derive(Args)]
pub struct Promotion {
    /// The standby FlowerCluster.
    pub cluster: String,
    /// Do not wait for the source, and lose the writes that it has not archived.
    #[arg(long)]
    pub force: bool,
    /// Force it although the source backs up elsewhere now, or not at all. Stop the source first.
    #[arg(long, requires = "force")]
    pub accept_moved_source: bool,
    /// Promote it. Without this flag, only the consequences are shown.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args)]
pub struct Member {
    /// The FlowerCluster.
    pub cluster: String,
    /// The pod, such as orders-g0-1.
    pub pod: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Output {
    Text,
    Json,
}

/// Moves the plugin's own flags before the command, so that they are not passed on to `flower`.
pub fn hoist(mut words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    const FLAGS: [&str; 6] = [
        "-n",
        "--namespace",
        "--context",
        "--kubeconfig",
        "--pod",
        "--token-secret",
    ];
    let (mut own, mut rest) = (Vec::from_iter(words.next()), Vec::new());
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        let with_value = text
            .split_once('=')
            .is_some_and(|(flag, _)| FLAGS.contains(&flag));
        if text == "--" {
            rest.push(word);
            break;
        } else if FLAGS.contains(&text) {
            own.extend([word, words.next().unwrap_or_else(|| "--".into())]);
        } else if with_value || text.starts_with("-n") {
            own.push(word);
        } else {
            rest.push(word);
        }
    }
    own.into_iter().chain(rest).chain(words).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(hoist(
            format!("kubectl-flower {line}").split(' ').map(Into::into),
        ))
    }

    #[test]
    fn kubectl_flags_apply_anywhere_and_the_rest_goes_to_flower() {
        for line in [
            "-n shop call db --key k bump {}",
            "call db --key k bump {} -n shop",
            "call db --key k --namespace=shop bump {}",
            "call db --key k bump -nshop {}",
            "call db --key k bump --token-secret ann {} -n shop",
        ] {
            let cli = parse(line).unwrap();
            assert_eq!(cli.kubectl.namespace.as_deref(), Some("shop"), "{line}");
            let Command::Call(call) = cli.command else {
                panic!("{line}")
            };
            assert_eq!(call.cluster, "db");
            assert_eq!(call.args, ["--key", "k", "bump", "{}"]);
        }
        let cli = parse("partition db move acme --pod db-g1-0 --group 1").unwrap();
        assert_eq!(cli.pod.as_deref(), Some("db-g1-0"));
        assert!(
            matches!(cli.command, Command::Other(words) if words.join(" ") == "partition db move acme --group 1")
        );
        let backup = parse("backup db verify --output json").unwrap().command;
        assert!(matches!(backup, Command::Backup { args, .. } if args.len() == 3));
    }

    #[test]
    fn incomplete_commands_are_rejected() {
        for line in ["call db bump -n", "replace db", "backup db --nmae x"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
