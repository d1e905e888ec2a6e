//! One Raft group as this node serves it: its write and read paths, and the administration that
//! involves no other group. Work on a single partition goes through a [`Tenant`].

pub mod clock;
mod cursors;
mod explain;
mod export;
mod footprint;
mod import;
pub mod jobs;
mod migrations;
mod salvage;
mod tenant;
pub mod variables;

pub use export::tables::{TableLine, TableSnapshot};

use std::{sync::Arc, time::Duration};

use flower_api::{
    GroupId, Revision,
    admin::{self, Bootstrap, Done, Preconditions},
    errors,
    features::{FeatureLevel, LevelPolicy},
    limits,
    report::{Identity, Lifecycle},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    Space, View,
    data::{key::meta, view::feature_level},
    partition::{Successor, restore::Rollbacks},
    sequencer::{Command, Mark, Reply, SequencerSettings},
    txn::receipt::{self, IdempotencyKey, Receipt, Scope},
};
use flower_raft::Consensus;
use flower_runtime::{
    config::ServeSettings,
    env::{Env, External, Fatal, Mono},
    net::{otlp::Tracer, peers::Peers},
};
use flower_store::sabotage::substitute;
use tokio::sync::Semaphore;

use crate::{
    metrics::Metrics,
    quota::Gate,
    read::{Reader, query::Queries, watch},
    users::tokens::Tokens,
    workers::{ActionWorkers, Workers, problems::unreadable},
    write::{
        Writer, WriterParts, backfill::Builder, relay, route::Router, scheduler::Scheduler, unknown,
    },
};

pub use export::Contents;
pub use export::Pages;
pub use tenant::{Tenant, builds};

/// How long an action waits on a node that has just restarted.
const STARTUP_WAIT: Duration = Duration::from_secs(10);

/// This node's part of its group.
pub struct Group {
    /// The node's effects.
    pub env: Env,
    /// Like `env`, with the wall clock that a majority agrees on.
    pub agreed_time: Env,
    /// The replicated log and the state.
    pub consensus: Consensus,
    /// The threads that run application code.
    pub workers: Workers,
    /// The threads that run actions, and nothing else.
    pub action_workers: ActionWorkers,
    /// The services and variables that actions use.
    pub external: Arc<dyn External>,
    /// Finds the leader.
    pub router: Router,
    /// Sends requests to other nodes.
    pub peers: Peers,
    /// The credentials that this node accepts and presents.
    pub tokens: Arc<Tokens>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Provides views of the requested freshness.
    pub reader: Reader,
    /// Evaluates and caches queries.
    pub queries: Queries,
    /// Drives backfills.
    pub builder: Builder,
    /// The node's settings.
    pub settings: Arc<ServeSettings>,
    /// One export at a time.
    exporting: Arc<Semaphore>,
    name: String,
}

