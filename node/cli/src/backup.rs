//! `flower backup`: takes, verifies and lists backups.

mod kept;
mod keys;
mod moved;
mod period;
mod prune;

use std::time::Duration;

use clap::{Args, Subcommand};
use flower_api::{
    ClusterId, GroupId,
    admin::AdminError,
    backup::{
        Job, Phase, Snapshot, Source, TakeBackup, Window, encryption::NeededKey, kept::KeptSnapshot,
    },
    report::Role,
    request::Request,
    requests,
};
use flower_backup::archive::{
    catalog::{self, Catalog, format_time, format_window},
    lineage,
};
use serde::Serialize;

use crate::{AdminTarget, Failure, Output, poll, print, progress, restore::StoreArgs, status};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    create: CreateArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Take a snapshot and wait until it is in the archive (the default).
    Create(CreateArgs),
    /// Run a restore drill on the leader and compare state checksums.
    Verify(AdminTarget),
    /// Show the recoverable windows and the last snapshot and drill.
    Status(AdminTarget),
    /// List the windows and snapshots in an archive. Needs no running node.
    List(StoreArgs),
    /// Keep the state of all groups at one time beyond the recovery window.
    Pin(kept::PinArgs),
    /// End a pin, or let a scheduled snapshot go before its policy does.
    Release(kept::ReleaseArgs),
    /// List the snapshots that are kept beyond the recovery window, and their pins.
    Kept(AdminTarget),
    /// Delete what has expired from a second store. Needs no running node.
    Prune(prune::PruneArgs),
    /// Check a file of encryption keys, and show the id of each key.
    Keys(keys::KeysArgs),
    /// Accept calls again after the promotion of a standby. Delete the standby first.
    CancelPromotion(AdminTarget),
    /// Tell standbys that this archive ends. Run it before you change or remove FLOWER_BACKUP_URL.
    MarkMoved(moved::MovedArgs),
}

#[derive(Debug, Args)]
struct CreateArgs {
    /// Name of the snapshot. No other snapshot may have it.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    at: AdminTarget,
}

pub(super) async fn backup(args: BackupArgs, output: Output) -> Result<(), Failure> {
    let (target, name, verify) = match args.action.unwrap_or(Action::Create(args.create)) {
        Action::Create(CreateArgs { name, at }) => (at, name, false),
        Action::Verify(at) => (at, None, true),
        Action::Status(at) => return show_status(&at, output).await,
        Action::CancelPromotion(at) => return cancel_promotion(&at, output).await,
        Action::MarkMoved(args) => return moved::mark(args, output).await,
        Action::List(store) => return list(&store, output).await,
        Action::Pin(args) => return kept::pin(args, output).await,
        Action::Release(args) => return kept::release(args, output).await,
        Action::Kept(at) => return kept::list(&at, output).await,
        Action::Prune(args) => return prune::run(&args, output).await,
        Action::Keys(args) => return keys::show_ids(&args, output),
    };
    let is_named = name.is_some();
    let name = name.unwrap_or_else(|| uuid::Uuid::now_v7().to_string());
    let (client, at) = target.client()?;
    let call = TakeBackup { name, verify };
    let label = if verify { "Verifying" } else { "Uploading" };
    let (job, has_worked) =
        complete(label, || requests::TakeBackup.send(&client, &at, &call)).await?;
    if let Some(earlier) = job.snapshot.as_ref().filter(|_| is_named && !has_worked) {
        return Err(Failure::refused(format!(
            "nothing was backed up, because the snapshot at {} is named '{}' already; use another name, or none",
            format_time(earlier.at_ms),
            call.name
        )));
    }
    if output == Output::Json {
        return print::json(&job);
    }
    if let Some(snapshot) = &job.snapshot {
        print::line(format!("Backed up {}.", describe(snapshot)));
    }
    if let Some(restored) = &job.restored {
        let revision = restored.revision.0;
        print::line(match restored.state_checksum.as_str() {
            "" => format!(
                "Verified the objects up to revision {revision}. The volume has no room to restore them and compare the states."
            ),
            checksum => format!(
                "Verified revision {revision}: the restored and live states both have checksum {checksum}."
            ),
        });
    }
    Ok(())
}

