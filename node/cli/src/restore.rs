//! `flower restore`: builds a data directory from an archive, without a running node.

mod export;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use flower_api::{
    ClusterId, GroupId, MemberId, Revision,
    backup::{Restored, Store, Target, hold::JobHold},
    limits::MIB,
};
use flower_backup::{
    archive::{catalog, kept_index, store::Folder},
    rejoin_timeline,
    restore::plan::Plan,
};
use flower_engine::partition::{Partition, restored};
use flower_raft::{Detached, Founder, UNKNOWN_ADDRESS};
use flower_runtime::env::{Clock, Env, RealClock};
use flower_store::{DataDir, DirSettings, FileName, OpenDir, Opened, RealDisk};
use serde::Serialize;

use super::{Failure, Output, print, progress, serve::Signals};

#[derive(Debug, Args)]
pub(super) struct StoreArgs {
    /// The archive: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH.
    #[arg(long, value_name = "URL")]
    from: String,
    /// Endpoint of the store, if it is not the provider's public one. A host that starts with
    /// '{bucket}.' selects virtual-hosted addressing.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// S3 region; by default us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// Directory with one file per credential, such as AWS_ACCESS_KEY_ID.
    #[arg(long, value_name = "DIR")]
    credentials_dir: Option<String>,
    /// Allow credentials from the environment and the cloud's metadata service.
    #[arg(long)]
    workload_identity: bool,
    /// File with the keys of an encrypted archive, one per line. Listing needs none.
    #[arg(long, value_name = "FILE")]
    keys_file: Option<String>,
}

impl StoreArgs {
    pub fn open(&self) -> Result<Folder> {
        Folder::open(&self.store()?)
    }

    /// With absolute paths, since a restored node reads its files from there too.
    fn store(&self) -> Result<Store> {
        let absolute = |path: &Option<String>| {
            let path = path.as_ref().map(std::path::absolute).transpose()?;
            anyhow::Ok(path.map(|path| path.to_string_lossy().into_owned()))
        };
        Ok(Store {
            url: self.from.clone(),
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            credentials_dir: absolute(&self.credentials_dir)?,
            workload_identity: self.workload_identity,
            keys_file: absolute(&self.keys_file)?,
        })
    }
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Data directory; must be new or empty. With --export, where to put the temporary copy; by
    /// default beside the export.
    #[arg(long, value_name = "DIR", required_unless_present = "export")]
    data: Option<PathBuf>,
    /// Write one partition to this file as an export, instead of creating a data directory. No
    /// application code runs. An existing file is replaced.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["advertise", "cluster", "rejoin"])]
    export: Option<PathBuf>,
    /// The partition to export; `_` by default.
    #[arg(long, value_name = "NAME", requires = "export", value_parser = Partition::new)]
    partition: Option<Partition>,
    /// Leave the jobs of this timer or action out of the export, so that they do not run after an
    /// import. Can be repeated.
    #[arg(
        long,
        visible_alias = "without-job",
        value_name = "NAME",
        requires = "export"
    )]
    without_timer: Vec<String>,
    /// Replace a lost group of a running cluster, keeping the cluster's id.
    #[arg(long, requires_all = ["group", "advertise"], conflicts_with = "cluster")]
    rejoin: bool,
    /// Id of the cluster to restore; required if the archive holds several.
    #[arg(long, value_name = "ID")]
    source: Option<String>,
    /// Group to restore; required if the cluster has several, except with --export.
    #[arg(long, value_name = "NUMBER")]
    group: Option<u32>,
    /// Restore the state at this time, such as 2026-03-01T09:30:00Z.
    #[arg(long, value_parser = parse_time, conflicts_with = "revision")]
    time: Option<u64>,
    /// Restore the kept snapshot with this name: a date such as 2026-03-01, or the name of a pin.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["time", "revision"])]
    kept: Option<String>,
    /// Restore up to and including this revision.
    #[arg(long, value_name = "NUMBER")]
    revision: Option<u64>,
    /// Peer address of the new node; by default the one that it first starts with.
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Id of the new cluster, which all its groups must share; random by default. Requires
    /// --advertise.
    #[arg(long, value_name = "ID", requires = "advertise")]
    cluster: Option<String>,
}

