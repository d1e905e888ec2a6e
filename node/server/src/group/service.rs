//! Assembles the workers, writer, router and reader that serve one group, and builds the node's
//! report. `http` has the routes, and `server` has startup and shutdown.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use flower_api::{
    Revision,
    admin::{Bootstrap, Done, Fence},
    limits,
    report::{DeploymentInfo, Footprint, Identity, Lifecycle, Report},
    sizing::MemoryPlan,
    wire::{Problem, ReadClass, code},
};
use flower_engine::{
    Limits, Space, View, deploy,
    key::meta,
    partition::Partition,
    receipt::{self, IdempotencyKey, Receipt, Scope},
    sequencer::{Command, Mark, SequencerSettings},
};
use flower_store::{FileName, StateView};

use tokio::sync::Semaphore;

use crate::{
    backup::{BackupSettings, Backups},
    capacity::Sizing,
    cluster::groups::Groups,
    config::{CorsOrigins, WatchLimits, WriteOptions},
    consensus::Consensus,
    env::{Env, Fatal, Mono},
    host::footprint::Meter,
    metrics::{CacheUse, FileUse, Metrics, Observed},
    net::forward::Forwarder,
    partition::{
        read::{
            Reader,
            query::Queries,
            shared::evaluation::unreadable,
            watch::{self, Watches},
        },
        write::{
            Writer, WriterParts, backfill::Builder, prepare, relay, route::Router,
            scheduler::Scheduler, unknown,
        },
    },
    workers::Workers,
};

use super::deploy::builds;

/// Settings for serving clients.
#[derive(Debug, Clone)]
pub struct ServeSettings {
    /// The limits of one evaluation.
    pub limits: Limits,
    /// The bundle size limit, in bytes (`FLOWER_LIMIT_BUNDLE`).
    pub bundle_bytes: u64,
    /// The maximum number of queued calls (`FLOWER_LIMIT_QUEUE`).
    pub queue: usize,
    /// The connection limit of the client port, and of the admin port (`FLOWER_LIMIT_CONNECTIONS`).
    pub connections: usize,
    /// Memory for responses that clients have not read yet, in bytes (`FLOWER_LIMIT_UNREAD`).
    pub unread_bytes: u64,
    /// JavaScript workers.
    pub workers: u32,
    /// How long receipts are kept, in milliseconds.
    pub retention_ms: u64,
    /// The total time limit of a call, including any wait for a leader.
    pub deadline: Duration,
    /// The admin port minus the peer port, which is the same on every node of the group.
    pub admin_above_peer: i32,
    /// Whether error responses include the exception.
    pub error_details: bool,
    /// Whether `flower dev` runs this node.
    pub dev: bool,
    /// Whether this group belongs to a cluster of several (`FLOWER_JOIN_CLUSTER`).
    pub join_cluster: bool,
    /// How long a stopping node goes on serving after it turned unready.
    pub stop_grace: Duration,
    /// How long an idle HTTP/1.1 connection stays open (`FLOWER_HTTP_IDLE_TIMEOUT_MS`).
    pub http_idle_timeout: Duration,
    /// The query cache size, in bytes.
    pub query_cache_bytes: u64,
    /// Backups; `None` turns them off.
    pub backup: Option<BackupSettings>,
    /// Limits on watches.
    pub watches: WatchLimits,
    /// Origins allowed by CORS.
    pub cors: CorsOrigins,
    /// End users and anonymous callers.
    pub users: crate::users::UserSettings,
}

impl Default for ServeSettings {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            bundle_bytes: limits::BUNDLE_BYTES,
            queue: limits::QUEUE,
            connections: limits::CONNECTIONS,
            unread_bytes: limits::UNREAD_BYTES,
            workers: 2,
            retention_ms: limits::RECEIPT_RETENTION_MS,
            deadline: Duration::from_secs(10),
            admin_above_peer: 1,
            error_details: false,
            dev: false,
            backup: None,
            join_cluster: false,
            stop_grace: Duration::from_secs(5),
            http_idle_timeout: Duration::from_secs(75),
            query_cache_bytes: limits::QUERY_CACHE_BYTES,
            watches: WatchLimits::default(),
            cors: CorsOrigins::default(),
            users: Default::default(),
        }
    }
}

