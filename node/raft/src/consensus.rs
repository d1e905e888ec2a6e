//! A node's handle on its Raft group, which starts the components and serves reads of the state.

mod facade;

use std::sync::Arc;

use flower_api::{MemberId, Revision};
use flower_runtime::env::{Env, Fatal, Listener, Mono};
use flower_store::{LogPosition, StateStats, StateView};
use rand::Rng;
use tokio::sync::watch;

use crate::{
    addresses,
    clock::{self, ClockMonitor},
    damage::DamageMonitor,
    elections, failover,
    health::HealthMonitor,
    heartbeats,
    identity::LocalMember,
    lag::CatchUps,
    leadership::{self, Leadership},
    links::{
        Links,
        contact::Contact,
        network,
        relay::{Relay, RelayHandler},
        transfer::Outgoing,
    },
    local::{LocalRaft, default_client_address},
    members::membership::Members,
    pace::Pacer,
    propose::Proposer,
    read_index::{ReadIndexBatcher, ReadIndexError},
    recovery::QuorumRecovery,
    report::Reporter,
    server::Server,
    settings::{ConsensusSettings, Timing},
    snapshot::Snapshots,
    storage::{
        log::{FlushedLog, LogStore},
        recent,
        space::Space,
        state::{AppliedAt, Raft, StateStore},
    },
    types::{self, LeaderInfo},
    upkeep::{self, retained::RetainedLog, unarchived::LogRetention, volume::LocalVolume},
    voters, wire,
};

/// This node's handle on its Raft group. Cheap to clone.
///
/// It starts and stops the node's Raft instance and serves reads of its state. Every other job
/// belongs to a component with its own state.
#[derive(Clone)]
pub struct Consensus(Arc<Inner>);