impl RestoreArgs {
    /// Turns the name of a kept snapshot into its time.
    async fn resolve_kept(&mut self) -> Result<()> {
        if let Some(name) = &self.kept {
            let (root, source) = (
                self.store.open()?.patient(),
                self.source.clone().map(ClusterId),
            );
            let new = ClusterId(self.cluster.clone().unwrap_or_default());
            let source = catalog::find_source(&root, source.as_ref(), &new).await?;
            self.time = Some(kept_index::time_of(&root, &source, name).await?);
        }
        Ok(())
    }

    fn target(&self) -> Target {
        let revision = self.revision.map(Revision).map(Target::Revision);
        self.time
            .map(Target::TimeMs)
            .or(revision)
            .unwrap_or_default()
    }
}

pub(super) fn parse_time(text: &str) -> Result<u64, &'static str> {
    let time = text.trim().parse::<jiff::Timestamp>().ok();
    time.and_then(|time| time.as_millisecond().try_into().ok())
        .ok_or("expected a date and time with a UTC offset, such as 2026-03-01T09:30:00Z")
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreSummary {
    #[serde(flatten)]
    restored: Restored,
    /// Number of groups in the source.
    groups: usize,
    group: GroupId,
    /// Absent if the node chooses it at its first start.
    cluster: Option<ClusterId>,
    jobs_held: Option<JobHold>,
}

pub(super) async fn restore(mut args: RestoreArgs, output: Output) -> Result<(), Failure> {
    let failed = |error: anyhow::Error| Failure::here(format!("nothing was restored: {error:#}"));
    args.resolve_kept().await.map_err(failed)?;
    if let Some(file) = &args.export {
        return export::run(&args, file, output).await;
    }
    let data = args.data.clone().unwrap_or_default();
    let outcome = run(&args, &data).await.map_err(failed)?;
    warn(&outcome.restored);
    if output == Output::Json {
        return print::json(&outcome);
    }
    let (restored, data) = (outcome.restored, data.display());
    let time = time_and_age(&restored);
    let advertise = args.advertise.map(|at| format!(" --advertise {at}"));
    print::line(format!(
        "Restored revision {} of cluster {}, written at {time}.\n\
         Start it with: flower serve --data {data} --group {}{} --auth-dir DIR\n\
         To inspect it without tokens, use --listen 127.0.0.1 instead of --auth-dir.",
        restored.revision,
        restored.source,
        outcome.group.0,
        advertise.unwrap_or_default()
    ));
    print::line(match outcome.jobs_held {
        Some(hold) => format!("Its {hold}."),
        None => "Its overdue timers and jobs run as soon as it starts.".to_owned(),
    });
    if args.rejoin {
        print::line("Then register the groups again; see docs/runbooks/GroupLost.md.");
    } else if outcome.groups > 1 {
        print::line(format!(
            "Once all {} groups are restored and running, register them with group 0; see \
             docs/standalone.md#more-groups.",
            outcome.groups
        ));
    }
    Ok(())
}

/// When the last restored write was made, and how long ago.
fn time_and_age(restored: &Restored) -> String {
    let Some(time_ms @ 1..) = restored.time_ms else {
        return "an unknown time".into();
    };
    let age = Duration::from_millis(RealClock::new().wall_ms().saturating_sub(time_ms));
    let time = catalog::format_time(time_ms);
    format!("{time} ({} ago)", indicatif::HumanDuration(age))
}

fn warn(restored: &Restored) {
    for why in &restored.warnings {
        print::error_line(format_args!("warning: {why}"));
    }
}

