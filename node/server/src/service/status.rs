//! Builds the node's report and the metrics that are read at each scrape.
//!
//! Request threads serve both, so every read of the state runs on a dedicated thread.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use flower_api::{
    GroupId,
    backup::{BackupStatus, hold::JobHold},
    features::FeatureLevel,
    jobs::Summary,
    partitions::Partitioning,
    report::{
        DeploymentInfo, FeatureLevels, Footprint, Report, StoredOwner,
        parts::{Parts, StorageUse},
    },
};
use flower_backup::Backups;
use flower_cluster::{Coordinator, files::Files};
use flower_engine::{Space, View, ViewError, data::key::meta, deploy, jobs};
use flower_group::{
    capacity::Monitor,
    group::{Group, builds, clock::commit_lead_ms},
    metrics::{CacheUse, Clocks, FileUse, Metrics, Observed},
    read::watch::Watches,
    write::prepare,
};
use flower_runtime::{
    env::{Fatal, Mono, Tasks},
    host::footprint::Meter,
};
use flower_store::{FileName, StateStats, StateView};
use futures::future::join;
use parking_lot::Mutex;

use super::{last_read::LastRead, outline::OutlineCache, variables::VariableSurvey};

/// The sources of the node's report.
pub struct Status {
    pub(super) group: Arc<Group>,
    pub(super) cluster: Arc<Coordinator>,
    pub(super) capacity: Arc<Monitor>,
    pub(super) backups: Arc<Backups>,
    pub(super) files: Option<Arc<Files>>,
    pub(super) watches: Watches,
    pub meter: Meter,
    pub(super) scrapes: Scrapes,
    pub(super) variables: VariableSurvey,
    pub(super) outline: OutlineCache,
    pub(super) stored_report: LastRead<StoredReport>,
    pub(super) stored_metrics: LastRead<StoredMetrics>,
}

/// When the node's metrics were last read.
pub(super) struct Scrapes {
    started: Mono,
    last: Mutex<Option<Mono>>,
}

impl Scrapes {
    /// After this time without a scrape, nothing monitors the node.
    const LIMIT: Duration = Duration::from_mins(10);

    pub fn since(started: Mono) -> Self {
        let last = Mutex::default();
        Self { started, last }
    }

    fn are_recent(&self, now: Mono) -> Option<bool> {
        match *self.last.lock() {
            Some(last) => Some(now - last < Self::LIMIT),
            None => (now - self.started >= Self::LIMIT).then_some(false),
        }
    }
}

/// The parts of the report that are read from the state.
#[derive(Clone)]
pub(super) struct StoredReport {
    formed: bool,
    owner: Option<StoredOwner>,
    deployment: Option<DeploymentInfo>,
    backup: BackupStatus,
    partitioning: Option<Partitioning>,
}

/// The further metrics that are read from the state.
#[derive(Clone)]
pub(super) struct StoredMetrics {
    jobs: Vec<Summary>,
    commit_lead_ms: Option<u64>,
}

/// The figures of one scrape.
pub(crate) struct Scraped {
    pub report: Report,
    pub observed: Observed,
    pub clocks: Clocks,
}

impl Status {
    /// The node's report. `verdict` is the reason why it is not ready, if any.
    pub async fn report(self: &Arc<Self>, verdict: Option<String>) -> Result<Report, Fatal> {
        let report = async {
            let view = self.group.consensus.counted_view().await;
            self.report_at(&view, verdict).await
        };
        let (variables, report) = join(self.variables.status(&self.group), report).await;
        Ok(Report {
            variables,
            ..report?
        })
    }

    /// Like [`Self::report`], with the metrics that the report lacks.
    pub(crate) async fn scrape(
        self: &Arc<Self>,
        verdict: Option<String>,
    ) -> Result<Scraped, Fatal> {
        *self.scrapes.last.lock() = Some(self.group.now());
        let view = self.group.consensus.counted_view().await;
        let read = {
            let (status, view) = (self.clone(), view.clone());
            move || Ok(status.read_metrics(&view))
        };
        let stored = self.stored_metrics.refresh(&self.group.env, read);
        let (stored, report) = join(stored, self.report_at(&view, verdict)).await;
        let stored = stored?;
        Ok(Scraped {
            report: report?,
            observed: self.observed(&view, stored.jobs),
            clocks: Clocks {
                skew_ms: self.group.consensus.clocks().skew_ms(),
                commit_lead_ms: stored.commit_lead_ms,
            },
        })
    }

    /// The report without the variables. It reads the disk on the caller's thread.
    pub fn blocking_report(&self, verdict: Option<String>) -> Result<Report, Fatal> {
        let view = self.group.consensus.view();
        view.totals();
        Ok(self.assemble(&view, self.read_report(&view)?, verdict))
    }