impl From<&crate::config::Config> for ServeSettings {
    fn from(config: &crate::config::Config) -> Self {
        let calls = &config.limits;
        Self {
            limits: calls.engine(),
            bundle_bytes: calls.bundle,
            queue: calls.queue as usize,
            connections: calls.connections as usize,
            unread_bytes: calls.unread,
            workers: config.workers,
            retention_ms: config.receipt_retention_ms,
            admin_above_peer: i32::from(config.ports.admin) - i32::from(config.ports.peer),
            error_details: config.error_details,
            dev: config.dev,
            backup: config.backup.clone(),
            join_cluster: config.join_cluster,
            stop_grace: Duration::from_millis(config.stop_grace_ms),
            http_idle_timeout: Duration::from_millis(config.http_idle_timeout_ms),
            watches: config.watches,
            cors: config.cors.clone(),
            users: config.users.clone(),
            ..Self::default()
        }
    }
}

/// The services of a running node. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    /// The node's environment.
    pub env: Env,
    /// Replication.
    pub consensus: Consensus,
    /// The JavaScript workers.
    pub workers: Workers,
    /// Routes mutations to the leader.
    pub router: Router,
    /// Serves queries.
    pub reader: Reader,
    /// Evaluates and caches queries.
    pub queries: Queries,
    /// Watches.
    pub watches: Watches,
    /// Drives backfills.
    pub(crate) builder: Builder,
    /// The settings.
    pub settings: Arc<ServeSettings>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) validations: Arc<crate::cluster::validation::Validations>,
    /// The partition that exports, imports, explanations and job commands apply to.
    pub(crate) partition: Partition,
    /// One export at a time.
    pub(crate) exporting: Arc<Semaphore>,
    pub(crate) backups: Arc<Backups>,
    name: Arc<str>,
    meter: Arc<Meter>,
    pub(crate) sizing: Arc<parking_lot::Mutex<Sizing>>,
}

impl Service {
    /// Starts serving on top of `consensus`. `name` is the node's name.
    pub fn start(
        env: &Env,
        consensus: &Consensus,
        settings: ServeSettings,
        name: &str,
        metrics: &Arc<Metrics>,
        meter: Meter,
        plan: Option<MemoryPlan>,
    ) -> Self {
        let settings = (settings, WriteOptions::default());
        Self::start_with(env, consensus, settings, name, metrics, meter, plan)
    }

    pub(crate) fn start_with(
        env: &Env,
        consensus: &Consensus,
        (settings, options): (ServeSettings, WriteOptions),
        name: &str,
        metrics: &Arc<Metrics>,
        meter: Meter,
        plan: Option<MemoryPlan>,
    ) -> Self {
        let workers = Workers::new(env, settings.limits, settings.workers, settings.queue);
        workers.tell_errors(settings.error_details);
        let agreed_time = Env {
            clock: consensus.agreed_clock(),
            ..env.clone()
        };
        let writer = Writer::start(
            WriterParts {
                env: agreed_time.clone(),
                consensus: consensus.clone(),
                workers: workers.clone(),
                metrics: metrics.clone(),
                retention_ms: settings.retention_ms,
            },
            SequencerSettings {
                // One worker is kept for queries.
                parallel: settings.workers.saturating_sub(1).max(1) as usize,
                queue: settings.queue,
                ..SequencerSettings::default()
            },
        );
        writer.set_batch_wait(options.batch_wait_ms);
        let bounds = watch::bounds(&settings.watches);
        let cache_bytes = settings.query_cache_bytes;
        let queries = Queries::new(env, consensus, &workers, cache_bytes, bounds);
        // A response holds a result, or a problem with its data.
        let answer_bytes = settings.limits.result_bytes + limits::MIB;
        let forwarder = Forwarder::new(env, answer_bytes as usize);
        let router = Router::new(env, consensus, writer, forwarder);
        relay::serve(env, consensus, &router, metrics, settings.unread_bytes);
        Scheduler {
            env: agreed_time.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
            metrics: metrics.clone(),
            queue: settings.queue,
        }
        .start(options.hold_jobs);
        let groups = Groups::new(env, consensus, answer_bytes, settings.watches.watches);
        let service = Self {
            env: env.clone(),
            consensus: consensus.clone(),
            builder: Builder::start(env, consensus, &router),
            backups: Backups::start(&agreed_time, consensus, &router, settings.backup.clone()),
            router,
            reader: Reader::new(env, consensus, &queries),
            watches: Watches::start(env, consensus, &queries, settings.watches),
            queries,
            workers,
            sizing: Arc::new(Sizing::new(plan, settings.workers).into()),
            groups: Arc::new(groups),
            validations: Arc::default(),
            partition: Partition::ROOT,
            settings: Arc::new(settings),
            exporting: Arc::new(Semaphore::new(1)),
            name: name.into(),
            meter: Arc::new(meter),
        };
        service.spawn_tasks();
        service
    }