async fn run(args: &RestoreArgs, data: &Path) -> Result<RestoreSummary> {
    let random = || uuid::Uuid::new_v4().to_string();
    let cluster = ClusterId(args.cluster.clone().unwrap_or_else(random));
    let group = GroupId(args.group.unwrap_or(0));
    let ((mut plan, hold), source, groups) =
        progress::with_spinner("Reading the archive", plan(args, &cluster, group)).await?;
    let cluster = if args.rejoin { source } else { cluster };
    let env = Env::real(Arc::new(open_empty(data)?))?;
    let mut signals = Signals::new()?;
    let built = tokio::select! {
        built = build(&env, args, (&mut plan, hold), &cluster, group) => built,
        signal = signals.next() => Err(anyhow!("interrupted by {signal}")),
    };
    if built.is_err() {
        for disk in [env.disk.clone()]
            .into_iter()
            .chain(env.disk.checksum_files())
        {
            for file in FileName::ALL {
                let _ = disk.remove(file);
            }
        }
    }
    let (restored, jobs_held) = built?;
    Ok(RestoreSummary {
        restored,
        jobs_held,
        groups,
        group,
        cluster: args.advertise.is_some().then_some(cluster),
    })
}

/// Locks a new or empty directory. Other users get no access to what is created from now on.
fn open_empty(dir: &Path) -> Result<RealDisk> {
    let check = || {
        for entry in std::fs::read_dir(dir).into_iter().flatten() {
            let name = entry?.file_name();
            ensure!(
                name == "lost+found" || name == "flower.lock",
                "{} already holds files; choose a new or empty directory. If a restore into it was killed, delete them first",
                dir.display()
            );
        }
        Ok(())
    };
    check()?;
    // SAFETY: `umask` only exchanges an integer and cannot fail.
    unsafe { libc::umask(libc::umask(0o077) | 0o007) };
    let disk = RealDisk::open(dir)?;
    // A failed restore removes the node's files, so none may predate the lock.
    check().map(|()| disk)
}

/// The plan with its hold on jobs, its source, and the source's number of groups.
async fn plan(
    args: &RestoreArgs,
    cluster: &ClusterId,
    group: GroupId,
) -> Result<((Plan, Option<JobHold>), ClusterId, usize)> {
    let (root, source) = (
        args.store.open()?.patient(),
        args.source.clone().map(ClusterId),
    );
    let source = catalog::find_source(&root, source.as_ref(), cluster).await?;
    let groups = catalog::groups(&root, &source).await?.len();
    ensure!(
        groups <= 1 || args.group.is_some(),
        "the source has {groups} groups; restore each with its --group and --advertise, and \
         the same --cluster"
    );
    let clock = RealClock::new();
    let (clusters, target) = ((&source, Some(cluster)), args.target());
    let plan = match args.rejoin {
        true => (
            Plan::new(&root, source.clone(), group, target, &clock).await?,
            None,
        ),
        false => Plan::for_copy(&root, clusters, group, target, &clock).await?,
    };
    Ok((plan, source, groups))
}

/// Initializes the empty directory of `env`.
fn create_dir(env: &Env, group: GroupId, member: MemberId) -> Result<OpenDir> {
    let settings = DirSettings {
        log_cache_bytes: MIB,
        log_tail_bytes: MIB,
        page_cache_bytes: MIB,
        value_cache_bytes: MIB,
        group,
    };
    match DataDir::open(env.disk.clone(), &settings, member)? {
        Opened::Fresh(open) => Ok(open),
        _ => bail!("cannot initialize the data directory"),
    }
}

async fn build(
    env: &Env,
    args: &RestoreArgs,
    (plan, hold): (&mut Plan, Option<JobHold>),
    cluster: &ClusterId,
    group: GroupId,
) -> Result<(Restored, Option<JobHold>)> {
    let founder = Founder {
        member: MemberId(rand::random()),
        address: args
            .advertise
            .as_deref()
            .unwrap_or(UNKNOWN_ADDRESS)
            .to_owned(),
        formed: true,
        rejoin: args.rejoin.then(|| rejoin_timeline(plan)).transpose()?,
        store: args.store.store()?,
        hold,
    };
    let mut open = create_dir(env, group, founder.member)?;
    let bar = progress::bytes("Restoring", plan.total_bytes());
    let advance = |bytes| bar.inc(bytes);
    let ((state, ()), restored) = plan.download(env, || async {}, &advance).await?;
    Detached::new(state, &restored, &founder, env.clock.wall_ms())?
        .install_offline(&mut open, cluster)?;
    Ok((restored, restored::job_hold(&*open.state.view())?))
}