    async fn report_at(
        self: &Arc<Self>,
        view: &Arc<StateView>,
        verdict: Option<String>,
    ) -> Result<Report, Fatal> {
        let read = {
            let (status, view) = (self.clone(), view.clone());
            move || status.read_report(&view)
        };
        let stored = self.stored_report.refresh(&self.group.env, read).await?;
        Ok(self.assemble(view, stored, verdict))
    }

    fn read_report(&self, view: &StateView) -> Result<StoredReport, Fatal> {
        // The operator needs the report of a damaged member, so what is unreadable is left out.
        fn or<T>(tasks: &Tasks, read: Result<T, ViewError>, unknown: T) -> Result<T, Fatal> {
            read.or_else(|error| tasks.tolerate(&error).map(|()| unknown))
        }
        let tasks = &self.group.env.tasks;
        let formed = view.get(Space::Meta, meta::FORMED);
        let mut backup = Backups::stored_status(view);
        backup.restoring_files &= self.files.is_some() && self.group.id() == GroupId(0);
        if self.group.settings.hold_jobs {
            backup.jobs_held = Some(JobHold::Setting);
        }
        Ok(StoredReport {
            formed: or(tasks, formed.map(|mark| mark.is_some()), true)?,
            owner: or(tasks, prepare::owner(view), None)?,
            deployment: or(tasks, self.deployment(view), None)?,
            backup,
            partitioning: self.cluster.partitioning(view).ok(),
        })
    }

    fn read_metrics(&self, view: &StateView) -> StoredMetrics {
        StoredMetrics {
            jobs: self.group.stored(self.jobs(view)).unwrap_or_default(),
            commit_lead_ms: commit_lead_ms(&self.group, view),
        }
    }

    /// The state's sizes. They exclude the write buffer unless `view` has been counted.
    fn state_stats(&self, view: &StateView) -> StateStats {
        let totals = view.known_totals().unwrap_or(view.committed_totals());
        self.group.consensus.committed_stats().with_totals(*totals)
    }

    fn assemble(&self, view: &StateView, stored: StoredReport, verdict: Option<String>) -> Report {
        let consensus = self.group.consensus.reporter().report_at(view);
        Report {
            identity: self.group.identity(),
            role: consensus.role,
            term: consensus.term,
            leader: consensus.leader,
            quorum_lease: consensus.quorum_lease,
            configuration: consensus.configuration,
            positions: consensus.positions,
            followers: consensus.followers,
            formed: stored.formed,
            recovery: self.group.consensus.me().recovery(),
            owner: stored.owner,
            deployment: stored.deployment,
            ready: verdict.is_none(),
            not_ready: verdict,
            images_received: consensus.images_received,
            replayed_entries: consensus.replayed_entries,
            full_repairs: consensus.full_repairs,
            state_checksum: consensus.state_checksum,
            footprint: self.footprint(view),
            disk: self.group.consensus.disk(),
            capacity: Some(self.capacity.report()),
            resources: Some(self.capacity.resources()),
            integrity: Some(self.group.consensus.damage().integrity()),
            variables: None,
            files: self.files.as_ref().and_then(|files| files.status()),
            catch_up: Some(self.group.consensus.catch_ups().report(view)),
            storage: Some(self.storage(view)),
            health: Some(self.group.consensus.health().report()),
            backup: Some(self.backups.status(stored.backup)),
            scraped: self.scrapes.are_recent(self.group.now()),
            tls: self.group.env.net.tls().map(|tls| tls.status()),
            partitioning: stored.partitioning,
            feature_levels: Some(FeatureLevels {
                current: self.group.consensus.me().feature_level().0,
                supported: FeatureLevel::SUPPORTED.0,
            }),
        }
    }

    fn deployment(&self, view: &dyn View) -> Result<Option<DeploymentInfo>, ViewError> {
        let Some((hash, revision, _)) = deploy::active(view)? else {
            return Ok(None);
        };
        let functions = self
            .outline
            .get(view)?
            .map(|d| d.manifest.functions.keys().cloned().collect())
            .unwrap_or_default();
        let (build, failed_build) = builds(view)?;
        Ok(Some(DeploymentInfo {
            hash,
            revision,
            managed_by: deploy::manager(view)?,
            functions,
            build,
            failed_build,
        }))
    }

    fn jobs(&self, view: &dyn View) -> Result<Vec<Summary>, ViewError> {
        match self.outline.get(view)? {
            Some(outline) => jobs::summaries(view, &outline, self.group.env.clock.wall_ms()),
            None => Ok(Vec::new()),
        }
    }

