//! Watches stream the results of queries to clients as they change.
//!
//! Each watch is a session that advances from revision to revision as fast as its client reads. The
//! `hub` wakes it after an invalidation and decides the contents of its updates. Each distinct
//! query is evaluated once for all watches. `http::watch` has the routes.

mod diff;
mod frame;
mod outbox;
mod patches;
mod release;
mod session;
mod turns;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{
    Revision,
    access::Caller,
    errors,
    limits::{KIB, MIB},
    watch::WatchId,
    wire::Problem,
};
use flower_engine::partition::Partition;
use flower_raft::Consensus;
use flower_runtime::{
    config::WatchLimits,
    env::{Env, Fatal, Mono},
    memory::{self, Reservation},
    net::{lifetime, token_bucket::TokenBucket},
    shares::{Claim, Counter},
};
use parking_lot::Mutex;
use rand::{Rng, RngExt, rngs::StdRng};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::quota::Gate;

pub use super::cache::hub;
use super::{
    cache::{
        hub::{Bounds, Number, Refused, WatchedQuery},
        key::{Key, QueryOutcome},
        read_sets::ReadSetStats,
    },
    query::Queries,
};
pub use crate::metrics::WatchStats;
use outbox::Outbox;
pub use outbox::Stream;
use patches::Patches;
use session::Session;

/// Memory for the ids, arguments and overhead of all watched queries, if more than their share.
const NAMES_BYTES: u64 = 16 * MIB;
/// That share, for each watch that the limit allows.
const NAMES_BYTES_PER_WATCH: u64 = 4 * KIB;
/// A watch without its connection and its queries.
const WATCH_BYTES: u64 = 8 * KIB;
/// One that another group serves, with the stream to that group.
const PROXIED_BYTES: u64 = 30 * KIB;
/// How often the hub checks for failed queries to retry.
const TICK: Duration = Duration::from_secs(1);
/// The shortest time between two rounds of reruns.
const MIN_TICK: Duration = Duration::from_millis(50);
/// How long a stalled client may hold update memory while others wait for it.
const STUCK: Duration = Duration::from_millis(500);
/// At shutdown, client reconnections are spread over this time per hundred watches.
const SPREAD_MS: u64 = 250;

/// The watches of this node. Cheap to clone.
#[derive(Clone)]
pub struct Watches(Arc<Inner>);

struct Inner {
    env: Env,
    consensus: Consensus,
    queries: Queries,
    limits: WatchLimits,
    admission: Mutex<TokenBucket>,
    /// A lower rate that anonymous callers must pass first.
    anonymous_admission: Mutex<TokenBucket>,
    slots: Counter,
    proxied_slots: Counter,
    /// Open watches that other groups serve.
    proxied: AtomicU64,
    /// Notified when a lower limit ends all watches that other groups serve.
    proxied_ended: Notify,
    patches: Patches,
    names: Counter,
    /// Each watch's slot, the bytes of its queries' names and arguments, and its memory.
    claims: Mutex<BTreeMap<Number, (Claim, Claim, Reservation)>>,
    /// The memory budget for queued and partly written frames of all watches, in KiB.
    memory: Arc<Semaphore>,
    memory_kib: u32,
    rng: Mutex<StdRng>,
    /// The age by which watches reconnect, and the quotas that they then pass.
    rebalancing: std::sync::OnceLock<(Duration, Gate)>,
    closing: CancellationToken,
    outboxes: Mutex<BTreeMap<Number, (Owner, Outbox)>>,
    /// Each watch's authorization check, and what wakes it.
    checks: Mutex<BTreeMap<Number, (Allowed, Arc<Notify>)>>,
    steps: AtomicU64,
    numbered: AtomicU32,
    /// Wakes the task that follows applied entries, which sleeps while there are no watches.
    opened: Notify,
    turns: turns::Turns,
}

/// Counts as a proxied watch until it is dropped.
struct ProxiedSlot(Watches);

