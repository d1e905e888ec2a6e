//! `flower backup pin`, `release` and `kept`.

use clap::Args;
use flower_api::{
    admin::{AdminError, Endpoint},
    backup::kept::{KeptSnapshot, PinSnapshot, ReleaseSnapshot},
    request::Request,
    requests,
};
use flower_backup::archive::catalog::format_time;

use super::{complete, period::Period};
use crate::{AdminTarget, Failure, Output, admin_client::AdminClient, print, restore::parse_time};

#[derive(Debug, Args)]
pub(super) struct PinArgs {
    /// The name by which it is restored and released. If `flower backup` has given a snapshot this
    /// name, that one is pinned. The name of another pin needs that pin's --time.
    name: String,
    /// How long to keep it, counted from the time of its state, such as 90d or 7y.
    #[arg(long = "for", value_name = "PERIOD", value_parser = Period::parse)]
    period: Period,
    /// The time of the state, within the recovery window or of another kept snapshot; now by default.
    #[arg(long, value_parser = parse_time)]
    time: Option<u64>,
    #[command(flatten)]
    at: AdminTarget,
}

#[derive(Debug, Args)]
pub(super) struct ReleaseArgs {
    /// The name of a pin, or the date of a scheduled snapshot.
    name: String,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn pin(args: PinArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    args.period.warn();
    let call = PinSnapshot {
        name: args.name,
        time_ms: args.time,
        keep_ms: args.period.ms,
    };
    let is_named = |kept: &KeptSnapshot| {
        kept.pins
            .iter()
            .any(|pin| pin.name == call.name && !pin.released)
    };
    if call.time_ms.is_none()
        && let Some(earlier) = read(&client, &at).await?.into_iter().find(is_named)
    {
        let (name, time) = (&call.name, format_time(earlier.time_ms));
        return Err(Failure::refused(format!(
            "nothing was pinned, because '{name}' names the state at {time} already; use another name. To keep that state longer, add --time {time}"
        )));
    }
    let pin = || requests::PinSnapshot.send(&client, &at, &call);
    let (job, _) = complete("Pinning", pin).await?;
    if output == Output::Json {
        return print::json(&job);
    }
    if let Some(snapshot) = job.snapshot {
        print::line(format!(
            "Pinned the state at {} as '{}' ({}), at least until {}.",
            format_time(snapshot.at_ms),
            call.name,
            print::bytes(snapshot.bytes),
            format_time(snapshot.at_ms + call.keep_ms)
        ));
    }
    Ok(())
}

pub(super) async fn release(args: ReleaseArgs, output: Output) -> Result<(), Failure> {
    let (client, at) = args.at.client()?;
    let call = ReleaseSnapshot { name: args.name };
    let snapshot: KeptSnapshot = requests::ReleaseSnapshot.send(&client, &at, &call).await?;
    if output == Output::Json {
        return print::json(&snapshot);
    }
    print::line(format!(
        "Released '{}'. Unless something else keeps the state at {}, it is deleted once the \
         recovery window has passed this moment. Until then, `flower backup pin` with that --time undoes this.",
        call.name,
        format_time(snapshot.time_ms)
    ));
    Ok(())
}

async fn read(client: &AdminClient, at: &Endpoint) -> Result<Vec<KeptSnapshot>, AdminError> {
    requests::ListKept.send(client, at, &()).await
}

pub(super) async fn list(target: &AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let snapshots = read(&client, &at).await?;
    if output == Output::Json {
        return print::json(&snapshots);
    }
    if snapshots.is_empty() {
        print::line("No snapshot is kept beyond the recovery window.");
    }
    snapshots.iter().for_each(|snapshot| show(snapshot, ""));
    Ok(())
}

/// Prints a snapshot, with `indent` before each line.
pub(super) fn show(snapshot: &KeptSnapshot, indent: &str) {
    let line = |label: &str, text: &str| print::line(format!("{indent}{label:<13}{text}"));
    let (name, groups, files) = (&snapshot.name, snapshot.groups, snapshot.files);
    let (time, size) = (format_time(snapshot.time_ms), print::bytes(snapshot.bytes));
    line(
        "Kept",
        &format!("{name} at {time} ({size}, groups: {groups}, files: {files})"),
    );
    if let Some(policy) = snapshot.policy {
        let (daily, monthly, yearly) = (policy.daily, policy.monthly, policy.yearly);
        line(
            "  Policy",
            &format!("{daily} daily, {monthly} monthly, {yearly} yearly"),
        );
    }
    for pin in &snapshot.pins {
        let verb = if pin.released { "released at" } else { "until" };
        line(
            "  Pin",
            &format!("{}, {verb} {}", pin.name, format_time(pin.until_ms)),
        );
    }
    if !snapshot.keys.is_empty() {
        line("  Keys", &snapshot.keys.join(", "));
    }
    snapshot
        .warnings
        .iter()
        .for_each(|why| line("  Warning", why));
    snapshot
        .damage
        .iter()
        .for_each(|why| line("  Damaged", why));
}

/// Prints the lines of `flower backup status` about kept snapshots and the second store.
pub(super) fn show_status(status: &flower_api::backup::BackupStatus) {
    let line = |label: &str, text: &str| print::line(format!("{label:<15}{text}"));
    if let Some(kept) = &status.kept {
        if let Some((count, oldest_ms)) = kept.snapshots.zip(kept.oldest_ms) {
            line(
                "Kept",
                &format!("{count}, since {}", format_time(oldest_ms)),
            );
        }
        kept.error.iter().for_each(|why| line("Keep error", why));
    }
    if let Some(copy) = &status.copy {
        let to = copy.copied_to_ms.map_or("nothing yet".into(), format_time);
        line("Copied", &format!("{to}, {} ms behind", copy.lag_ms));
        if let Some(count @ 1..) = copy.pending_snapshots {
            line("Copy pending", &format!("snapshots: {count}"));
        }
        copy.error.iter().for_each(|why| line("Copy error", why));
    }
}
