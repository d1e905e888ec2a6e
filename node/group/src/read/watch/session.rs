//! The task of one watch. It waits for an invalidation, evaluates all invalidated queries in one
//! view, and sends an update if a result changed. Updates do not queue up: a slow client gets the
//! latest state when it is ready.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use flower_api::{
    Revision, errors,
    watch::WatchId,
    wire::{Problem, code},
};
use flower_engine::partition::Partition;
use flower_runtime::env::Mono;
use flower_store::{
    StateView,
    sabotage::{Fix, is_reverted},
};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::{Allowed, STUCK, WatchRequest, Watches, frame::Frame, outbox::Outbox, patches};
use crate::read::{
    cache::{
        hub::ChangedResult,
        key::{Etag, Key, QueryOutcome},
    },
    query::index,
};

/// An update that takes longer is restarted in a newer view, which bounds how long a view is held.
const STEP_LIMIT: Duration = Duration::from_secs(30);
/// An update may hold `1 / EARLY_PART` of the update memory before all its results are known.
const EARLY_PART: u32 = 16;
/// The retry delay when the workers are overloaded.
const PAUSE: Duration = Duration::from_millis(250);

/// Why a watch ends.
enum End {
    /// The client disconnected.
    Left,
    /// The client stopped reading. Holds the time limit and the name of its setting.
    Stalled(Duration, &'static str),
    /// The node is stopping or has left the group.
    Moved(&'static str),
    /// The node is short of memory, or cannot keep it current.
    Evicted,
    /// It has reached its age limit.
    Expired,
    /// An error ended the watch.
    Failed(Box<Problem>),
}

/// The outcome of an attempt to build an update.
enum Attempt {
    /// The update to send.
    Step(Frame, Option<OwnedSemaphorePermit>),
    /// Nothing has changed after all.
    Nothing,
    /// Retry after this delay.
    Later(Duration),
    /// Retry once this many KiB of memory are available.
    NeedsMemory(u32),
}

/// An update under construction.
#[derive(Default)]
struct PendingUpdate {
    /// The changed outcomes.
    changed: BTreeMap<Key, Arc<QueryOutcome>>,
    /// The outcomes that the client already has.
    same: BTreeMap<Key, Etag>,
    /// The memory permit for the changed outcomes.
    permit: Option<OwnedSemaphorePermit>,
}

/// One watch.
pub(super) struct Session {
    watches: Watches,
    partition: Partition,
    id: WatchId,
    invalidated: Arc<Notify>,
    outbox: Outbox,
    allowed: Allowed,
    from: Revision,
    deployment: Option<Arc<str>>,
    patches: bool,
}

impl Session {
    pub(super) fn new(
        watches: Watches,
        partition: Partition,
        id: WatchId,
        invalidated: Arc<Notify>,
        outbox: Outbox,
        wanted: WatchRequest,
    ) -> Self {
        Self {
            watches,
            partition,
            id,
            invalidated,
            outbox,
            allowed: wanted.allowed,
            from: wanted.from,
            deployment: None,
            patches: false,
        }
    }

    /// Serves the watch until its end.
    pub(super) async fn run(mut self, patches: bool) {
        self.patches = patches;
        let (env, outbox) = (self.watches.0.env.clone(), self.outbox.clone());
        let stall = Duration::from_millis(self.watches.0.limits.stall_ms);
        let closing = self.watches.0.closing.clone();
        outbox.put(Frame::open(self.id.to_string(), self.from), None);
        let expiry = self.watches.clone().expiry(self.partition.clone());
        let interrupted = async {
            tokio::select! {
                biased;
                () = outbox.dropped() => End::Left,
                () = closing.cancelled() => End::Moved("this node is shutting down"),
                () = env.tasks.stopping() => End::Moved("this node is shutting down"),
                () = outbox.evicted() => End::Evicted,
                () = expiry => End::Expired,
                // Other watches need the memory that its update holds.
                () = outbox.is_cut() => End::Stalled(STUCK, "FLOWER_LIMIT_WATCH_STEP"),
                () = outbox.stalled(&env, stall) => End::Stalled(stall, "FLOWER_CLIENT_STALL_MS"),
            }
        };
        // Unlike `select!`, the set polls its future only after that has been woken.
        let mut interrupted = FuturesUnordered::from_iter([interrupted]);
        let watches = self.watches.clone();
        let end = tokio::select! {
            biased;
            end = interrupted.select_next_some() => end,
            end = watches.0.turns.run(self.serve()) => end,
        };
        let retry_ms = self.watches.retry_ms();
        self.watches.close(self.id.number);
        match end {
            End::Left => {}
            End::Stalled(limit, setting) => {
                let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
                info!(
                    watch = %self.id, limit_ms, setting,
                    "closing a watch whose client has stopped reading"
                );
                outbox.cut();
            }
            End::Moved(why) => outbox.put(Frame::moved(why, retry_ms), None),
            End::Evicted => {
                let Watches(inner) = &self.watches;
                let superseded = || inner.queries.check_successor(&inner.consensus.view()).err();
                let why = (self.watches.why_released()).or_else(|| Some(superseded()?.detail));
                let why = why
                    .as_deref()
                    .unwrap_or("this node's memory limit was lowered");
                outbox.put(Frame::moved(why, retry_ms), None);
            }
            End::Expired => outbox.put(
                Frame::moved("watches reconnect to spread the load", 0),
                None,
            ),
            End::Failed(problem) => outbox.put(Frame::ended(&problem), None),
        }
        outbox.finish();
        // Queued frames hold their memory until the client reads them or is disconnected.
        tokio::select! {
            () = outbox.dropped() => {}
            () = env.tasks.stopping() => {}
            () = outbox.is_cut() => {}
            () = outbox.stalled(&env, stall) => {}
        }
        outbox.cut();
        self.watches.0.outboxes.lock().remove(&self.id.number);
    }

    async fn serve(&mut self) -> End {
        let every = Duration::from_millis(self.watches.0.limits.heartbeat_ms);
        let mut beat = self.watches.now() + every;
        // Kept across updates, because setting a timer costs as much as a small update.
        let mut due = self.watches.0.env.clock.sleep_until(beat);
        loop {
            if self.is_invalidated() {
                match self.step_or_beat(&mut beat, every).await {
                    Ok(()) => continue,
                    Err(end) => return end,
                }
            }
            tokio::select! {
                biased;
                () = self.invalidated.notified() => {
                    if let Err(problem) = (self.allowed)() {
                        return End::Failed(problem);
                    }
                }
                () = &mut due => {
                    if self.watches.now() >= beat {
                        if let Err(end) = self.beat() {
                            return end;
                        }
                        beat = self.watches.now() + every;
                    }
                    due = self.watches.0.env.clock.sleep_until(beat);
                }
            }
        }
    }

    fn is_invalidated(&self) -> bool {
        self.watches
            .0
            .queries
            .registry()
            .hub
            .has_update(self.id.number)
    }

    /// Builds the next update, sending keepalives meanwhile.
    async fn step_or_beat(&mut self, beat: &mut Mono, every: Duration) -> Result<(), End> {
        let (env, outbox) = (self.watches.0.env.clone(), self.outbox.clone());
        let (queries, number) = (self.watches.0.queries.clone(), self.id.number);
        let (allowed, watches) = (self.allowed.clone(), self.watches.clone());
        let step = self.step();
        tokio::pin!(step);
        loop {
            tokio::select! {
                biased;
                done = &mut step => {
                    // Only an update that was sent counts as a keepalive.
                    if done? {
                        *beat = env.clock.mono() + every;
                    }
                    return Ok(());
                }
                () = env.clock.sleep_until(*beat) => {
                    allowed().map_err(End::Failed)?;
                    let same = queries.registry().hub.reached(number);
                    let same = same.filter(|_| watches.0.consensus.health().is_current());
                    outbox.put_if_idle(same.map_or_else(Frame::comment, Frame::same));
                    *beat = env.clock.mono() + every;
                }
            }
        }
    }

    /// Ends the watch if its partition has been moved or deleted, or another node must serve it.
    fn check_owner(&self) -> Result<(), End> {
        let inner = &self.watches.0;
        if inner.consensus.damage().is_withdrawn() {
            return Err(End::Moved("this node's state file is damaged"));
        }
        let owned = inner
            .queries
            .check_owner(&self.partition, &inner.consensus.view());
        owned.map_err(|problem| match problem.retryable {
            true => End::Moved("the partition is being moved or restored"),
            false => End::Failed(problem),
        })
    }

    /// Sends a keepalive that says that nothing has changed.
    fn beat(&self) -> Result<(), End> {
        (self.allowed)().map_err(End::Failed)?;
        if !self.watches.0.consensus.takes_part() {
            return Err(End::Moved("this node was removed from its group"));
        }
        self.watches.0.queries.catch_up();
        let same = self.watches.0.queries.registry().hub.same(self.id.number);
        self.check_owner()?;
        if let Some(to) = same {
            self.outbox
                .put_if_idle(match self.watches.0.consensus.health().is_current() {
                    true => Frame::same(to),
                    false => Frame::comment(),
                });
        }
        Ok(())
    }

    /// Builds one update once the client is ready. Returns whether anything was sent.
    async fn step(&mut self) -> Result<bool, End> {
        self.outbox.has_capacity().await;
        let (mut permit, mut view) = (None, self.rest().await?);
        loop {
            self.outbox.has_capacity().await;
            match self.attempt(permit.take(), view.take()).await? {
                Attempt::Step(frame, held) => {
                    // Check authorization here too, because a busy watch never sends keepalives.
                    (self.allowed)().map_err(End::Failed)?;
                    self.watches.0.steps.fetch_add(1, Ordering::Relaxed);
                    self.outbox.put(frame, held);
                    return Ok(true);
                }
                Attempt::Nothing => return Ok(false),
                Attempt::Later(pause) => self.watches.0.env.sleep(pause).await,
                Attempt::NeedsMemory(kib) => {
                    // The partial update is dropped while waiting.
                    permit = self.watches.memory(kib).await;
                }
            }
        }
    }

    /// Waits until the invalidated queries may run again, unless the client lacks a first result.
    /// Returns the view in which the other watches that have waited go on.
    async fn rest(&self) -> Result<Option<Arc<StateView>>, End> {
        let (inner, number) = (&self.watches.0, self.id.number);
        let lacks_result = || inner.queries.registry().hub.lacks_result(number);
        let (due, from) = inner.queries.registry().hub.due(number);
        let rests = inner.queries.rests_of(due);
        for rest in &rests {
            while !lacks_result() {
                tokio::select! {
                    biased;
                    () = rest.end() => break,
                    () = self.invalidated.notified() => (self.allowed)().map_err(End::Failed)?,
                }
            }
        }
        let last = rests.last().filter(|_| !lacks_result());
        Ok(last.and_then(|rest| rest.view(inner.consensus.view(), from)))
    }

    async fn attempt(
        &mut self,
        held: Option<OwnedSemaphorePermit>,
        mut view: Option<Arc<StateView>>,
    ) -> Result<Attempt, End> {
        let (watches, number) = (self.watches.clone(), self.id.number);
        let queries = &watches.0.queries;
        let deadline = watches.now() + STEP_LIMIT;
        if view.is_none() {
            let (_, from) = queries.registry().hub.due(number);
            view = queries.shared_view(from, deadline).await;
        }
        let Some(view) = view else {
            return Ok(Attempt::Later(PAUSE));
        };
        queries.catch_up();
        let (due, _) = queries.registry().hub.due(number);
        let deployment = match queries.deployment_of(&self.partition, &view) {
            Ok(deployment) => deployment,
            Err(problem) if problem.code == code::NO_APPLICATION => {
                return Err(End::Failed(problem));
            }
            // The shared view may predate the partition's arrival.
            Err(_) => return self.check_owner().map(|()| Attempt::Later(PAUSE)),
        };
        let mut made = PendingUpdate {
            permit: held,
            ..PendingUpdate::default()
        };
        // Evaluation can be slow and other watches need the memory, so large results are fetched
        // last, from the query cache if they fit there.
        let (mut large, mut bytes) = (Vec::new(), 0);
        let mut due = due.into_iter().peekable();
        while let Some(key) = due.next() {
            let Some(outcome) = self.outcome(&key, &deployment, &view).await else {
                return Ok(Attempt::Later(PAUSE));
            };
            let unsent = queries.registry().hub.unsent(number, &key, outcome.etag);
            if unsent == 0 {
                made.same.insert(key, outcome.etag);
            } else {
                bytes += unsent as u64 * outcome.size;
                self.fits(bytes)?;
                let now = due.peek().is_none() || self.is_little(bytes, &made.permit);
                if now && self.hold(&mut made.permit, bytes)?.is_ok() {
                    made.changed.insert(key, outcome);
                } else {
                    large.push(key);
                }
            }
            if watches.now() >= deadline {
                return Ok(Attempt::Later(Duration::ZERO));
            }
        }
        if let Err(kib) = self.hold(&mut made.permit, bytes)? {
            return Ok(Attempt::NeedsMemory(kib));
        }
        for key in large {
            let Some(outcome) = self.outcome(&key, &deployment, &view).await else {
                return Ok(Attempt::Later(PAUSE));
            };
            made.changed.insert(key, outcome);
            if watches.now() >= deadline {
                // Reserving the full amount up front avoids evaluating them repeatedly.
                return Ok(Attempt::NeedsMemory(self.with_more(bytes)));
            }
        }
        let at = (index(&view), view.revision());
        drop(view);
        self.finish(at, &deployment, made)
    }

    /// The outcome of a query in this view; `None` if it cannot be evaluated now.
    async fn outcome(
        &self,
        key: &Key,
        deployment: &Arc<str>,
        view: &Arc<StateView>,
    ) -> Option<Arc<QueryOutcome>> {
        let outcome = self.watches.0.queries.outcome_at(key, deployment, view);
        let outcome = outcome.await;
        if let Err(problem) = &outcome {
            debug!(watch = %self.id, %problem, "watch update delayed");
        }
        // An update holds its outcomes until it is complete, and has memory only for their results.
        let outcome = outcome.ok()?.without_large_reads();
        Some(self.watches.refusal(key).unwrap_or(outcome))
    }

    /// The KiB to wait for when `bytes` do not fit. Includes headroom, to limit failed attempts.
    fn with_more(&self, bytes: u64) -> u32 {
        let most = self.watches.0.memory_kib / 2;
        kib_of(bytes).saturating_mul(2).min(most)
    }

    /// Whether `bytes` of results may be held while other queries are evaluated.
    fn is_little(&self, bytes: u64, held: &Option<OwnedSemaphorePermit>) -> bool {
        let held = held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let part = self.watches.0.memory_kib / EARLY_PART;
        kib_of(bytes) <= part || kib_of(bytes) as usize <= held
    }

    /// Ends the watch if an update would exceed the size limit.
    fn fits(&self, bytes: u64) -> Result<(), End> {
        let most = self.watches.0.limits.step;
        match bytes > most {
            true => Err(End::Failed(Box::new(too_large(most)))),
            false => Ok(()),
        }
    }

    /// Builds the update from the complete set of outcomes.
    fn finish(
        &mut self,
        (at, revision): (u64, Revision),
        deployment: &Arc<str>,
        made: PendingUpdate,
    ) -> Result<Attempt, End> {
        let PendingUpdate {
            changed,
            same,
            mut permit,
        } = made;
        let inner = &self.watches.0;
        let mut registry = inner.queries.registry();
        // The watch's queries may have changed meanwhile.
        let changes = registry.hub.changes(self.id.number, &changed);
        let bytes = changes.iter().map(|change| change.outcome.size).sum();
        if let Err(kib) = self.hold(&mut permit, bytes)? {
            return Ok(Attempt::NeedsMemory(kib));
        }
        let permit = permit.and_then(|mut permit| permit.split(kib_of(bytes) as usize));
        let permit = permit.filter(|permit| permit.num_permits() > 0);
        let large =
            |change: &&ChangedResult| self.patches && change.outcome.size >= patches::MIN_BYTES;
        let sent = |change: &ChangedResult| {
            Some((
                change.clone(),
                registry.hub.sent(self.id.number, &change.id)?,
            ))
        };
        let large: Vec<_> = changes.iter().filter(large).filter_map(sent).collect();
        let first = registry.hub.reached(self.id.number).is_none();
        registry.hub.still(self.id.number, at, &same);
        let reached = registry.hub.settle(self.id.number, at, revision, &changed);
        drop(registry);
        let patch = |(change, (key, base)): (ChangedResult, _)| {
            Some((
                change.id,
                inner.patches.between(&key, base, &change.outcome)?,
            ))
        };
        let patches = large.into_iter().filter_map(patch).collect();
        let revision = revision.max(reached);
        let mut frame = Frame::default();
        let before = self.deployment.replace(deployment.clone());
        let reloaded = before.is_some_and(|before| before != *deployment);
        if reloaded {
            frame = frame.reload(deployment);
        }
        let frame = match (changes.is_empty(), first || reloaded) {
            (true, false) => return Ok(Attempt::Nothing),
            (true, true) => frame.and_same(revision),
            (false, _) if is_reverted(Fix::UpdateStartsAtLastSent) => {
                frame.step(reached, revision, &changes, &patches)
            }
            // Start from the last revision sent: the client is not notified of revisions that
            // changed nothing for it.
            (false, _) => frame.step(self.outbox.sent(), revision, &changes, &patches),
        };
        Ok(Attempt::Step(frame, permit))
    }

    /// Grows `permit` to cover `bytes` of results. If that is not possible now, returns the KiB to
    /// wait for.
    fn hold(
        &self,
        permit: &mut Option<OwnedSemaphorePermit>,
        bytes: u64,
    ) -> Result<Result<(), u32>, End> {
        self.fits(bytes)?;
        let inner = &self.watches.0;
        let kib = kib_of(bytes);
        let has = permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let lacks = kib.saturating_sub(u32::try_from(has).unwrap_or(u32::MAX));
        if lacks == 0 {
            return Ok(Ok(()));
        }
        let Ok(more) = inner.memory.clone().try_acquire_many_owned(lacks) else {
            return Ok(Err(self.with_more(bytes)));
        };
        match permit {
            Some(permit) => permit.merge(more),
            None => *permit = Some(more),
        }
        Ok(Ok(()))
    }
}

/// Converts bytes to KiB, rounding up.
fn kib_of(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

fn too_large(most: u64) -> Problem {
    errors::TOO_LARGE
        .problem(format!(
            "the changed results exceed the limit of {most} bytes for one watch update; watch \
             fewer queries or paginate them"
        ))
        .setting("FLOWER_LIMIT_WATCH_STEP")
}