struct Inner {
    local: Arc<LocalRaft>,
    proposer: Proposer,
    pacer: Arc<Pacer>,
    read_indexes: ReadIndexBatcher,
    members: Arc<Members>,
    recovery: QuorumRecovery,
    snapshots: Snapshots,
    retention: LogRetention,
    volume: LocalVolume,
    clocks: Arc<ClockMonitor>,
    damage: Arc<DamageMonitor>,
    health: Arc<HealthMonitor>,
    reporter: Arc<Reporter>,
    leadership: watch::Receiver<Option<Leadership>>,
    listening: std::net::SocketAddr,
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
        mut state: flower_store::State,
        full_repairs: u64,
    ) -> Result<Self, Fatal> {
        let (listener, listening) = listen(env, settings.listen).await?;
        let log = FlushedLog::new(env, me.member, log);
        log.start_journal();
        state.stagger_commits(me.member.0);
        let state = StateStore::new(env, state, log.clone(), settings.recent_bytes)
            .await
            .map_err(|e| Fatal::new(format!("cannot load the state: {e}")))?;
        let links = Links::new(env, me.clone(), settings.secrets.clone());
        let space = Space::watch(env).await;
        let outgoing = Arc::new(Outgoing::new(&space));
        outgoing.set_bandwidth(settings.snapshot_bandwidth_bytes);
        let config = settings.timing.config(&me)?;
        let network = network::Network {
            shared_record: Arc::default(),
            links: links.clone(),
            log: log.clone(),
            outgoing: outgoing.clone(),
        };
        let store = LogStore::new(log.clone(), state.clone());
        let start = Raft::new(me.member.0, config, network, store, state.clone());
        let seed = env.seeds.child("elections").rng().next_u64();
        let raft = types::seeded(seed, start)
            .await
            .map_err(|e| Fatal::new(format!("consensus cannot start: {e}")))?;
        links.contacts().begin(&raft);
        let server = Server {
            integrity: Arc::default(),
            log: log.clone(),
            state: state.clone(),
            clock: clock::AgreedClock::new(env),
            env: env.clone(),
            raft: raft.clone(),
            links: links.clone(),
            space,
            outgoing: outgoing.clone(),
            failover: failover::Failover::new(&raft, &links, settings.timing.election_max),
            receiving: Arc::default(),
            snapshot_refusals: Arc::default(),
            logged_refusals: Arc::default(),
            large_entries: Arc::default(),
        };
        env.tasks.spawn("peer port", server.clone().run(listener));
        let local = Arc::new(LocalRaft {
            env: env.clone(),
            me,
            raft,
            links,
            outgoing,
            log,
            state,
            group_changes: watch::Sender::new(()),
            opened: env.clock.mono(),
        });
        let opened = Self::assemble(local, &server, &settings, full_repairs, listening);
        opened.spawn_monitors(&server, settings.timing);
        Ok(opened)
    }

    /// Creates the components. Some share state with the peer port's `server`.
    fn assemble(
        local: Arc<LocalRaft>,
        server: &Server,
        settings: &ConsensusSettings,
        full_repairs: u64,
        listening: std::net::SocketAddr,
    ) -> Self {
        let LocalRaft { env, raft, .. } = &*local;
        let space = &server.space;
        let watched = leadership::watch(&local);
        let usual_log_bytes = settings.snapshot_after_log_bytes;
        let voters = voters::VoterPositions::new(&local);
        let retained = RetainedLog::new(&local, &voters, space, usual_log_bytes);
        let unarchived = upkeep::start(&local, &retained, space, settings);
        let members = Members::new(&local);
        let reporter = Arc::new(Reporter {
            local: local.clone(),
            election_max: settings.timing.election_max,
            full_repairs,
            counters: watched.counters,
            recovered: watched.recovered,
        });
        let damage = DamageMonitor::new(&local, &members, server.integrity.clone());
        Self(Arc::new(Inner {
            proposer: Proposer::new(&local),
            pacer: Pacer::new(&local),
            read_indexes: ReadIndexBatcher::new(env, raft, &local.links),
            recovery: QuorumRecovery {
                local: local.clone(),
                members: members.clone(),
                reporter: reporter.clone(),
            },
            snapshots: Snapshots {
                local: local.clone(),
                members: members.clone(),
                space: space.clone(),
                unarchived: unarchived.clone(),
                catch_ups: CatchUps::new(&local, &voters, &retained, &server.snapshot_refusals),
                usual_log_bytes,
                incoming: server.receiving.clone(),
            },
            retention: LogRetention {
                local: local.clone(),
                unarchived,
                usual_bytes: usual_log_bytes,
            },
            volume: LocalVolume {
                local: local.clone(),
                space: space.clone(),
                retained,
                usual_log_bytes,
            },
            clocks: ClockMonitor::new(&local, &members, server.clock.clone()),
            health: HealthMonitor::new(
                &members,
                &reporter,
                &damage,
                &server.clock,
                settings.timing,
            ),
            damage,
            local,
            members,
            reporter,
            leadership: watched.leadership,
            listening,
        }))
    }

    fn spawn_monitors(&self, server: &Server, timing: Timing) {
        let local = &self.0.local;
        let tasks = &local.env.tasks;
        tasks.spawn("heartbeats", heartbeats::run(local.clone(), timing));
        tasks.spawn("elections", elections::run(local.clone(), timing));
        tasks.spawn("clocks", self.0.clocks.clone().run());
        let scrubs = server.integrity.scrubs.clone();
        tasks.spawn("scrubs", scrubs.run(local.env.clone(), local.state.clone()));
        tasks.spawn("catch-ups", self.0.snapshots.catch_ups.clone().run());
        let pacer = self.0.pacer.clone();
        tasks.spawn("pace", pacer.run(self.0.members.clone(), self.leadership()));
        tasks.spawn("damage", self.0.damage.clone().run());
        tasks.spawn("health", self.0.health.clone().run());
        tasks.spawn("peer addresses", addresses::refresh(local.clone()));
    }

    /// Slows writes while the followers are behind.
    pub fn pacer(&self) -> &Pacer {
        &self.0.pacer
    }

    /// Sends and receives snapshots.
    pub fn snapshots(&self) -> &Snapshots {
        &self.0.snapshots
    }

    /// Keeps the log until it is archived.
    pub fn retention(&self) -> &LogRetention {
        &self.0.retention
    }

    /// Keeps the log for absent voters.
    pub fn retained_log(&self) -> &RetainedLog {
        &self.0.volume.retained
    }

    /// The followers that are catching up.
    pub fn catch_ups(&self) -> &CatchUps {
        &self.0.snapshots.catch_ups
    }

    /// The group's members and its feature level.
    pub fn members(&self) -> &Members {
        &self.0.members
    }

    /// The space on this node's disk.
    pub fn volume(&self) -> &LocalVolume {
        &self.0.volume
    }

    /// Compares the members' wall clocks.
    pub fn clocks(&self) -> &ClockMonitor {
        &self.0.clocks
    }

    /// Reacts to a damaged state file.
    pub fn damage(&self) -> &DamageMonitor {
        &self.0.damage
    }

    /// Reacts to this member's faults.
    pub fn health(&self) -> &HealthMonitor {
        &self.0.health
    }

    /// Builds Raft's part of the node's report.
    pub fn reporter(&self) -> &Reporter {
        &self.0.reporter
    }

    /// This node's leadership, available once all entries before its first one are applied. `None`
    /// while it does not lead.
    pub fn leadership(&self) -> watch::Receiver<Option<Leadership>> {
        self.0.leadership.clone()
    }

    /// The term in which this node was elected, while openraft considers it the leader. Available
    /// earlier than [`Consensus::leadership`].
    pub fn elected(&self) -> Option<u64> {
        self.0.local.elected()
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
        let mut applied = self.0.local.state.applied();
        let wait = applied.wait_for(|at| reached(at));
        matches!(self.0.local.env.until(deadline, wait).await, Some(Ok(_)))
    }

    /// Subscribes to the applied position.
    pub fn applied(&self) -> watch::Receiver<AppliedAt> {
        self.0.local.state.applied()
    }

    /// The index of the latest entry that may change the deployment, sent before it is applied.
    pub fn deployments(&self) -> watch::Receiver<u64> {
        self.0.local.state.deployments()
    }

    /// The latest read view. Keep it for one call only, or see [`Consensus::hold`].
    pub fn view(&self) -> Arc<StateView> {
        self.0.local.state.view()
    }

    /// The keys written by recent entries.
    pub fn recent(&self) -> &recent::Recent {
        self.0.local.state.recent()
    }

    /// Age of the oldest view still in use, in milliseconds.
    pub fn oldest_view_ms(&self) -> u64 {
        self.0.local.state.oldest_view_ms()
    }

    /// The newest view, with its totals computed on the state thread because that may read the
    /// disk. If that thread is busy, the view has no [`StateView::known_totals`].
    pub async fn counted_view(&self) -> Arc<StateView> {
        self.0.local.state.counted_view().await
    }

    /// Sizes and counters of the state. Computing the sums may read the disk.
    pub fn state_stats(&self) -> StateStats {
        self.committed_stats().with_totals(*self.view().totals())
    }

    /// Like [`Self::state_stats`], but the sums exclude the write buffer and need no reads.
    pub fn committed_stats(&self) -> StateStats {
        self.0.local.state.stats()
    }

    /// Resizes the value cache.
    pub async fn resize_value_cache(&self, bytes: u64) {
        self.0.local.state.resize_value_cache(bytes).await;
    }

    /// Sizes of the log.
    pub fn log_stats(&self) -> flower_store::log::LogStats {
        self.0.local.log.reader().stats()
    }

    /// Whether the log as of startup has been replayed. Until then only `local` reads are served,
    /// and only if no leader is known.
    pub fn recovered(&self) -> watch::Receiver<bool> {
        self.0.reporter.recovered.clone()
    }

    /// When consensus started on this node.
    pub fn opened(&self) -> Mono {
        self.0.local.opened
    }

    /// The current leader, as far as this node knows.
    pub fn leader(&self) -> Option<LeaderInfo> {
        self.0.local.leader()
    }

    /// The client API address of a member of the configuration. Followers do not normally connect
    /// to each other, so this contacts the member if its address is not known yet.
    pub async fn client_address(&self, member: MemberId) -> Option<String> {
        let metrics = self.0.local.metrics();
        let address = &metrics.membership_config.get_node(&member.0)?.address;
        if let Some(advertised) = self.0.local.links.client_address(member) {
            return Some(advertised);
        }
        // The handshake carries the address, so the response does not matter.
        let (purpose, question) = (wire::Purpose::ReadIndex, wire::PeerRequest::ReadIndex);
        let response =
            self.0
                .local
                .links
                .call(member, address, purpose, &question, ADDRESS_TIMEOUT);
        let _ = response.await;
        let advertised = self.0.local.links.client_address(member);
        Some(advertised.unwrap_or_else(|| default_client_address(address)))
    }

    /// The last contact with a leader that had a quorum or, on a leader, with the quorum itself.
    pub fn contact(&self) -> Option<Contact> {
        self.0.local.links.contacts().last()
    }

    /// Subscribes to those contacts.
    pub fn contacts(&self) -> watch::Receiver<Option<Contact>> {
        self.0.local.links.contacts().changes()
    }

    /// A client for relaying requests to other members.
    pub fn relay(&self) -> Relay {
        Relay::new(&self.0.local.links)
    }

    /// Serves relayed requests for as long as `handler` lives.
    pub fn serve_relays(&self, handler: &Arc<RelayHandler>) {
        *self.0.local.links.relay_handler.lock() = Arc::downgrade(handler);
    }

    pub(crate) fn local(&self) -> &Arc<LocalRaft> {
        &self.0.local
    }

    /// This node's identity.
    pub fn me(&self) -> &Arc<LocalMember> {
        &self.0.local.me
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
        self.0.local.checkpoint().await
    }

    /// Stops Raft, then makes all applied entries durable. Transfer leadership first.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn shutdown(&self) -> Result<(), Fatal> {
        self.0.local.env.tasks.stop();
        if let Err(error) = self.0.local.raft.shutdown().await {
            warn!(%error, "consensus did not shut down cleanly");
        }
        match self.0.local.env.tasks.failure() {
            Some(fatal) => Err(fatal),
            None => {
                self.0.local.log.close_journal().await?;
                self.checkpoint().await.map(drop)
            }
        }
    }

    /// Resolves on a fatal error.
    pub async fn fatal(&self) -> Fatal {
        self.0.local.env.tasks.fatal().await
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
