//! Query evaluation with caching and single-flight deduplication.
//!
//! Calls and watches share outcomes, and evaluations for watches leave workers free for calls. The
//! caller supplies the view, and thereby decides the freshness.

pub mod canonical;
mod evaluate;
mod pace;
mod personal;
mod rests;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{
    PartitionId,
    access::Caller,
    errors,
    wire::{Problem, code},
};
use flower_engine::{Stamp, deploy::ActiveCache, fair::Account, partition::Partition};
use flower_raft::Consensus;
use flower_runtime::{
    env::{Env, Mono},
    net::permit::MemoryPermit,
};
use flower_store::StateView;
use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};

use crate::workers::{
    Workers, no_worker,
    problems::{no_application, unreadable},
};

use super::cache::{
    hub::{Bounds, Hub},
    registry::Next,
};

pub use super::cache::key::{Etag, Key, QueryOutcome, is_named};
pub use super::cache::registry::{FinishedEvaluation, QueryRegistry, VersionedOutcome};
pub use super::cache::results::CacheStats;
pub use canonical::canonical;
pub use canonical::is_canonical;
use evaluate::Evaluation;
use pace::Pace;
use personal::PersonalQueries;
use rests::{Rest, Rests};

/// Evaluates and caches queries. Cheap to clone.
#[derive(Clone)]
pub struct Queries(Arc<Inner>);

struct Inner {
    env: Env,
    consensus: Consensus,
    workers: Workers,
    registry: Mutex<QueryRegistry>,
    active: Mutex<ActiveCache>,
    pace: Mutex<Pace>,
    rests: Mutex<Rests>,
    /// Notified when a watch begins to wait for a rest.
    resting: tokio::sync::Notify,
    personal: PersonalQueries,
    /// The last stamp, whose seed is reused until the revision changes.
    stamp: Mutex<Option<Stamp>>,
    evaluations: AtomicU64,
}

impl Queries {
    /// Creates the evaluator with the given cache size and watch limits.
    pub fn new(
        env: &Env,
        consensus: &Consensus,
        workers: &Workers,
        cache_bytes: u64,
        bounds: Bounds,
    ) -> Self {
        let view = consensus.view();
        let hub = Hub::new(bounds, index(&view), view.revision());
        let hub = hub.with_account(env.memory().clone());
        Self(Arc::new(Inner {
            env: env.clone(),
            consensus: consensus.clone(),
            workers: workers.clone(),
            registry: Mutex::new(QueryRegistry::new(cache_bytes, hub)),
            active: Mutex::default(),
            pace: Mutex::new(Pace::default()),
            rests: Mutex::default(),
            resting: tokio::sync::Notify::new(),
            personal: PersonalQueries::default(),
            stamp: Mutex::default(),
            evaluations: AtomicU64::new(0),
        }))
    }

