//! Raft consensus: log replication, membership changes and snapshot transfers.
//!
//! This is the only module that uses openraft. The wire and disk formats use Flower's own types.

mod clock;
mod contact;
mod damage;
mod failover;
mod leadership;
mod members;
pub mod node;
mod propose;
mod read_index;
mod recovery;
mod report;
mod settings;
mod snapshot;
pub(crate) mod storage;
mod ticks;
mod transport;
mod types;

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicBool},
};

use flower_api::{MemberId, Revision, features::FeatureLevel, report::Disk};
use flower_store::{LogPosition, StateStats, StateView};
use rand::RngCore;
use tokio::sync::watch;

pub(crate) use clock::MAX_SKEW_MS;
pub use contact::Contact;
pub use leadership::Leadership;
pub(crate) use members::copy::Copied;
pub use members::identity::{LocalMember, Note, Persist};
pub use propose::{AppliedSignal, FlushedSignal, Proposal, ProposeError};
pub use read_index::ReadIndexError;
pub use report::ConsensusReport;
pub use settings::{ConsensusSettings, Timing};
pub(crate) use snapshot::restore::Rejoined;
pub use snapshot::restore::{Detached, Founder};
pub use storage::recent;
pub use storage::space::Hold;
pub use storage::state::AppliedAt;
pub use transport::handshake::{FixedSecrets, PeerSecrets};
pub(crate) use transport::relay::{Relay, RelayHandler, Relayed};

use crate::env::{Env, Fatal, Listener, Mono};
use read_index::ReadIndexBatcher;
use snapshot::transfer::Outgoing;
use storage::log::{FlushedLog, LogStore};
use storage::space::Space;
use storage::state::StateStore;
use transport::links::Links;
use transport::server::Server;
use types::Types;

#[doc(hidden)]
pub use self::{LocalMember as Me, ReadIndexError as FenceError};

pub(crate) type Raft = openraft::Raft<Types, StateStore>;

/// This node's handle on its Raft group. Cheap to clone.
#[derive(Clone)]
pub struct Consensus(Arc<Inner>);

struct Inner {
    env: Env,
    me: Arc<LocalMember>,
    settings: ConsensusSettings,
    raft: Raft,
    links: Arc<Links>,
    outgoing: Arc<Outgoing>,
    log: FlushedLog,
    state: StateStore,
    space: Space,
    unarchived: storage::unarchived::Unarchived,
    /// Held while writing `state.redb.incoming`.
    incoming: Arc<tokio::sync::Mutex<()>>,
    read_indexes: ReadIndexBatcher,
    clock: Arc<clock::AgreedClock>,
    leadership: watch::Receiver<Option<Leadership>>,
    recovered: watch::Receiver<bool>,
    counters: Arc<leadership::Counters>,
    /// When consensus started on this node.
    opened: Mono,
    full_repairs: u64,
    /// Serializes appends, so that entries keep the caller's order.
    proposing: tokio::sync::Mutex<()>,
    /// Serializes membership changes.
    changing: tokio::sync::Mutex<()>,
    /// See [`Consensus::hangs`].
    hangs: AtomicBool,
    integrity: Arc<damage::Monitor>,
    listening: std::net::SocketAddr,
}

/// The leader's id and addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderInfo {
    /// Its member id.
    pub member: MemberId,
    /// `host:port` of its peer port.
    pub address: String,
    /// `host:port` of its client API.
    pub client_address: String,
}

impl Consensus {
    /// Starts consensus: opens the peer port, replays the log and, on a voter, joins elections.
    /// Returns before replay completes; see [`Consensus::recovered`].
    ///
    /// # Errors
    /// When the port is taken or the disk fails.
    pub async fn open(
        env: &Env,
        settings: ConsensusSettings,
        me: Arc<LocalMember>,
        log: flower_store::Log,
        state: flower_store::State,
        full_repairs: u64,
    ) -> Result<Self, Fatal> {
        let tasks = env.tasks.for_consensus();
        let env = Env {
            tasks: tasks.clone(),
            ..env.clone()
        };
        let start = async move { Self::start(&env, settings, me, log, state, full_repairs).await };
        tasks.run(Box::pin(start)).await
    }

