//! `flower clock`: compares a group's commit timestamps with its leader's clock, and resets them.

use clap::{Args, Subcommand};
use flower_api::{
    clock::{ClockRequest, ClockStatus},
    request::Request,
    requests,
};
use flower_backup::archive::catalog::format_time;

use crate::{AdminTarget, Failure, Output, print};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct ClockArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    at: AdminTarget,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Move the group's commit timestamps back to the leader's clock, after a clock ran fast.
    ///
    /// `tx.now` decreases once. Timestamps that the application has stored do not change.
    Reset(AdminTarget),
}

pub(super) async fn clock(args: ClockArgs, output: Output) -> Result<(), Failure> {
    let (target, reset) = match args.action {
        Some(Action::Reset(at)) => (at, true),
        None => (args.at, false),
    };
    let (client, at) = target.client()?;
    let status: ClockStatus = requests::Clock
        .send(&client, &at, &ClockRequest { reset })
        .await?;
    if output == Output::Json {
        return print::json(&status);
    }
    let skew = status.skew_ms.map(|ms| format!("{ms} ms"));
    for (label, value) in [
        ("Leader's clock", format_time(status.now_ms)),
        ("Last commit", format_time(status.last_commit_ms)),
        ("Skew", skew.unwrap_or_else(|| "unknown".into())),
    ] {
        print::line(format!("{label:<16}{value}"));
    }
    let lead_seconds = status.last_commit_ms.saturating_sub(status.now_ms) / 1_000;
    if reset {
        let seconds = status.moved_back_ms / 1_000;
        print::line(format!("Moved the commit timestamps back by {seconds} s."));
    } else if lead_seconds > 0 {
        print::line(format!(
            "Commit timestamps are {lead_seconds} s ahead, so tx.now stands still. If the leader's \
             clock is right, run `flower clock reset`."
        ));
    }
    Ok(())
}