    fn spawn_tasks(&self) {
        let tasks = &self.env.tasks;
        tasks.spawn("usage", self.clone().sample_usage());
        tasks.spawn("partitions", self.clone().lead_partitions());
        tasks.spawn("worker watch", self.clone().watch_workers());
    }

    /// The result of reading the state. The node stops if that failed.
    pub(crate) fn stored<T>(
        &self,
        read: Result<T, flower_engine::ViewError>,
    ) -> Result<T, Box<Problem>> {
        read.map_err(|error| unreadable(&self.env.tasks, &error))
    }

    /// A view of [`Self::partition`], and its revision.
    pub(crate) async fn partition_view(
        &self,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<(Arc<dyn View>, Revision), Box<Problem>> {
        let view = self
            .reader
            .view_of(&self.partition, class, deadline)
            .await?;
        Ok((self.partition.view(view.clone()), view.revision()))
    }

    /// Stuck threads cannot be killed. When there are too many, transfers leadership and exits, so
    /// that the process is restarted.
    async fn watch_workers(self) -> Result<(), Fatal> {
        tokio::select! {
            () = self.env.tasks.stopping() => return Ok(()),
            () = self.workers.exhausted() => {}
        }
        error!(
            stuck = self.workers.stuck(),
            "half of the workers are stuck"
        );
        if let Err(problem) = self.consensus.hand_over().await {
            warn!(%problem, "leadership transfer failed");
        }
        Err(Fatal::new(
            "half of the workers are stuck in calls that cannot be interrupted, so the process \
             must restart; the log identifies the bundle",
        ))
    }

    /// Rejects calls on a node that is not in a group, where they would only time out.
    ///
    /// # Errors
    /// `not-ready`.
    pub fn takes_part(&self) -> Result<(), Box<Problem>> {
        let why = match self.consensus.lifecycle() {
            Lifecycle::Joining | Lifecycle::Member => return Ok(()),
            Lifecycle::Uninitialized => "this node has not joined a cluster yet",
            Lifecycle::Removed => "this node was removed from its group",
            Lifecycle::Broken => "this node's data is unreadable",
        };
        let detail = format!("{why}; use another node");
        Err(Box::new(
            Problem::new(503, code::NOT_READY, "Not ready", detail).retryable(),
        ))
    }

    /// The error for mutations while disk space is low, if it is.
    pub fn storage_full(&self) -> Option<Problem> {
        let full = self.consensus.without_room();
        if full.is_empty() {
            return None;
        }
        let members: Vec<String> = full.iter().map(ToString::to_string).collect();
        let reserve = self.consensus.disk().reserve_bytes >> 20;
        let detail = format!(
            "free disk space is below the reserve on members {} (the leader's reserve is \
             {reserve} MiB). Reads still work, but all mutations are rejected, including \
             deletes. Expand the volumes, or move the data to a larger cluster with 'flower \
             export' and 'flower import'",
            members.join(", ")
        );
        let problem = Problem::new(503, code::STORAGE_FULL, "Storage full", detail);
        Some(problem.retryable().setting("storage.size"))
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        let me = self.consensus.me();
        Identity {
            cluster: me.cluster(),
            group: me.group,
            member: Some(me.member),
            lifecycle: self.consensus.lifecycle(),
            broken: None,
            copy: None,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            name: self.name.to_string(),
        }
    }

    /// The node's status. `verdict` is the reason why it is not ready, if any.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn report(&self, verdict: Option<String>) -> Result<Report, Fatal> {
        self.report_at(&self.consensus.view(), verdict)
    }