    async fn start(
        env: &Env,
        settings: ConsensusSettings,
        me: Arc<LocalMember>,
        log: flower_store::Log,
        state: flower_store::State,
        full_repairs: u64,
    ) -> Result<Self, Fatal> {
        let (listener, listening) = listen(env, settings.listen).await?;
        let log = FlushedLog::new(env, me.member, log);
        log.start_journal(me.feature_level() > FeatureLevel::BASE);
        let state = StateStore::new(env, state, log.clone(), settings.recent_bytes)
            .await
            .map_err(|e| Fatal::new(format!("cannot load the state: {e}")))?;
        let links = Links::new(env, me.clone(), settings.secrets.clone());
        let space = Space::watch(env).await;
        let outgoing = Arc::new(Outgoing::new(&space));
        outgoing.set_bandwidth(settings.snapshot_bandwidth_bytes);
        let config = settings.timing.config(&me)?;
        let network = transport::peers::Network {
            links: links.clone(),
            outgoing: outgoing.clone(),
        };
        let store = LogStore::new(log.clone(), state.clone());
        let start = Raft::new(me.member.0, config, network, store, state.clone());
        let seed = env.seeds.child("elections").rng().next_u64();
        let raft = types::seeded(seed, start)
            .await
            .map_err(|e| Fatal::new(format!("consensus cannot start: {e}")))?;
        links.contacts().begin(&raft);
        let clock = clock::AgreedClock::new(env);
        let integrity = Arc::<damage::Monitor>::default();
        let server = Server {
            integrity: integrity.clone(),
            state: state.clone(),
            clock: clock.clone(),
            env: env.clone(),
            raft: raft.clone(),
            links: links.clone(),
            space: space.clone(),
            failover: failover::Failover::new(&raft, &links, settings.timing.election_max),
            receiving: Arc::default(),
            logged_refusals: Arc::default(),
        };
        let incoming = server.receiving.clone();
        server.start(listener, settings.timing);
        let watched = leadership::watch(env, &raft, &state, &me);
        let unarchived =
            storage::upkeep::start(env, &raft, &state, &log, &outgoing, &space, &settings);
        let opened = Self(Arc::new(Inner {
            env: env.clone(),
            read_indexes: ReadIndexBatcher::new(env, &raft, &links),
            clock,
            me,
            settings,
            raft,
            links,
            outgoing,
            log,
            state,
            space,
            unarchived,
            incoming,
            leadership: watched.leadership,
            recovered: watched.recovered,
            counters: watched.counters,
            opened: env.clock.mono(),
            full_repairs,
            proposing: tokio::sync::Mutex::new(()),
            changing: tokio::sync::Mutex::new(()),
            hangs: AtomicBool::new(false),
            integrity,
            listening,
        }));
        opened.spawn_monitors();
        Ok(opened)
    }

    fn spawn_monitors(&self) {
        let tasks = &self.0.env.tasks;
        tasks.spawn("clocks", clock::compare(self.clone()));
        let scrubs = self.0.integrity.scrubs.clone();
        tasks.spawn(
            "scrubs",
            scrubs.run(self.0.env.clone(), self.0.state.clone()),
        );
        tasks.spawn("damage", damage::watch(self.clone()));
        tasks.spawn("volume", storage::hang::watch(self.clone()));
        tasks.spawn(
            "peer addresses",
            transport::addresses::refresh(self.clone()),
        );
    }

    /// This node's leadership, available once all entries before its first one are applied. `None`
    /// while it does not lead.
    pub fn leadership(&self) -> watch::Receiver<Option<Leadership>> {
        self.0.leadership.clone()
    }

    /// The term in which this node was elected, while openraft considers it the leader. Available
    /// earlier than [`Consensus::leadership`].
    pub fn elected(&self) -> Option<u64> {
        use openraft::async_runtime::watch::WatchReceiver;
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        // Use the term of the vote. The metrics may already show a later term, from another node's
        // candidacy.
        let vote = &metrics.vote;
        let own = vote.committed && vote.leader_id.node_id == metrics.id;
        let leads = metrics.state == openraft::ServerState::Leader;
        (leads && own).then_some(vote.leader_id.term)
    }

    /// Returns a read index: a view that has applied it reflects every write acknowledged before
    /// this call. Concurrent callers share the next request.
    ///
    /// # Errors
    /// A human-readable reason if none was obtained before `deadline`.
    pub async fn read_index(&self, deadline: Mono) -> Result<u64, ReadIndexError> {
        let read_index = self.0.read_indexes.read_index(deadline).await?;
        Ok(read_index.index)
    }

    #[doc(hidden)]
    pub async fn fence(&self, deadline: Mono) -> Result<u64, ReadIndexError> {
        self.read_index(deadline).await
    }

    /// Whether this node has led continuously in `term`, so that no other leader can have changed
    /// the state that it validated against. False if no quorum confirms this before `deadline`.
    pub async fn still_leads(&self, term: u64, deadline: Mono) -> bool {
        let read_index = self.0.read_indexes.read_index(deadline).await;
        read_index.is_ok_and(|read_index| read_index.led == Some(term))
    }

    /// Waits until the entry at `index` is applied here; false when `deadline` comes first.
    pub async fn wait_applied(&self, index: u64, deadline: Mono) -> bool {
        let reached = |at: &AppliedAt| at.position.is_some_and(|p| p.index >= index);
        self.wait_state(reached, deadline).await
    }