async fn cancel_promotion(target: &AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let done: flower_api::admin::Done = requests::CancelPromotion.send(&client, &at, &()).await?;
    if output == Output::Json {
        return print::json(&done);
    }
    print::line("Any promotion is now cancelled. Every group accepts calls within a few seconds.");
    Ok(())
}

/// Repeats a request until its job has ended. Also returns whether it has uploaded anything for this
/// caller, since a leader answers a name that it knows with the earlier result.
async fn complete<F: Future<Output = Result<Job, AdminError>>>(
    label: &'static str,
    request: impl Fn() -> F,
) -> Result<(Job, bool), Failure> {
    let mut job = request().await?;
    let mut has_worked = false;
    let bar = progress::bytes(label, 0);
    while job.phase == Phase::Running {
        bar.set_length(job.total_bytes.max(1));
        bar.set_position(job.done_bytes);
        job = poll::again(POLL_INTERVAL, async || request().await).await?;
        has_worked |= job.total_bytes > 0;
    }
    if let Some(why) = job.error {
        return Err(Failure::refused(why));
    }
    Ok((job, has_worked))
}

fn describe(snapshot: &Snapshot) -> String {
    let name = snapshot.name.as_deref().unwrap_or("automatic");
    let (time, size) = (format_time(snapshot.at_ms), print::bytes(snapshot.bytes));
    format!(
        "revision {} at {time} ({name}, {size})",
        snapshot.revision.0
    )
}

fn describe_source(source: &Source) -> String {
    let time = format_time(source.time_ms);
    format!(
        "cluster {} at revision {} ({time})",
        source.cluster, source.revision
    )
}