    /// Like [`Self::report`], but computes the checksum off the async runtime.
    pub(crate) async fn status(&self, verdict: Option<String>) -> Result<Report, Fatal> {
        self.report_at(&*self.consensus.counted_view().await, verdict)
    }

    pub(crate) fn report_at(
        &self,
        view: &StateView,
        verdict: Option<String>,
    ) -> Result<Report, Fatal> {
        let unreadable = |e: flower_engine::ViewError| Fatal::new(e.to_string());
        view.try_totals().map_err(unreadable)?;
        let consensus = self.consensus.report_at(view);
        let formed = view.get(Space::Meta, meta::FORMED).map_err(unreadable)?;
        let owner = prepare::owner(view).map_err(unreadable)?;
        let deployment = self.deployment(view).map_err(unreadable)?;
        Ok(Report {
            identity: self.identity(),
            role: consensus.role,
            term: consensus.term,
            leader: consensus.leader,
            quorum_lease: consensus.quorum_lease,
            configuration: consensus.configuration,
            positions: consensus.positions,
            followers: consensus.followers,
            formed: formed.is_some(),
            recovery: self.consensus.me().recovery(),
            owner,
            deployment,
            ready: verdict.is_none(),
            not_ready: verdict,
            images_received: consensus.images_received,
            replayed_entries: consensus.replayed_entries,
            full_repairs: consensus.full_repairs,
            state_checksum: consensus.state_checksum,
            footprint: self.footprint(view),
            disk: self.consensus.disk(),
            capacity: Some(self.capacity()),
            backup: Some(self.backups.status(view)),
            tls: self.env.net.tls().map(|tls| tls.status()),
            partitioning: self.partitioning(view).ok(),
        })
    }

    fn deployment(
        &self,
        view: &dyn View,
    ) -> Result<Option<DeploymentInfo>, flower_engine::ViewError> {
        let Some((hash, revision, _)) = deploy::active(view)? else {
            return Ok(None);
        };
        let functions = deploy::load(view, &hash)?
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

    fn footprint(&self, view: &StateView) -> Footprint {
        let state = self.consensus.committed_stats().with_totals(*view.totals());
        let log = self.consensus.log_stats();
        self.meter.measure(Footprint {
            page_cache_bytes: state.page_cache.bytes,
            log_page_cache_bytes: log.page_cache_bytes,
            value_cache_bytes: state.value_cache.bytes,
            javascript_bytes: self.workers.heap_bytes(),
            log_tail_bytes: log.tail_bytes,
            state_file_bytes: state.file_bytes,
            stored_bytes: state.totals.stored_bytes(),
            log_file_bytes: self.log_file_bytes().unwrap_or(0),
            receipts: state.receipts,
            plan: self.sizing.lock().plan,
            ..Footprint::default()
        })
    }

    /// The size of `raft.redb`, if available.
    fn log_file_bytes(&self) -> Option<u64> {
        self.env.disk.len(FileName::Log).ok().flatten()
    }

    fn query_cache(&self) -> CacheUse {
        let stats = self.queries.registry().cache_stats();
        CacheUse {
            bytes: stats.bytes,
            hits: Some(stats.hits),
            misses: Some(stats.misses),
            evictions: Some(stats.evictions),
        }
    }

    /// The metrics that the report lacks.
    pub fn observed(&self) -> Observed {
        self.observed_at(&self.consensus.view())
    }

    pub(crate) fn observed_at(&self, view: &StateView) -> Observed {
        let state = self.consensus.committed_stats().with_totals(*view.totals());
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
                        bytes: self.consensus.log_stats().page_cache_bytes,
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
            recent_bytes: Some(self.consensus.recent().with(|ring| ring.bytes())),
            query_cache: Some(self.query_cache()),
            query_evaluations: Some(self.queries.evaluations()),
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
            workers_stuck: Some(self.workers.stuck()),
            apply_lag_seconds: None,
            view_oldest_age_seconds: Some(self.consensus.oldest_view_ms() as f64 / 1_000.0),
            oom_kills: self.meter.oom_kills(),
            feature_level: Some(self.consensus.me().feature_level().0.into()),
            proxied_requests: Some(self.groups.proxied.load(Ordering::Relaxed)),
            jobs: self.job_summaries(view).unwrap_or_default(),
        }
    }