    fn footprint(&self, view: &StateView) -> Footprint {
        let state = self.state_stats(view);
        let log = self.group.consensus.log_stats();
        self.meter.measure(Footprint {
            page_cache_bytes: state.page_cache.bytes,
            log_page_cache_bytes: log.page_cache_bytes,
            value_cache_bytes: state.value_cache.bytes,
            javascript_bytes: self.group.workers.heap_bytes()
                + self.group.action_workers.heap_bytes(),
            log_tail_bytes: log.tail_bytes,
            state_file_bytes: state.file_bytes,
            stored_bytes: state.totals.stored_bytes(),
            log_file_bytes: self.log_file_bytes().unwrap_or(0),
            receipts: state.receipts,
            plan: self.capacity.plan(),
            ..Footprint::default()
        })
    }

    fn storage(&self, view: &StateView) -> StorageUse {
        let [state_disk_bytes, log_disk_bytes] = self.group.consensus.volume().file_bytes();
        StorageUse {
            state_disk_bytes,
            log_disk_bytes,
            parts: view.parts().map(Parts::largest),
        }
    }

    /// The size of `raft.redb`, if available.
    fn log_file_bytes(&self) -> Option<u64> {
        self.group.env.disk.len(FileName::Log).ok().flatten()
    }

    fn query_cache(&self) -> CacheUse {
        let stats = self.group.queries.registry().cache_stats();
        CacheUse {
            bytes: stats.bytes,
            hits: Some(stats.hits),
            misses: Some(stats.misses),
            evictions: Some(stats.evictions),
        }
    }

    pub(crate) fn observe_memory(&self, metrics: &Metrics) {
        let Group {
            env,
            workers,
            action_workers,
            ..
        } = &*self.group;
        let heaps = workers.heaps() + action_workers.heaps();
        let memory = &metrics.memory;
        memory.observe_bundles(heaps, workers.bundles().source_bytes());
        memory.observe_extra_workers(workers.extra());
        memory.observe_account(env.memory());
        let read_sets = self.watches.read_set_stats();
        memory.observe_read_sets(read_sets.bytes, read_sets.coarse);
        if let Some(bytes) = self.meter.working_set_bytes() {
            memory.observe_working_set(bytes);
        }
        let read_bytes = self.meter.disk_read_bytes();
        (metrics.waits).observe(read_bytes, env.disk.call_reads(), self.meter.stalls());
        if let Some(own) = self.meter.own_memory() {
            memory.observe_process(own);
        }
    }

    fn observed(&self, view: &StateView, jobs: Vec<Summary>) -> Observed {
        let state = self.state_stats(view);
        let log_file = self.log_file_bytes().map(|bytes| FileUse {
            bytes,
            ..FileUse::default()
        });
        Observed {
            page_caches: vec![
                (
                    "state",
                    CacheUse {
                        bytes: state.page_cache.bytes,
                        hits: Some(state.page_cache.hits),
                        misses: Some(state.page_cache.misses),
                        evictions: Some(state.page_cache.evictions),
                    },
                ),
                (
                    "raft",
                    CacheUse {
                        bytes: self.group.consensus.log_stats().page_cache_bytes,
                        ..CacheUse::default()
                    },
                ),
            ],
            value_cache: Some(CacheUse {
                bytes: state.value_cache.bytes,
                hits: Some(state.value_cache.hits),
                misses: Some(state.value_cache.misses),
                evictions: None,
            }),
            recent_bytes: Some(self.group.consensus.recent().with(|ring| ring.bytes())),
            query_cache: Some(self.query_cache()),
            query_evaluations: Some(self.group.queries.evaluations()),
            watches: Some(self.watches.stats()),
            files: vec![(
                "state",
                FileUse {
                    bytes: state.file_bytes,
                    allocated: state.allocated_bytes,
                    fragmented: state.fragmented_bytes,
                },
            )]
            .into_iter()
            .chain(log_file.map(|file| ("raft", file)))
            .collect(),
            records: Space::ALL
                .iter()
                .map(|space| (space.name(), state.totals.records_in(*space)))
                .collect(),
            receipt_bytes: Some(state.receipt_bytes),
            workers_stuck: Some(self.group.workers.stuck()),
            apply_lag_seconds: Some(self.group.consensus.health().verdict().lag.as_secs_f64()),
            view_oldest_age_seconds: Some(self.group.consensus.oldest_view_ms() as f64 / 1_000.0),
            oom_kills: self.meter.oom_kills(),
            feature_level: Some(self.group.consensus.me().feature_level().0.into()),
            proxied_requests: Some(self.cluster.groups.proxied.load(Ordering::Relaxed)),
            jobs,
        }
    }
}
