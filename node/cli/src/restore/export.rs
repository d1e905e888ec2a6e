//! `flower restore --export`: writes one partition of an archive as an export. It replays the log
//! into a temporary file and runs no application code.

use std::{io::Write, ops::Bound, path::Path, sync::Arc};

use anyhow::{Context, Error, Result, anyhow, bail};
use flower_api::{
    ClusterId, GroupId, MemberId,
    backup::{Restored, Target},
    jobs::Kind,
};
use flower_backup::{
    archive::{catalog, store::Folder},
    restore::plan::Plan,
};
use flower_engine::{
    Direction, Overlay, PatchBuilder, Space, View,
    admin::{
        expired::{ExpiryRules, expired_after_restore},
        export::{Exporter, Source},
    },
    deploy,
    jobs::expiry,
    partition::{
        Partition,
        catalog::State,
        restore::{OverdueJob, overdue_jobs},
    },
};
use flower_runtime::env::{Clock, Env, RealClock};
use flower_store::RealDisk;
use serde::Serialize;

use super::{RestoreArgs, create_dir, time_and_age, warn};
use crate::{
    Failure, Output,
    export::{
        self,
        check::{Check, VerifiedExport},
    },
    print, progress,
    serve::Signals,
};

const PAGE_BYTES: usize = 64 << 10;

/// An export that has been written but not yet given its name.
struct Written {
    file: export::Target,
    whole: VerifiedExport,
    restored: Restored,
}

#[derive(Serialize)]
struct ExportReport<'a> {
    #[serde(flatten)]
    summary: export::Summary<'a>,
    partition: &'a str,
    restored: &'a Restored,
}

pub(super) async fn run(args: &RestoreArgs, file: &Path, output: Output) -> Result<(), Failure> {
    let failed = |error: Error| Failure::here(format!("nothing was exported: {error:#}"));
    if file == Path::new("-") {
        return Err(failed(anyhow!("--export needs a file name")));
    }
    // Reports a wrong path before anything is downloaded.
    drop(export::Target::open(file, false)?);
    let partition = args.partition.clone().unwrap_or_default();
    let mut signals = Signals::new().map_err(|error| failed(error.into()))?;
    let found = tokio::select! {
        found = search(args, &partition, file) => found,
        signal = signals.next() => Err(anyhow!("interrupted by {signal}")),
    };
    let written = found.map_err(failed)?;
    written.file.keep().map_err(|error| failed(error.into()))?;
    warn(&written.restored);
    let summary = export::Summary::new(file, &written.whole);
    if output == Output::Json {
        return print::json(&ExportReport {
            summary,
            partition: partition.name(),
            restored: &written.restored,
        });
    }
    let group = written.whole.header.group;
    let done = format!("exported partition {partition} of group {group} to");
    summary.show(&done, output)?;
    let time = time_and_age(&written.restored);
    print::line(format!("Its group's last restored write was at {time}."));
    Ok(())
}

/// Restores one group after another until the partition's holder is known.
async fn search(args: &RestoreArgs, partition: &Partition, file: &Path) -> Result<Written> {
    let (root, source) = (
        args.store.open()?.patient(),
        args.source.clone().map(ClusterId),
    );
    let source = catalog::find_source(&root, source.as_ref(), &ClusterId(String::new())).await?;
    let groups = match args.group {
        Some(group) => vec![GroupId(group)],
        None if partition.is_root() => vec![GroupId(0)],
        None => catalog::groups(&root, &source).await?,
    };
    if groups.len() > 1 && args.revision.is_some() {
        bail!("each group has its own revisions; name the --group, or use --time");
    }
    let several = groups.len() > 1;
    let (mut newest, mut written, mut unread) = (None, None, None);
    for group in groups {
        let scratch = match Scratch::restore(args, &root, &source, group, file).await {
            Ok(scratch) => scratch,
            Err(error) if !several => return Err(error),
            Err(error) => {
                unread.get_or_insert(error.context(format!("cannot restore group {group}")));
                continue;
            }
        };
        if partition.is_root() {
            return scratch.export(args, group, file).await;
        }
        let Some(tenancy) = partition.tenancy(&*scratch.view)? else {
            continue;
        };
        // At one time, at most one group has a copy that it may still write to.
        let writable = tenancy.state.serves() || matches!(tenancy.state, State::Frozen(_));
        let complete = writable || matches!(tenancy.state, State::Committed(..));
        let deleted = tenancy.state == State::Deleted;
        let rank = Some((tenancy.epoch, deleted, tenancy.state.serves(), complete));
        let is_holder = writable && matches!(args.target(), Target::TimeMs(_));
        if is_holder || rank > newest {
            newest = rank;
            drop(written.take());
            if complete {
                written = Some(scratch.export(args, group, file).await?);
            }
        }
        if is_holder {
            unread = None;
            break;
        }
    }
    if let Some(error) = unread {
        return Err(error.context(format!(
            "cannot tell which group held partition '{partition}' (name it with --group)"
        )));
    }
    written.with_context(|| {
        format!(
            "partition '{partition}' did not exist at the target, or was being moved or restored; check \
             its name, or choose another time"
        )
    })
}