impl Group {
    /// Starts the write and read paths. `name` is the node's name.
    pub fn start(
        env: &Env,
        consensus: &Consensus,
        settings: ServeSettings,
        name: &str,
        metrics: &Arc<Metrics>,
        tokens: Arc<Tokens>,
    ) -> Self {
        let workers = Workers::new(env, settings.limits, settings.workers, settings.queue);
        // The first job may come from Raft's thread, which every later one would then wake.
        workers.start_supervisor();
        workers.set_error_details(settings.error_details);
        workers.set_cursor_secrets(&tokens.peer_secrets());
        let tracer = Tracer::start(env, &settings.traces, name);
        workers.observer().start(name, metrics, tracer);
        let agreed_time = Env {
            clock: consensus.clocks().agreed_clock(),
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
        if settings.backup.is_some() && consensus.me().cluster().is_some() {
            writer.startup().close();
        }
        let bounds = watch::bounds(&settings.watches);
        let cache_bytes = settings.query_cache_bytes;
        let queries = Queries::new(env, consensus, &workers, cache_bytes, bounds);
        let keys = cursors::follow_secrets(
            env.clone(),
            tokens.clone(),
            workers.clone(),
            queries.clone(),
        );
        env.tasks.spawn("cursor keys", keys);
        let response_bytes = settings.response_bytes().max(limits::RESULT_BYTES);
        let peers = Peers::new(env, response_bytes as usize);
        let router = Router::new(env, consensus, writer, peers.clone());
        relay::serve(env, consensus, &router, settings.unread_bytes);
        Scheduler {
            env: agreed_time.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
            metrics: metrics.clone(),
            queue: settings.queue,
        }
        .start(settings.hold_jobs);
        Self {
            env: env.clone(),
            agreed_time,
            consensus: consensus.clone(),
            builder: Builder::start(env, consensus, &router),
            router,
            peers,
            tokens,
            metrics: metrics.clone(),
            reader: Reader::new(env, consensus, &queries),
            queries,
            action_workers: ActionWorkers::new(&workers),
            workers,
            external: env.external(&settings.actions),
            settings: Arc::new(settings),
            exporting: Arc::new(Semaphore::new(1)),
            name: name.into(),
        }
    }

    /// The group's number.
    pub fn id(&self) -> GroupId {
        self.consensus.me().group
    }

    /// Admits calls within their partitions' quotas.
    pub fn gate(&self) -> &Gate {
        self.router.writer().gate()
    }

    /// The time on the monotonic clock.
    pub fn now(&self) -> Mono {
        self.env.clock.mono()
    }

    /// The result of reading the state. See [`unreadable`] for a failure.
    pub fn stored<T>(&self, read: Result<T, flower_engine::ViewError>) -> Result<T, Box<Problem>> {
        read.map_err(|error| unreadable(&self.env.tasks, &error))
    }

    /// Tells the health check when too many threads are stuck, so that the process is restarted.
    pub async fn watch_workers(self: Arc<Self>) -> Result<(), Fatal> {
        tokio::select! {
            () = self.env.tasks.stopping() => return Ok(()),
            () = self.workers.exhausted() => {}
            () = self.action_workers.exhausted() => {}
        }
        error!(
            stuck = self.workers.stuck() + self.action_workers.stuck(),
            "half of the workers are stuck"
        );
        self.consensus.health().note_lost_workers();
        self.env.tasks.stopping().await;
        Ok(())
    }

    /// Rejects calls on a node that is not in a group, where they would only time out.
    pub fn takes_part(&self) -> Result<(), Box<Problem>> {
        let why = match self.consensus.lifecycle() {
            _ if self.consensus.damage().is_withdrawn() => {
                let detail = "this node's state file is damaged; use another node. If this is the \
                    only node, restore a backup or run `flower export --salvage`";
                return Err(Box::new(errors::NOT_READY.problem(detail).retryable()));
            }
            Lifecycle::Joining | Lifecycle::Member => return Ok(()),
            Lifecycle::Uninitialized => "this node has not joined a cluster yet",
            Lifecycle::Removed => "this node was removed from its group",
            Lifecycle::Broken => "this node's data is unreadable",
        };
        let detail = format!("{why}; use another node");
        Err(Box::new(errors::NOT_READY.problem(detail).retryable()))
    }

    /// Rejects an action or an endpoint once a standby has taken the cluster's place, because it could
    /// call other services but record nothing.
    pub async fn admit_action(&self) -> Result<(), Box<Problem>> {
        let startup = self.router.writer().startup();
        startup.pass(self.now() + STARTUP_WAIT).await?;
        let successor = self.stored(Successor::of(&*self.consensus.view()))?;
        successor.map_or(Ok(()), |successor| Err(successor.refusal().into()))
    }

    /// Rejects a client's read once a standby has taken the cluster's place. A restarted node first
    /// finds that out, unless the read accepts old data.
    pub async fn admit_read(&self, class: ReadClass, deadline: Mono) -> Result<(), Box<Problem>> {
        let startup = self.router.writer().startup();
        if startup.is_closed() && class != ReadClass::Local {
            Box::pin(startup.pass(deadline)).await?;
            let successor = self.stored(Successor::of(&*self.consensus.view()))?;
            return successor.map_or(Ok(()), |successor| Err(successor.refusal().into()));
        }
        self.reader.successor.refusal().map_or(Ok(()), Err)
    }

    /// The revision that a read must wait for, given the highest one that the client has seen.
    /// `flower dev` has no replica to lag behind, so a revision that it lacks comes from an
    /// earlier, discarded database and would never arrive.
    pub fn session_floor(&self, seen: Revision) -> Revision {
        match self.settings.dev && seen > self.consensus.view().revision() {
            true => Revision(0),
            false => seen,
        }
    }

    /// The error for mutations while disk space is low, if it is.
    pub fn storage_full(&self) -> Option<Problem> {
        let full = self.consensus.volume().members_out_of_space();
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
        let problem = errors::STORAGE_FULL.problem(detail);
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
            name: self.name.clone(),
        }
    }