    /// If the call comes from a FlowerCluster, checks and stores its uid and generation.
    ///
    /// # Errors
    /// `stale-spec`, `not-leader`.
    pub async fn act_for(&self, fence: &Fence, deadline: Mono) -> Result<(), Box<Problem>> {
        if fence.uid.is_empty() {
            return Ok(());
        }
        let mark = Mark::Owner {
            uid: fence.uid.clone(),
            generation: fence.generation,
            adopt: fence.adopt,
        };
        self.router
            .lead(Command::Mark(mark), deadline)
            .await
            .map(drop)
    }

    /// Writes a metadata mark of the group.
    ///
    /// # Errors
    /// `not-leader`, `timeout`.
    pub async fn mark(&self, mark: Mark, deadline: Mono) -> Result<Done, Box<Problem>> {
        self.router.lead(Command::Mark(mark), deadline).await?;
        Ok(self.done())
    }

    /// Makes this node the first member of a group, and records the group's owner. A group of one
    /// is formed immediately. A retry resumes an interrupted call.
    ///
    /// # Errors
    /// `already-initialized`, `wrong-member`, `stale-spec`.
    pub async fn bootstrap(&self, call: &Bootstrap, deadline: Mono) -> Result<Done, Box<Problem>> {
        self.consensus.bootstrap(call).await?;
        let mut leadership = self.consensus.leadership();
        let elected = leadership.wait_for(Option::is_some);
        if !matches!(self.env.until(deadline, elected).await, Some(Ok(_))) {
            return Err(Box::new(unknown()));
        }
        self.act_for(&call.fence, deadline).await?;
        match call.size {
            0 | 1 => self.mark(Mark::Formed, deadline).await,
            _ => Ok(self.done()),
        }
    }

    /// The response with the current configuration.
    pub fn done(&self) -> Done {
        let configuration = self.consensus.summary().configuration;
        Done {
            configuration: configuration.map(|c| c.version),
        }
    }

    /// Looks up an idempotency key on the leader, with a fresh read.
    ///
    /// # Errors
    /// Those of a fresh read.
    pub async fn receipt(
        &self,
        scope: &Scope,
        key: &IdempotencyKey,
        deadline: Mono,
    ) -> Result<Found, Box<Problem>> {
        // Check the sequencer first: a call that finishes in between is in the view taken
        // afterwards.
        let writer = self.router.writer();
        if writer.in_flight(scope.record_key(key)).await {
            return Ok(Found::InFlight);
        }
        let partition = crate::partition::parse(&scope.partition)?;
        let view = self
            .reader
            .view_of(&partition, ReadClass::Fresh, deadline)
            .await?;
        match receipt::find(&*view, scope, key) {
            Ok(Some(receipt)) => Ok(Found::Stored(Box::new(receipt))),
            Ok(None) => Ok(Found::Nothing),
            Err(error) => {
                self.env.tasks.fail(Fatal::new(error.to_string()));
                Err(Box::new(unknown()))
            }
        }
    }
}

/// The status of an idempotency key.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    /// The call's stored outcome.
    Stored(Box<Receipt>),
    /// The call is in progress.
    InFlight,
    /// The key is unknown.
    Nothing,
}