    /// Waits until `revision` is applied here; false when `deadline` comes first.
    pub async fn wait_revision(&self, revision: Revision, deadline: Mono) -> bool {
        self.wait_state(|at| at.revision >= revision, deadline)
            .await
    }

    async fn wait_state(&self, reached: impl Fn(&AppliedAt) -> bool, deadline: Mono) -> bool {
        let mut applied = self.0.state.applied();
        let wait = applied.wait_for(|at| reached(at));
        matches!(self.0.env.until(deadline, wait).await, Some(Ok(_)))
    }

    /// Subscribes to the applied position.
    pub fn applied(&self) -> watch::Receiver<AppliedAt> {
        self.0.state.applied()
    }

    /// The index of the latest entry that may change the deployment, sent before it is applied.
    pub(crate) fn deployments(&self) -> watch::Receiver<u64> {
        self.0.state.deployments()
    }

    /// The latest read view. Keep it for one call only, or see [`Consensus::hold`].
    pub fn view(&self) -> Arc<StateView> {
        self.0.state.view()
    }

    /// The keys written by recent entries.
    pub fn recent(&self) -> &storage::recent::Recent {
        self.0.state.recent()
    }

    /// Age of the oldest view still in use, in milliseconds.
    pub fn oldest_view_ms(&self) -> u64 {
        self.0.state.oldest_view_ms()
    }

    /// The newest view, whose totals can be read without I/O.
    pub(crate) async fn counted_view(&self) -> Arc<StateView> {
        self.0.state.counted_view().await
    }

    /// Sizes and counters of the state. Computing the sums may read the disk.
    pub fn state_stats(&self) -> StateStats {
        self.committed_stats().with_totals(*self.view().totals())
    }

    /// Like [`Self::state_stats`], but the sums exclude the write buffer and need no reads.
    pub(crate) fn committed_stats(&self) -> StateStats {
        self.0.state.stats()
    }

    /// Resizes the value cache.
    pub async fn resize_value_cache(&self, bytes: u64) {
        self.0.state.resize_value_cache(bytes).await;
    }

    /// Sizes of the log.
    pub fn log_stats(&self) -> flower_store::log::LogStats {
        self.0.log.reader().stats()
    }

    /// Free space of the volume, as of the last second.
    pub fn disk(&self) -> Disk {
        self.0.space.disk()
    }

    /// The volume's used bytes without the log, whose file grows and shrinks with each compaction.
    pub(crate) fn used_beside_log(&self) -> u64 {
        self.0.space.used_beside_log()
    }

    /// The disk space limit for a long-lived view taken now.
    pub fn hold(&self) -> Hold {
        self.0.space.hold()
    }

    /// On a leader, the members whose lack of disk space blocks mutations: the leader itself, or a
    /// majority of the voters. Empty while there is enough space.
    pub fn without_room(&self) -> BTreeSet<MemberId> {
        let me = self.0.me.member;
        let mut low = self.0.links.low_on_space();
        if self.0.space.is_low() {
            low.insert(me);
        }
        // This runs for every mutation, so look up the voters only if a member is low on space.
        if low.is_empty() {
            return low;
        }
        let metrics = self.metrics();
        let voters = metrics.membership_config.voter_ids().map(MemberId);
        storage::space::without_room(me, &voters.collect(), &low)
    }

    /// On a leader, the reason to abort a backfill for lack of disk space, if any. Measures the
    /// volume again, because a backfill can write a lot within a second.
    pub async fn no_room_to_build(&self) -> Option<String> {
        let disk = storage::space::look(&self.0.env).await;
        let disk = disk.unwrap_or_else(|| self.disk());
        let mut full = self.without_room();
        if storage::space::is_short(&disk) {
            full.insert(self.0.me.member);
        }
        let members: Vec<String> = full.iter().map(ToString::to_string).collect();
        (!full.is_empty()).then(|| {
            format!(
                "the volumes of members {} have too little free space for the backfill (the \
                 leader has {} MiB; a backfill stops below {} MiB to leave room for \
                 mutations). Enlarge the volumes, then deploy again",
                members.join(", "),
                disk.free_bytes >> 20,
                storage::space::least_to_build(&disk) >> 20
            )
        })
    }

    /// Whether the log as of startup has been replayed. Until then only `local` reads are served,
    /// and only if no leader is known.
    pub fn recovered(&self) -> watch::Receiver<bool> {
        self.0.recovered.clone()
    }

    /// When consensus started on this node.
    pub fn opened(&self) -> Mono {
        self.0.opened
    }