async fn show_status(target: &AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = target.client()?;
    let mut report = requests::GetReport.send(&client, &at, &()).await?;
    if report.role != Role::Leader {
        let leader = report.leader.zip(report.configuration);
        let leader = leader.and_then(|(id, all)| status::sibling_url(&at, all.members.get(&id)?));
        let leader = leader.ok_or_else(|| Failure::refused("the group has no leader"))?;
        report = requests::GetReport.send(&client, &leader, &()).await?;
    }
    let status = report.backup.unwrap_or_default();
    if output == Output::Json {
        return print::json(&status);
    }
    if !status.enabled {
        print::line("Backups are off. Set FLOWER_BACKUP_URL on every node to enable them.");
        return Ok(());
    }
    let drill = status.last_drill.as_ref().map(|drill| match &drill.error {
        Some(why) => format!("failed at {}: {why}", format_time(drill.at_ms)),
        None => format!("passed at {}", format_time(drill.at_ms)),
    });
    // The last window has its own line.
    let earlier = status
        .windows
        .split_last()
        .map_or(&[][..], |(_, rest)| rest);
    for window in earlier {
        print::line(format!("{:<15}{}", "Recoverable", format_window(window)));
    }
    for (label, value) in [
        ("Recoverable", status.window.as_ref().map(format_window)),
        (
            "Unarchived",
            status.unarchived_ms.map(|ms| format!("{ms} ms")),
        ),
        ("Last snapshot", status.last_snapshot.as_ref().map(describe)),
        ("Last drill", drill),
        ("Error", status.error.clone()),
    ] {
        print::line(format!("{label:<15}{}", value.as_deref().unwrap_or("none")));
    }
    if let Some(source) = status.restored_from.as_ref().map(describe_source) {
        print::line(format!("{:<15}{source}", "Restored from"));
    }
    if let Some(standby) = &status.superseded_by {
        print::line(format!(
            "{:<15}cluster {standby}; calls are refused",
            "Superseded by"
        ));
    }
    if status.copying_files {
        print::line(format!("{:<15}the first copy is not complete yet", "Files"));
    }
    if let Some(moved) = &status.moved {
        print::line(format!("{:<15}this cluster {moved}", "Marked"));
    }
    if let Some(gaps @ 1..) = status.gaps {
        print::line(format!(
            "{:<15}{gaps} between the windows; `flower backup list` shows all windows",
            "Gaps"
        ));
    }
    status.encryption.iter().for_each(keys::show_status);
    kept::show_status(&status);
    for why in &status.warnings {
        print::line(format!("{:<15}{why}", "Warning"));
    }
    Ok(())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Timeline {
    cluster: ClusterId,
    group: GroupId,
    recovery: u32,
    windows: Vec<Window>,
    snapshots: Vec<Snapshot>,
    needed_keys: Vec<NeededKey>,
    damage: Vec<String>,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restored_from: Option<Source>,
    /// The cluster's kept snapshots, in its last entry.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept: Vec<KeptSnapshot>,
}

async fn timelines(store: &StoreArgs) -> anyhow::Result<Vec<Timeline>> {
    let (root, mut all) = (store.open()?.patient(), Vec::new());
    for cluster in catalog::clusters(&root).await? {
        for group in catalog::groups(&root, &cluster).await? {
            let folder = catalog::group_folder(&root, &cluster, group);
            let restored_from = lineage::source_of(&folder).await?;
            for recovery in catalog::timelines(&folder).await? {
                let timeline = catalog::timeline_folder(&folder, recovery);
                let mut catalog = Catalog::read(&timeline).await?;
                catalog.check_objects(&timeline).await?;
                all.push(Timeline {
                    cluster: cluster.clone(),
                    group,
                    recovery,
                    windows: catalog.windows(),
                    snapshots: catalog.snapshots(),
                    needed_keys: catalog.needed_keys(),
                    damage: catalog.damage(),
                    warnings: catalog.ambiguous_times(),
                    restored_from: restored_from.clone(),
                    kept: Vec::new(),
                });
            }
        }
        let kept = flower_backup::kept::list(&root, &cluster).await?;
        match all.last_mut().filter(|last| last.cluster == cluster) {
            Some(last) => last.kept = kept,
            None if kept.is_empty() => {}
            None => all.push(Timeline {
                cluster,
                group: GroupId(0),
                recovery: 0,
                windows: Vec::new(),
                snapshots: Vec::new(),
                needed_keys: Vec::new(),
                damage: Vec::new(),
                warnings: Vec::new(),
                restored_from: None,
                kept,
            }),
        }
    }
    Ok(all)
}

async fn list(store: &StoreArgs, output: Output) -> Result<(), Failure> {
    let all = progress::with_spinner("Reading the archive", timelines(store)).await;
    let all = all.map_err(|error| Failure::here(format!("{error:#}")))?;
    if output == Output::Json {
        return print::json(&all);
    }
    if all.is_empty() {
        print::line("There are no backups at this URL.");
    }
    for one in all {
        let (cluster, group, recovery) = (one.cluster, one.group.0, one.recovery);
        print::line(format!(
            "Cluster {cluster}, group {group}, timeline {recovery}"
        ));
        if let Some(source) = &one.restored_from {
            print::line(format!("  Source       {}", describe_source(source)));
        }
        for window in &one.windows {
            print::line(format!("  Recoverable  {}", format_window(window)));
        }
        for snapshot in &one.snapshots {
            print::line(format!("  Snapshot     {}", describe(snapshot)));
        }
        keys::show_needed(&one.needed_keys);
        for why in &one.warnings {
            print::line(format!("  Warning      {why}"));
        }
        for why in &one.damage {
            print::line(format!("  Damaged      {why}"));
        }
        if !one.kept.is_empty() {
            print::line(format!("Cluster {cluster}, all groups"));
        }
        one.kept
            .iter()
            .for_each(|snapshot| kept::show(snapshot, "  "));
    }
    Ok(())
}