impl Drop for ProxiedSlot {
    fn drop(&mut self) {
        self.0.0.proxied.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Checks that the client is still authorized. Called repeatedly during a watch.
pub type Allowed = Arc<dyn Fn() -> Result<(), Box<Problem>> + Send + Sync>;

/// The partition and the caller that opened a watch.
type Owner = (Partition, Caller);

/// A request to open a watch.
pub struct WatchRequest {
    /// The queries.
    pub asks: Vec<WatchedQuery>,
    /// The revision that the client has reached, or 0.
    pub from: Revision,
    /// The authorization check.
    pub allowed: Allowed,
}

/// The hub's limits for these settings.
pub fn bounds(limits: &WatchLimits) -> Bounds {
    let most = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
    Bounds {
        watches: most(limits.watches),
        queries: most(limits.queries),
        bytes: NAMES_BYTES.max(limits.watches * NAMES_BYTES_PER_WATCH),
    }
}

impl Watches {
    /// Starts the task that follows applied entries.
    pub fn start(env: &Env, consensus: &Consensus, queries: &Queries, limits: WatchLimits) -> Self {
        // Room for two maximum-size updates, so that one slow client never blocks the others.
        let memory_kib = u32::try_from(limits.step.div_ceil(1024) * 2).unwrap_or(u32::MAX >> 4);
        let watches = Self(Arc::new(Inner {
            env: env.clone(),
            consensus: consensus.clone(),
            queries: queries.clone(),
            limits,
            admission: Mutex::new(TokenBucket::new(limits.opens)),
            anonymous_admission: Mutex::new(TokenBucket::new(limits.opens * 7 / 8)),
            slots: Counter::new(limits.watches),
            proxied_slots: Counter::new(limits.watches),
            proxied: AtomicU64::new(0),
            proxied_ended: Notify::new(),
            patches: Patches::new(limits.step),
            names: Counter::new(bounds(&limits).bytes),
            claims: Mutex::default(),
            memory: Arc::new(Semaphore::new(memory_kib as usize)),
            memory_kib,
            rng: Mutex::new(env.seeds.child("watches").rng()),
            rebalancing: std::sync::OnceLock::new(),
            closing: CancellationToken::new(),
            outboxes: Mutex::default(),
            checks: Mutex::default(),
            steps: AtomicU64::new(0),
            numbered: AtomicU32::new(0),
            opened: Notify::new(),
            turns: turns::Turns::new(),
        }));
        let follower = watches.clone();
        env.tasks
            .spawn("watch hub", async move { follower.run().await });
        let renewer = watches.clone();
        env.tasks.spawn("watch turns", async move {
            tokio::select! {
                biased;
                () = renewer.0.env.tasks.stopping() => Ok(()),
                () = renewer.0.turns.renew() => Ok(()),
            }
        });
        watches
    }

    async fn run(self) -> Result<(), Fatal> {
        tokio::select! {
            biased;
            ended = self.follow() => ended,
            () = self.0.queries.end_rests() => Ok(()),
        }
    }

    async fn follow(&self) -> Result<(), Fatal> {
        let inner = &self.0;
        let mut applied = inner.consensus.applied();
        // Kept across iterations, or a steady stream of applied entries would starve the tick.
        let mut tick = inner.env.tick(TICK);
        loop {
            inner.queries.catch_up();
            let watched = inner.queries.registry().hub.watches() > 0;
            tokio::select! {
                () = inner.env.tasks.stopping() => return Ok(()),
                () = inner.opened.notified(), if !watched => {}
                changed = applied.changed(), if watched => if changed.is_err() {
                    inner.env.tasks.stopping().await;
                    return Ok(());
                },
                () = &mut tick => {
                    tick = match inner.queries.tick().filter(|rerun| *rerun < TICK) {
                        Some(rerun) => inner.env.sleep(rerun.max(MIN_TICK)),
                        None => inner.env.tick(TICK),
                    };
                }
            }
        }
    }

    /// Applies the rate limit on new watches.
    ///
    /// # Errors
    /// The delay before the client should retry.
    pub fn admit(&self) -> Result<(), Duration> {
        let now_ms = self.0.env.clock.mono().ms();
        self.0.admission.lock().admit(now_ms)
    }

    /// Like [`Self::admit`], but anonymous callers cannot use the whole rate.
    pub fn admit_caller(&self, caller: &Caller) -> Result<(), Duration> {
        if *caller == Caller::Anonymous {
            let now_ms = self.0.env.clock.mono().ms();
            self.0.anonymous_admission.lock().admit(now_ms)?;
        }
        self.admit()
    }

    /// The current limit on open watches.
    pub(crate) fn limit(&self) -> u64 {
        self.0.slots.limit()
    }

    /// Applies a watch limit and an opening rate from the memory plan. Watches above the limit
    /// move to other nodes.
    pub(crate) fn resize(&self, limits: WatchLimits) {
        let inner = &self.0;
        inner.slots.set_limit(limits.watches);
        inner.proxied_slots.set_limit(limits.watches);
        inner.names.set_limit(bounds(&limits).bytes);
        inner.queries.registry().hub.set_bounds(bounds(&limits));
        inner.admission.lock().set_rate(limits.opens);
        inner
            .anonymous_admission
            .lock()
            .set_rate(limits.opens * 7 / 8);
        let outboxes = inner.outboxes.lock();
        let proxied = inner.proxied.load(Ordering::Relaxed);
        if proxied > inner.limits.watches && outboxes.len() as u64 + 2 * proxied > limits.watches {
            inner.proxied_ended.notify_waiters();
        }
        let excess = outboxes.values().skip(limits.watches as usize);
        excess.for_each(|(_, outbox)| outbox.evict());
    }

    /// Tells the newest watches, which hold about `bytes`, to move to other nodes. Returns their number.
    pub(crate) fn evict(&self, bytes: u64) -> usize {
        let read_sets = self.read_set_stats().bytes;
        let outboxes = self.0.outboxes.lock();
        let each = WATCH_BYTES + read_sets / outboxes.len().max(1) as u64;
        let count = outboxes.len().min(bytes.div_ceil(each) as usize);
        let newest = outboxes.values().rev().take(count);
        newest.for_each(|(_, outbox)| outbox.evict());
        if count == outboxes.len() {
            self.0.proxied_ended.notify_waiters();
        }
        count
    }

    /// Makes the large read sets coarse, and returns their number.
    pub(crate) fn coarsen_large(&self) -> usize {
        self.0.queries.registry().hub.coarsen_large()
    }

    /// The memory that the read sets of watched queries take.
    pub fn read_set_stats(&self) -> ReadSetStats {
        self.0.queries.registry().hub.read_set_stats()
    }

    /// As with slots, only the watches of end users count toward their partition's share.
    fn reserve(
        &self,
        partition: &Partition,
        caller: &Caller,
        bytes: u64,
    ) -> Result<Reservation, Box<Problem>> {
        let is_user = !matches!(caller, Caller::Service | Caller::Admin | Caller::Action);
        let account = self.0.env.memory();
        account.admit(memory::Owner::Watches, is_user.then_some(partition), bytes)
    }

    /// The size of the updates that clients have not read yet.
    pub(crate) fn unread_bytes(&self) -> u64 {
        (u64::from(self.0.memory_kib) - self.0.memory.available_permits() as u64) * KIB
    }

    /// The slots that are closed to this node's `own` watches, or else to proxied ones, which take two.
    /// Both kinds share the limit, but each can always have the configured number.
    fn used(&self, own: u64, is_own: bool) -> Result<u64, Box<Problem>> {
        let (proxied, limit) = (self.0.proxied.load(Ordering::Relaxed), self.limit());
        let guaranteed = self
            .0
            .limits
            .watches
            .saturating_sub(if is_own { own } else { proxied });
        match (own + 2 * proxied).min(limit.saturating_sub(guaranteed)) {
            used if used < limit => Ok(used),
            _ => Err(refused(&Refused::Watches(limit as usize)).into()),
        }
    }

    /// The slots that are closed to proxied watches. Fails if none is left.
    pub fn proxied_used(&self) -> Result<u64, Box<Problem>> {
        let own = self.0.queries.registry().hub.watches() as u64;
        self.used(own, false)
    }

    /// Claims a slot for a watch that another group serves. The future holds the slot, and resolves
    /// when the watch must end.
    pub fn claim_proxied(
        &self,
        partition: &Partition,
        caller: &Caller,
    ) -> Result<impl Future<Output = ()> + use<>, Box<Problem>> {
        let mut claim = self.0.proxied_slots.claim(partition, caller);
        claim.grow(1, self.proxied_used()?)?;
        let memory = self.reserve(partition, caller, PROXIED_BYTES)?;
        self.0.proxied.fetch_add(1, Ordering::Relaxed);
        let slot = ProxiedSlot(self.clone());
        Ok(async move {
            slot.0.0.proxied_ended.notified().await;
            drop((slot, claim, memory));
        })
    }

    /// Whether this node is closing its watches.
    pub fn is_closing(&self) -> bool {
        self.0.closing.is_cancelled()
    }

    /// Checks the number of queries before they are parsed.
    ///
    /// # Errors
    /// `too-large`.
    pub fn takes(&self, queries: usize) -> Result<(), Box<Problem>> {
        let most = bounds(&self.0.limits).queries;
        match queries > most {
            true => Err(Box::new(refused(&Refused::Queries(most)))),
            false => Ok(()),
        }
    }

    /// Opens a watch on `_` and returns its event stream.
    ///
    /// # Errors
    /// `too-large`, `overloaded` or `malformed` if the hub rejects it; `not-ready` during shutdown.
    pub fn open(&self, wanted: WatchRequest) -> Result<(WatchId, Stream), Box<Problem>> {
        self.open_in((Partition::ROOT, Caller::Service), wanted, false)
    }

    /// The caller that opened a watch on this partition.
    pub fn opener(&self, id: WatchId, partition: &Partition) -> Option<Caller> {
        let outboxes = self.0.outboxes.lock();
        let ((own, caller), _) = outboxes.get(&id.number)?;
        (own == partition).then(|| caller.clone())
    }

    /// Resolves when the node ends its watches.
    pub async fn closing(&self) {
        self.0.closing.cancelled().await;
    }

    /// Opens a watch, which gets changes to large results as patches if `patches` is set.
    pub fn open_in(
        &self,
        (partition, caller): Owner,
        wanted: WatchRequest,
        patches: bool,
    ) -> Result<(WatchId, Stream), Box<Problem>> {
        let inner = &self.0;
        if self.is_closing() {
            return Err(Box::new(stopping()));
        }
        let id = WatchId {
            member: inner.consensus.me().member,
            number: self.draw(),
        };
        let invalidated = Arc::new(Notify::new());
        inner.queries.catch_up();
        {
            let mut registry = inner.queries.registry();
            let mut slot = inner.slots.claim(&partition, &caller);
            let mut names = inner.names.claim(&partition, &caller);
            slot.grow(1, self.used(registry.hub.watches() as u64, true)?)?;
            names.grow(bytes_of(&wanted.asks), registry.hub.bytes())?;
            let memory = self.reserve(&partition, &caller, WATCH_BYTES + bytes_of(&wanted.asks))?;
            let opened = registry.hub.open(id.number, &wanted.asks, wanted.from);
            opened.map_err(|why| Box::new(refused(&why)))?;
            inner.claims.lock().insert(id.number, (slot, names, memory));
            registry.watch(wanted.asks.iter().map(|ask| ask.key.clone()));
            registry.wakes(id.number, invalidated.clone());
        }
        inner.opened.notify_one();
        let (outbox, stream) = outbox::outbox(inner.env.clock.clone());
        inner
            .outboxes
            .lock()
            .insert(id.number, ((partition.clone(), caller), outbox.clone()));
        let check = (wanted.allowed.clone(), invalidated.clone());
        inner.checks.lock().insert(id.number, check);
        let session = Session::new(self.clone(), partition, id, invalidated, outbox, wanted);
        inner.env.tasks.spawn_brief("watch", session.run(patches));
        Ok((id, stream))
    }

    /// Adds and removes queries, and returns their new number.
    ///
    /// # Errors
    /// `watch-gone`, and the hub's rejections.
    pub fn change(
        &self,
        id: WatchId,
        remove: &[Arc<str>],
        add: &[WatchedQuery],
    ) -> Result<usize, Box<Problem>> {
        let mut registry = self.0.queries.registry();
        let mut claims = self.0.claims.lock();
        let (_, names, memory) = claims.get_mut(&id.number).ok_or_else(|| Box::new(gone()))?;
        let (before, added) = (registry.hub.bytes(), bytes_of(add));
        names.grow(added, before)?;
        if !memory.try_grow_to(memory.bytes() + added) {
            names.shrink(added);
            return Err(self
                .0
                .env
                .memory()
                .refuse(memory::Owner::Watches, None, added));
        }
        let size = registry.change(id.number, remove, add);
        let removed = (before + added).saturating_sub(registry.hub.bytes());
        names.shrink(removed);
        memory.set(memory.bytes().saturating_sub(removed));
        size.map_err(|why| Box::new(refused(&why)))
    }

    /// Ends the watches whose callers are no longer authorized.
    pub fn check_callers(&self) {
        let checks = Vec::from_iter(self.0.checks.lock().values().cloned());
        for (_, wake) in checks.iter().filter(|(allowed, _)| allowed().is_err()) {
            wake.notify_one();
        }
    }

    /// Closes all watches. Their clients reconnect to other nodes at staggered times.
    pub fn end(&self) {
        self.0.closing.cancel();
    }

    /// Watch statistics.
    pub fn stats(&self) -> WatchStats {
        let inner = &self.0;
        let registry = inner.queries.registry();
        WatchStats {
            open: registry.hub.watches() as u64,
            queries: registry.hub.queries() as u64,
            steps: inner.steps.load(Ordering::Relaxed),
            bytes: registry.hub.bytes() + self.unread_bytes(),
        }
    }

    /// Closes a watch. Its client can still read the buffered frames.
    fn close(&self, number: Number) {
        self.0.queries.registry().close(number);
        self.0.claims.lock().remove(&number);
        self.0.checks.lock().remove(&number);
    }

    /// Acquires `kib` KiB of frame memory. While there is too little, disconnects the client that
    /// has been stalled longest, so that a slow client delays the others only briefly.
    async fn memory(&self, kib: u32) -> Option<OwnedSemaphorePermit> {
        loop {
            let wait = self.0.memory.clone().acquire_many_owned(kib);
            if let Some(memory) = self.0.env.within(STUCK, wait).await {
                return memory.ok();
            }
            self.cut_longest();
        }
    }

    fn cut_longest(&self) {
        let now = self.now();
        let outboxes = self.0.outboxes.lock();
        let stuck = outboxes
            .values()
            .filter_map(|(_, o)| Some((o.holds_permit_since()?, o)));
        let longest = stuck.min_by_key(|(since, _)| *since);
        if let Some((since, outbox)) = longest
            && now - since >= STUCK
        {
            outbox.cut();
        }
    }

    /// A watch number: a counter and 96 random bits. Watches are woken in this order, which keeps
    /// those of one connection together.
    fn draw(&self) -> u128 {
        let mut number = [0; 16];
        self.0.rng.lock().fill_bytes(&mut number[4..]);
        let count = self.0.numbered.fetch_add(1, Ordering::Relaxed);
        u128::from(count) << 96 | u128::from_be_bytes(number)
    }

    /// Sets the age by which later watches are asked to reconnect.
    pub fn set_max_age(&self, max_age: Duration, gate: &Gate) {
        self.0.rebalancing.get_or_init(|| (max_age, gate.clone()));
    }

    /// Resolves when a watch that opens now should reconnect.
    async fn expiry(self, partition: Partition) {
        while let Some((max_age, gate)) = self.0.rebalancing.get() {
            let lifetime = lifetime::draw(*max_age, &mut self.0.rng.lock());
            self.0.env.sleep(lifetime).await;
            if !gate.is_near_quota(&partition) {
                return;
            }
        }
        std::future::pending().await
    }

    /// A client's reconnection delay at shutdown.
    fn retry_ms(&self) -> u64 {
        let open = self.0.queries.registry().hub.watches() as u64;
        let most = SPREAD_MS * open.div_ceil(100);
        self.0.rng.lock().random_range(0..=most.min(30_000))
    }

    /// The error that replaces a query's result while there is no memory for its read set.
    fn refusal(&self, key: &Key) -> Option<Arc<QueryOutcome>> {
        let bytes = self.0.queries.registry().hub.lacking_bytes(key)?;
        let account = self.0.env.memory();
        let problem = account.refuse(memory::Owner::Watches, key.share().as_ref(), bytes);
        Some(Arc::new(QueryOutcome::new(key, Err(*problem), None)))
    }

    fn now(&self) -> Mono {
        self.0.env.clock.mono()
    }
}

fn bytes_of(asks: &[WatchedQuery]) -> u64 {
    asks.iter().map(|ask| hub::cost(&ask.id, &ask.key)).sum()
}

/// The problem for a rejection by the hub.
fn refused(why: &Refused) -> Problem {
    let shown = |id: &str| id.chars().take(64).collect::<String>();
    let bad = |detail| errors::MALFORMED.problem(detail);
    let busy = |detail| errors::OVERLOADED.problem(detail).retryable();
    match why {
        Refused::Watches(most) => busy(format!(
            "this node has reached its limit of {most} watches; retry shortly or use another node"
        ))
        .setting("FLOWER_LIMIT_WATCHES"),
        Refused::Queries(most) => errors::TOO_LARGE
            .problem(format!(
                "a watch is limited to {most} queries; open another watch for the rest"
            ))
            .setting("FLOWER_LIMIT_WATCH_QUERIES"),
        Refused::Bytes(most) => busy(format!(
            "the names and arguments of this node's watched queries would exceed {} MiB; use \
             another node or watch fewer queries",
            most / MIB
        )),
        Refused::Twice(id) => bad(format!("two queries have the id '{}'", shown(id))),
        Refused::Unknown(id) => bad(format!("no query has the id '{}'", shown(id))),
        Refused::Gone => gone(),
    }
}

/// 410: no node serves this watch.
pub fn gone() -> Problem {
    errors::WATCH_GONE.problem("this watch no longer exists; open a new one with the queries, their etags and the last event id")
}

/// 503: the node is stopping.
pub fn stopping() -> Problem {
    errors::NOT_READY
        .problem("this node is shutting down; use another node")
        .retryable()
}