    /// The current leader, as far as this node knows.
    pub fn leader(&self) -> Option<LeaderInfo> {
        use openraft::async_runtime::watch::WatchReceiver;
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let member = MemberId(id);
        let address = metrics.membership_config.get_node(&id)?.address.clone();
        drop(metrics);
        let client_address = if member == self.0.me.member {
            self.0.me.client_address.clone()
        } else {
            self.0
                .links
                .client_address(member)
                .unwrap_or_else(|| default_client_address(&address))
        };
        Some(LeaderInfo {
            member,
            address,
            client_address,
        })
    }

    /// The client API address of a member of the configuration. Followers do not normally connect
    /// to each other, so this contacts the member if its address is not known yet.
    pub async fn client_address(&self, member: MemberId) -> Option<String> {
        let metrics = self.metrics();
        let address = &metrics.membership_config.get_node(&member.0)?.address;
        if let Some(advertised) = self.0.links.client_address(member) {
            return Some(advertised);
        }
        // The handshake carries the address, so the response does not matter.
        let (purpose, question) = (
            transport::wire::Purpose::ReadIndex,
            transport::wire::PeerRequest::ReadIndex,
        );
        let response = self
            .0
            .links
            .call(member, address, purpose, &question, ADDRESS_TIMEOUT);
        let _ = response.await;
        let advertised = self.0.links.client_address(member);
        Some(advertised.unwrap_or_else(|| default_client_address(address)))
    }

    /// The last contact with a leader that had a quorum or, on a leader, with the quorum itself.
    pub fn contact(&self) -> Option<Contact> {
        self.0.links.contacts().last()
    }

    /// Subscribes to those contacts.
    pub fn contacts(&self) -> watch::Receiver<Option<Contact>> {
        self.0.links.contacts().changes()
    }

    /// A client for relaying requests to other members.
    pub(crate) fn relay(&self) -> Relay {
        Relay::new(&self.0.links)
    }

    /// Serves relayed requests for as long as `handler` lives.
    pub(crate) fn serve_relays(&self, handler: &Arc<RelayHandler>) {
        *self.0.links.relay_handler.lock() = Arc::downgrade(handler);
    }

    /// This node's identity.
    pub fn me(&self) -> &Arc<LocalMember> {
        &self.0.me
    }

    /// Where the peer port listens.
    pub fn listening(&self) -> std::net::SocketAddr {
        self.0.listening
    }

    /// Makes everything applied durable now.
    ///
    /// # Errors
    /// When the disk fails; the node stops then.
    pub async fn checkpoint(&self) -> Result<Option<LogPosition>, Fatal> {
        match self.0.state.checkpoint().await {
            Ok(made) => Ok(made.position()),
            Err(error) => Err(self.fail(error.to_string())),
        }
    }

    /// Stops Raft, then makes all applied entries durable. Transfer leadership first.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn shutdown(&self) -> Result<(), Fatal> {
        self.0.env.tasks.stop();
        if let Err(error) = self.0.raft.shutdown().await {
            warn!(%error, "consensus did not shut down cleanly");
        }
        match self.0.env.tasks.failure() {
            Some(fatal) => Err(fatal),
            None => {
                self.0.log.close_journal().await?;
                self.checkpoint().await.map(drop)
            }
        }
    }

    /// Resolves on a fatal error.
    pub async fn fatal(&self) -> Fatal {
        self.0.env.tasks.fatal().await
    }

    fn fail(&self, why: String) -> Fatal {
        let fatal = Fatal::new(why);
        self.0.env.tasks.fail(fatal.clone());
        self.0.env.tasks.failure().unwrap_or(fatal)
    }

    /// A copy of openraft's metrics, because their guard must not be held.
    fn metrics(&self) -> openraft::RaftMetrics<Types> {
        use openraft::async_runtime::watch::WatchReceiver;
        self.0.raft.metrics().borrow_watched().clone()
    }
}

async fn listen(
    env: &Env,
    at: std::net::SocketAddr,
) -> Result<(Box<dyn Listener>, std::net::SocketAddr), Fatal> {
    let listener = env.net.listen(at).await.map_err(|e| {
        Fatal::new(format!(
            "the peer port {at} cannot be opened: {e} [setting: FLOWER_PEER_PORT]"
        ))
    })?;
    let listening = listener
        .local_addr()
        .map_err(|e| Fatal::new(format!("cannot read the peer port's address: {e}")))?;
    Ok((listener, listening))
}

/// Timeout for asking a member for its client API address.
const ADDRESS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// The fallback client API address of a member: its peer host with the default port.
fn default_client_address(peer_address: &str) -> String {
    let host = peer_address
        .rsplit_once(':')
        .map_or(peer_address, |(host, _)| host);
    format!("{host}:{}", flower_api::ports::CLIENT)
}