    /// If the call comes from a FlowerCluster, checks and stores its uid and generation.
    pub async fn act_for(&self, fence: &Preconditions, deadline: Mono) -> Result<(), Box<Problem>> {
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
    pub async fn mark(&self, mark: Mark, deadline: Mono) -> Result<Done, Box<Problem>> {
        self.router.lead(Command::Mark(mark), deadline).await?;
        Ok(self.done())
    }

    /// Lets the group accept mutations. Its members have adopted the leader's level as they joined.
    pub async fn mark_formed(&self, deadline: Mono) -> Result<Done, Box<Problem>> {
        let level = self.consensus.me().feature_level();
        self.mark(Mark::Formed(level), deadline).await
    }

    /// Whether this node knows that the group has been formed.
    pub fn is_formed(&self) -> bool {
        let mark = self.consensus.view().get(Space::Meta, meta::FORMED);
        mark.is_ok_and(|mark| mark.is_some())
    }

    /// Makes this node the first member of a group, and records the group's owner. A group of one
    /// is formed immediately. A retry resumes an interrupted call.
    pub async fn bootstrap(&self, call: &Bootstrap, deadline: Mono) -> Result<Done, Box<Problem>> {
        // A further group may belong to an upgraded cluster, and gets that one's level when it is
        // registered. A restored group keeps the level of its archive.
        let first = substitute::<LevelPolicy>().unwrap_or_default().first;
        let level = match self.consensus.view().applied() {
            Some(_) => FeatureLevel::BASE,
            None if self.id() == GroupId(0) => first,
            None => first.min(FeatureLevel::BASELINE),
        };
        self.consensus.members().bootstrap(call, level).await?;
        let mut leadership = self.consensus.leadership();
        let elected = leadership.wait_for(Option::is_some);
        if !matches!(self.env.until(deadline, elected).await, Some(Ok(_))) {
            return Err(Box::new(unknown()));
        }
        self.act_for(&call.fence, deadline).await?;
        match call.size {
            0 | 1 => self.mark_formed(deadline).await,
            _ => Ok(self.done()),
        }
    }

    /// The response with the current configuration.
    pub fn done(&self) -> Done {
        let configuration = self.consensus.reporter().summary().configuration;
        Done {
            configuration: configuration.map(|c| c.version),
        }
    }

    /// Looks up an idempotency key on the leader, with a fresh read.
    pub async fn receipt(
        &self,
        scope: &Scope,
        key: &IdempotencyKey,
        deadline: Mono,
    ) -> Result<KeyLookup, Box<Problem>> {
        // Check the sequencer first: a call that finishes in between is in the view taken
        // afterwards.
        let writer = self.router.writer();
        if writer.in_flight(scope.record_key(key)).await {
            return Ok(KeyLookup::InFlight);
        }
        let partition = crate::partition::parse(&scope.partition)?;
        let view = self
            .reader
            .view_of(&partition, ReadClass::Fresh, deadline)
            .await?;
        match receipt::find(&*view, scope, key) {
            Ok(Some(mut receipt)) => {
                let rollbacks = self.stored(Rollbacks::of(&partition.within(&*view)))?;
                rollbacks.revise(&mut receipt);
                Ok(KeyLookup::Stored(Box::new(receipt)))
            }
            Ok(None) => Ok(KeyLookup::Nothing),
            Err(error) => {
                unreadable(&self.env.tasks, &error);
                Err(Box::new(unknown()))
            }
        }
    }

    /// The feature level that the group has reached, as far as this node has applied its log.
    pub fn level(&self) -> Result<FeatureLevel, Box<Problem>> {
        self.stored(feature_level(&*self.consensus.view()))
    }

    /// Raises all members to `level`, and then records it. Leader only.
    pub async fn raise_level(
        &self,
        level: FeatureLevel,
        deadline: Mono,
    ) -> Result<(), Box<Problem>> {
        self.consensus.members().raise_feature_level(level).await?;
        self.mark(Mark::FeatureLevel(level), deadline).await?;
        match level > FeatureLevel::BASELINE {
            true => {
                warn!("the group is now at {level}, and can no longer go back to release 0.6.0")
            }
            false => info!("the group is now at {level}"),
        }
        Ok(())
    }

    /// Runs a command on this leader, enabling the feature level that it needs first if necessary.
    pub async fn lead_gated(&self, work: Command, deadline: Mono) -> Result<Reply, Box<Problem>> {
        match self.router.lead(work.clone(), deadline).await {
            Err(problem) if problem.code == admin::code::UPGRADE_REQUIRED => {
                self.raise_level(work.feature_level(), deadline).await?;
                self.router.lead(work, deadline).await
            }
            outcome => outcome,
        }
    }
}

/// The status of an idempotency key.
#[derive(Debug, Clone, PartialEq)]
pub enum KeyLookup {
    /// The call's stored outcome.
    Stored(Box<Receipt>),
    /// The call is in progress.
    InFlight,
    /// The key is unknown.
    Nothing,
}