/// A group's state in a temporary directory.
struct Scratch {
    view: Arc<dyn View>,
    restored: Restored,
    _open: flower_store::OpenDir,
    _dir: tempfile::TempDir,
}

impl Scratch {
    async fn restore(
        args: &RestoreArgs,
        root: &Folder,
        source: &ClusterId,
        group: GroupId,
        file: &Path,
    ) -> Result<Self> {
        let clock = RealClock::new();
        let plan = Plan::for_copy(root, (source, None), group, args.target(), &clock);
        let (mut plan, _) = progress::with_spinner("Reading the archive", plan).await?;
        let beside = file.parent().filter(|dir| !dir.as_os_str().is_empty());
        let parent = args.data.as_deref().or(beside).unwrap_or(Path::new("."));
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let mut builder = tempfile::Builder::new();
        let dir = builder.prefix(".flower-restore-").permissions(private);
        let dir = dir.tempdir_in(parent).with_context(|| {
            format!(
                "cannot create a temporary directory in {}",
                parent.display()
            )
        })?;
        let env = Env::real(Arc::new(RealDisk::open(dir.path())?))?;
        let mut open = create_dir(&env, group, MemberId(1))?;
        let bar = progress::bytes("Restoring", plan.total_bytes());
        let advance = |bytes| bar.inc(bytes);
        let ((state, ()), restored) = plan.download(&env, || async {}, &advance).await?;
        state.install(&mut open.state)?;
        Ok(Self {
            view: open.state.view(),
            restored,
            _open: open,
            _dir: dir,
        })
    }

    async fn export(&self, args: &RestoreArgs, group: GroupId, file: &Path) -> Result<Written> {
        let partition = args.partition.clone().unwrap_or_default();
        let view = partition.view(self.view.clone());
        let mut restored = self.restored.clone();
        restored
            .warnings
            .extend(overdue_timers(&*view, &args.without_timer)?);
        restored.warnings.extend(expiry_warning(&*view)?);
        let view = without_timers(view, &args.without_timer)?;
        let source = Source {
            cluster: Some(self.restored.source.clone()),
            group,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            revision: self.restored.revision,
            cells: false,
        };
        let mut exporter = Exporter::new(view, source);
        let unwritable = |_| anyhow!("cannot write {}", file.display());
        let mut file = export::Target::open(file, false).map_err(unwritable)?;
        let mut check = Check::default();
        while let Some(page) = exporter.page(PAGE_BYTES)? {
            check.take(&page).map_err(Error::msg)?;
            file.file.write_all(&page)?;
            // Lets a signal interrupt the export.
            tokio::task::yield_now().await;
        }
        Ok(Written {
            file,
            whole: check.finish().map_err(Error::msg)?,
            restored,
        })
    }
}

/// Fails unless the `omitted` jobs exist. Returns a warning for each other timer or action that
/// would run right after an import.
fn overdue_timers(view: &dyn View, omitted: &[String]) -> Result<Vec<String>> {
    if let Some(name) = omitted.iter().find(|name| expiry::table_of(name).is_some()) {
        bail!(
            "an export cannot hold {name}; use `flower partition restore`, or import into a cluster \
             that runs with --hold-jobs true"
        );
    }
    let overdue = overdue_jobs(view, omitted, RealClock::new().wall_ms())?.map_err(Error::msg)?;
    // An export does not hold the next run of a cron schedule.
    let exported = overdue.into_iter().filter(|job| job.kind != "cron");
    let warning = |OverdueJob {
                       kind,
                       name,
                       pending,
                       ..
                   }| {
        format!(
            "{kind} '{name}' is overdue ({pending} pending) and runs as soon as the export is \
             imported; to leave its jobs out, add --without-timer {name}"
        )
    };
    Ok(exported.map(warning).collect())
}

fn expiry_warning(view: &dyn View) -> Result<Option<String>> {
    let rules = deploy::current(view)?.map(|active| ExpiryRules::of(&active.manifest));
    let now_ms = RealClock::new().wall_ms();
    let expired = expired_after_restore(view, &rules.unwrap_or_default(), now_ms)?;
    Ok(expired.warning("the export is imported"))
}

/// Hides the pending and failed jobs of the timers and actions with these names.
fn without_timers(view: Arc<dyn View>, names: &[String]) -> Result<Arc<dyn View>> {
    let mut hidden = PatchBuilder::new();
    for name in names {
        for kind in [Kind::Timer, Kind::Queue] {
            let [from, to] = ['\0', '\x01'].map(|end| format!("_\0__{kind}_{name}{end}"));
            let (from, to) = (
                Bound::Included(from.as_bytes()),
                Bound::Excluded(to.as_bytes()),
            );
            view.scan(Space::Data, from, to, Direction::Forward, &mut |key, _| {
                hidden.delete(Space::Data, key.to_vec());
                true
            })?;
        }
    }
    Ok(Arc::new(Overlay::new(view, vec![Arc::new(hidden.seal())])))
}
