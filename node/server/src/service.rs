//! Assembles a running node. [`Service`] is the facade for programs that embed one; the server
//! itself uses the components behind it.

mod components;
mod last_read;
mod outline;
pub(crate) mod status;
mod variables;

use std::sync::Arc;

use flower_api::{
    admin::{ActiveDeployment, Bootstrap, Deploy, Deployed, Done, Preconditions},
    explain::{AskCell, AskQuery, CellExplained, QueryExplained},
    export::{Import, Imported},
    report::{Identity, Report},
    sizing::MemoryPlan,
    wire::{Problem, ReadClass},
};
use flower_cluster::DeployScope;
use flower_engine::{
    partition::Partition,
    sequencer::Mark,
    txn::receipt::{IdempotencyKey, Scope},
};
use flower_group::{
    group::{Group, KeyLookup, Pages, Tenant},
    metrics::{Metrics, Observed},
    read::{Reader, query::Queries, watch::Watches},
    workers::Workers,
    write::route::Router,
};
use flower_raft::Consensus;
use flower_runtime::{
    config::{Options, ServeSettings},
    env::{Env, Fatal, Mono},
    host::footprint::Meter,
};

pub(crate) use components::Components;

/// The services of a running node. Exports, imports and explanations apply to the default
/// partition. Cheap to clone.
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
    /// The settings.
    pub settings: Arc<ServeSettings>,
    pub(crate) components: Arc<Components>,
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
        let group = Group::start(env, consensus, settings, Options::default(), name, metrics);
        Self::new(Components::start(group, meter, plan))
    }

    pub(crate) fn new(components: Components) -> Self {
        let group = &components.group;
        Self {
            env: group.env.clone(),
            consensus: group.consensus.clone(),
            workers: group.workers.clone(),
            router: group.router.clone(),
            reader: group.reader.clone(),
            queries: group.queries.clone(),
            settings: group.settings.clone(),
            watches: components.watches.clone(),
            components: Arc::new(components),
        }
    }

    fn root(&self) -> Tenant<'_> {
        Tenant::new(&self.components.group, Partition::ROOT)
    }

    /// Rejects calls on a node that is not in a group, where they would only time out.
    ///
    /// # Errors
    /// `not-ready`.
    pub fn takes_part(&self) -> Result<(), Box<Problem>> {
        self.components.group.takes_part()
    }

    /// The error for mutations while disk space is low, if it is.
    pub fn storage_full(&self) -> Option<Problem> {
        self.components.group.storage_full()
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        self.components.group.identity()
    }

    /// If the call comes from a FlowerCluster, checks and stores its uid and generation.
    ///
    /// # Errors
    /// `stale-spec`, `not-leader`.
    pub async fn act_for(&self, fence: &Preconditions, deadline: Mono) -> Result<(), Box<Problem>> {
        self.components.group.act_for(fence, deadline).await
    }

    /// Writes a metadata mark of the group.
    ///
    /// # Errors
    /// `not-leader`, `timeout`.
    pub async fn mark(&self, mark: Mark, deadline: Mono) -> Result<Done, Box<Problem>> {
        self.components.group.mark(mark, deadline).await
    }

    /// Makes this node the first member of a group, and records the group's owner. A group of one
    /// is formed immediately. A retry resumes an interrupted call.
    ///
    /// # Errors
    /// `already-initialized`, `wrong-member`, `stale-spec`.
    pub async fn bootstrap(&self, call: &Bootstrap, deadline: Mono) -> Result<Done, Box<Problem>> {
        self.components.group.bootstrap(call, deadline).await
    }

    /// The response with the current configuration.
    pub fn done(&self) -> Done {
        self.components.group.done()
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
    ) -> Result<KeyLookup, Box<Problem>> {
        self.components.group.receipt(scope, key, deadline).await
    }

    /// The node's status. `verdict` is the reason why it is not ready, if any.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn report(&self, verdict: Option<String>) -> Result<Report, Fatal> {
        self.components.status.blocking_report(verdict)
    }

    /// The metrics that the report lacks.
    pub fn observed(&self) -> Observed {
        self.components.status.blocking_observed()
    }

    /// Deploys a bundle. It becomes active immediately, or after its indexes and derived values are
    /// backfilled, for which this waits briefly.
    ///
    /// # Errors
    /// `too-large`, `storage-full`, `bad-bundle`, `app-managed`, `stale-spec`, `stale-deployment`,
    /// `partitions-rejected`, `not-leader`, `timeout`; `building` when it is not active yet.
    pub async fn deploy(&self, call: Deploy, deadline: Mono) -> Result<Deployed, Box<Problem>> {
        self.components
            .deployer
            .deploy(DeployScope::All, call, deadline)
            .await
    }

    /// The active deployment, as this node has applied it.
    ///
    /// # Errors
    /// `internal` when the state cannot be read; the node stops then.
    pub fn active_deployment(&self) -> Result<Option<ActiveDeployment>, Box<Problem>> {
        self.root().active_deployment()
    }

    /// Explains where a cell's value comes from.
    ///
    /// # Errors
    /// Those of a read of the same class; `no-application`; `malformed` for an unknown derived
    /// value or an invalid key.
    pub async fn explain_cell(
        &self,
        ask: AskCell,
        deadline: Mono,
    ) -> Result<CellExplained, Box<Problem>> {
        self.root().explain_cell(ask, deadline).await
    }

    /// Evaluates a query and reports its reads and cost.
    ///
    /// # Errors
    /// Those of a read of the same class; `no-application`. The query's own error is part of the
    /// explanation.
    pub async fn explain_query(
        &self,
        ask: AskQuery,
        deadline: Mono,
    ) -> Result<QueryExplained, Box<Problem>> {
        self.root().explain_query(ask, deadline).await
    }

    /// Exports a view that satisfies `class`. The view is held until the last page is read, unless
    /// disk space runs low or the client stalls.
    ///
    /// # Errors
    /// Those of a read of the same class; `overloaded` while this node runs another export.
    pub async fn export(
        &self,
        cells: bool,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Pages, Box<Problem>> {
        self.root().export(cells, class, deadline).await
    }

    /// Runs one import step with its `lines` of the export.
    ///
    /// # Errors
    /// `bad-export`, `not-empty`, `importing`, `import-position`, `bad-bundle`, `app-managed`,
    /// `stale-spec`, `storage-full`, `not-leader`, `timeout`; `budget` when derived values were
    /// too much for one step.
    pub async fn import(
        &self,
        call: Import,
        lines: Arc<str>,
        deadline: Mono,
    ) -> Result<Imported, Box<Problem>> {
        self.root().import(call, lines, deadline).await
    }
}