    /// Locks the query registry. Hold the lock only briefly.
    pub fn registry(&self) -> MutexGuard<'_, QueryRegistry> {
        self.0.registry.lock()
    }

    /// Evaluations since startup.
    pub fn evaluations(&self) -> u64 {
        self.0.evaluations.load(Ordering::Relaxed)
    }

    /// The cached result of `key` in `view`, unless it is an error.
    pub(crate) fn cached(
        &self,
        partition: &Partition,
        key: &Key,
        view: &StateView,
    ) -> Option<VersionedOutcome> {
        let deployment = self.deployment_of(partition, view).ok()?;
        let mut registry = self.registry();
        let recent = self.0.consensus.recent();
        let mut find =
            |key: &Key| recent.with(|ring| registry.cached(key, &deployment, index(view), ring));
        let outcome = find(key).or_else(|| find(&key.shared()?))?;
        Some(VersionedOutcome {
            outcome,
            revision: view.revision(),
            deployment,
        })
    }

    /// The outcome of `key` in `view` or a later view. `permit` is the memory permit of its
    /// arguments.
    ///
    /// # Errors
    /// `no-application`, and worker errors.
    pub async fn outcome(
        &self,
        key: &Key,
        permit: &MemoryPermit,
        view: Arc<StateView>,
        deadline: Mono,
    ) -> Result<VersionedOutcome, Box<Problem>> {
        let account = account(key);
        if let Some(shared) = self.shared_key(key) {
            let versioned = self
                .exact_outcome(&shared, account, permit, view.clone(), deadline)
                .await?;
            if !versioned.outcome.needs_identity() {
                return Ok(versioned);
            }
        }
        self.exact_outcome(key, account, permit, view, deadline)
            .await
    }

    /// The key that all end users share, unless the function is expected to read its caller.
    fn shared_key(&self, key: &Key) -> Option<Key> {
        key.caller.claims()?;
        let function = key.name.rsplit('/').next()?;
        key.shared().filter(|_| !self.0.personal.contains(function))
    }

    async fn exact_outcome(
        &self,
        key: &Key,
        account: Account,
        permit: &MemoryPermit,
        mut view: Arc<StateView>,
        deadline: Mono,
    ) -> Result<VersionedOutcome, Box<Problem>> {
        loop {
            let deployment = self.deployment_of(&key.split().0, &view)?;
            let at = index(&view);
            // Other users must not join an evaluation that waits behind this user's backlog.
            let leads = key.caller != Caller::AnyUser || !self.0.workers.has_backlog(account);
            let next = {
                let mut registry = self.registry();
                let recent = self.0.consensus.recent();
                recent.with(|ring| registry.next(key, &deployment, at, ring, leads))
            };
            let query = |deployment| Evaluation {
                key: key.clone(),
                account,
                deployment,
                view: view.clone(),
            };
            let (receiver, own) = match next {
                Next::Known(outcome) => {
                    return Ok(VersionedOutcome {
                        outcome,
                        revision: view.revision(),
                        deployment,
                    });
                }
                Next::Renew => {
                    view = self.0.consensus.view();
                    continue;
                }
                Next::Alone => {
                    let evaluated = self.evaluate(query(deployment), deadline).await;
                    if !leads {
                        self.keep(key, &evaluated, false);
                    }
                    return evaluated.map(|evaluated| evaluated.answered);
                }
                Next::Join(receiver) => (receiver, false),
                Next::Start(number, receiver) => {
                    self.start_shared(query(deployment), number, permit.clone(), deadline);
                    (receiver, true)
                }
            };
            let evaluated =
                receiver.map(|evaluated| evaluated.unwrap_or_else(|_| Err(shutting_down())));
            // The workers limit how long the caller's own evaluation waits and runs.
            let limit = Duration::from_millis(self.0.workers.limits().wall_ms);
            let evaluated = match own && deadline - self.0.env.clock.mono() > limit {
                true => Some(evaluated.await),
                false => self.0.env.until(deadline, evaluated).await,
            };
            match evaluated {
                Some(Ok(evaluated)) if own || evaluated.serves(at) => {
                    return Ok(evaluated.answered);
                }
                // The outcome is from an earlier state or is volatile, so check the cache or
                // evaluate again.
                Some(Ok(_)) => {}
                // The caller that started the evaluation may have had an earlier deadline.
                Some(Err(problem)) if problem.code != code::TIMEOUT => return Err(problem),
                Some(Err(problem)) => {
                    if self.0.env.clock.mono() >= deadline {
                        return Err(problem);
                    }
                }
                None => return Err(Box::new(no_worker())),
            }
        }
    }

    /// The outcome of a watched query in exactly this view.
    ///
    /// # Errors
    /// If no worker was available. A retry may succeed.
    pub(crate) async fn outcome_at(
        &self,
        key: &Key,
        deployment: &Arc<str>,
        view: &Arc<StateView>,
    ) -> Result<Arc<QueryOutcome>, Box<Problem>> {
        let account = account(key);
        if let Some(shared) = self.shared_key(key) {
            let outcome = self
                .exact_outcome_at(&shared, account, deployment, view)
                .await?;
            if !outcome.needs_identity() {
                let now_ms = self.0.env.clock.mono().ms();
                let hub = &mut self.registry().hub;
                let recent = self.0.consensus.recent();
                recent.with(|ring| hub.learn(key, index(view), &outcome, ring, now_ms));
                return Ok(outcome);
            }
        }
        self.exact_outcome_at(key, account, deployment, view).await
    }

    async fn exact_outcome_at(
        &self,
        key: &Key,
        account: Account,
        deployment: &Arc<str>,
        view: &Arc<StateView>,
    ) -> Result<Arc<QueryOutcome>, Box<Problem>> {
        let at = index(view);
        let queued = {
            let mut registry = self.registry();
            if let Some(outcome) = self.known(&mut registry, key, deployment, at) {
                return Ok(outcome);
            }
            registry.queued(key, at)
        };
        let receiver = queued.unwrap_or_else(|(sender, receiver)| {
            let query = Evaluation {
                key: key.clone(),
                account,
                deployment: deployment.clone(),
                view: view.clone(),
            };
            self.start_watched(query, sender);
            receiver
        });
        wait_for_result(receiver)
            .await
            .map(|evaluated| evaluated.answered.outcome)
    }

    /// Looks up a watched query in the cache, and passes its read set to the hub.
    fn known(
        &self,
        registry: &mut QueryRegistry,
        key: &Key,
        deployment: &str,
        at: u64,
    ) -> Option<Arc<QueryOutcome>> {
        let (now, recent) = (self.now_ms(), self.0.consensus.recent());
        recent.with(|ring| registry.known(key, deployment, at, ring, now))
    }

    fn keep(
        &self,
        key: &Key,
        evaluated: &Result<FinishedEvaluation, Box<Problem>>,
        for_watches: bool,
    ) {
        if let Ok(evaluated) = evaluated {
            let now_ms = self.0.env.clock.mono().ms();
            let mut registry = self.registry();
            let recent = self.0.consensus.recent();
            recent.with(|ring| registry.keep(key, evaluated, for_watches, ring, now_ms));
        }
    }

    /// A view for several watches to share, with at least `from` applied; `None` if that is not
    /// applied in time. While watch evaluations are backlogged, all watches reuse one view for a
    /// while, so that each query is evaluated once for all of them.
    pub(crate) async fn shared_view(&self, from: u64, deadline: Mono) -> Option<Arc<StateView>> {
        if from > 0 && !self.0.consensus.wait_applied(from, deadline).await {
            return None;
        }
        loop {
            let now = self.0.env.clock.mono();
            let waiting = self.registry().waiting().saturating_sub(1);
            let taken = {
                let mut pace = self.0.pace.lock();
                // Read under the lock, so that an older view never replaces a newer one.
                pace.take(self.0.consensus.view(), now, waiting, from)
            };
            match taken {
                Ok(view) => return Some(view),
                Err(at) => self.0.env.clock.sleep_until(at).await,
            }
        }
    }

    fn rests(&self) -> MutexGuard<'_, Rests> {
        let readers = (self.0.workers.count() as u32).saturating_sub(1);
        let mut rests = self.0.rests.lock();
        rests.advance(self.0.env.clock.mono(), readers);
        rests
    }

    /// The rests that these watched queries must take before they run again.
    pub(crate) fn rests_of(&self, keys: Vec<Key>) -> Vec<Arc<Rest>> {
        let shared = Vec::from_iter(keys.iter().filter_map(|key| self.shared_key(key)));
        let mut rests = self.rests();
        let found = Vec::from_iter(keys.iter().chain(&shared).filter_map(|key| rests.rest(key)));
        if !found.is_empty() {
            self.0.resting.notify_one();
        }
        found
    }

    /// Ends the rests on time. Never returns.
    pub(crate) async fn end_rests(&self) {
        loop {
            let next = self.rests().next();
            match next {
                Some(at) => drop(self.0.env.until(at, self.0.resting.notified()).await),
                None => self.0.resting.notified().await,
            }
        }
    }

    /// Processes all applied writes, and wakes the watches that they invalidate.
    pub fn catch_up(&self) {
        let now_ms = self.0.env.clock.mono().ms();
        let applied = self.0.consensus.applied().borrow().revision;
        let mut registry = self.registry();
        let recent = self.0.consensus.recent();
        recent.with(|ring| registry.catch_up(ring, applied, now_ms));
    }

    /// Wakes the watches whose queries are due for a retry or a rerun, and expires unused results.
    /// Returns the time until the next rerun.
    pub fn tick(&self) -> Option<Duration> {
        let (now, mut registry) = (self.now_ms(), self.registry());
        registry.tick(now);
        let next_ms = registry.hub.next_rerun_ms()?;
        Some(Duration::from_millis(next_ms.saturating_sub(now.1)))
    }

    /// The monotonic time and the wall time.
    fn now_ms(&self) -> (u64, u64) {
        let clock = &self.0.env.clock;
        (clock.mono().ms(), clock.wall_ms())
    }

    /// The active deployment of `_`.
    ///
    /// # Errors
    /// `no-application`.
    pub fn deployment(&self, view: &StateView) -> Result<Arc<str>, Box<Problem>> {
        self.deployment_of(&Partition::ROOT, view)
    }

    /// Fails unless the group serves `partition` in this view.
    pub(crate) fn check_owner(
        &self,
        partition: &Partition,
        view: &StateView,
    ) -> Result<(), Box<Problem>> {
        let refusal = partition
            .refusal(view)
            .map_err(|e| unreadable(&self.0.env.tasks, &e))?;
        refusal.map_or(Ok(()), Err)
    }

    /// Fails once a standby was promoted, because that may have newer writes.
    pub(super) fn check_successor(&self, view: &StateView) -> Result<(), Box<Problem>> {
        let successor = flower_engine::partition::Successor::of(view)
            .map_err(|e| unreadable(&self.0.env.tasks, &e))?;
        successor.map_or(Ok(()), |successor| Err(Box::new(successor.refusal())))
    }

    /// The active deployment of a partition. Every query calls this, so it checks ownership too.
    pub fn deployment_of(
        &self,
        partition: &Partition,
        view: &StateView,
    ) -> Result<Arc<str>, Box<Problem>> {
        self.check_owner(partition, view)?;
        let active = self.0.active.lock().get(&partition.within(view));
        let active = active.map_err(|e| unreadable(&self.0.env.tasks, &e))?;
        Ok(active.ok_or_else(|| Box::new(no_application()))?.0)
    }
}

/// The log index that a view has applied.
pub fn index(view: &StateView) -> u64 {
    view.applied().map_or(0, |position| position.index)
}

fn account(key: &Key) -> Account {
    let partition = key.name.split_once('/').map(|(name, _)| name);
    Account::new(partition.unwrap_or(PartitionId::ROOT), &key.caller)
}

fn finished(
    outcome: Arc<QueryOutcome>,
    view: &StateView,
    deployment: &Arc<str>,
) -> FinishedEvaluation {
    FinishedEvaluation {
        at: index(view),
        answered: VersionedOutcome {
            outcome,
            revision: view.revision(),
            deployment: deployment.clone(),
        },
    }
}

/// Waits for an evaluation that another caller may have started.
async fn wait_for_result(
    mut receiver: super::cache::registry::ResultReceiver,
) -> Result<FinishedEvaluation, Box<Problem>> {
    let evaluated = receiver.wait_for(Option::is_some).await;
    match evaluated.as_deref() {
        Ok(Some(evaluated)) => evaluated.clone(),
        _ => Err(shutting_down()),
    }
}

fn shutting_down() -> Box<Problem> {
    let detail = "this node is shutting down";
    Box::new(errors::NOT_READY.problem(detail).retryable())
}
