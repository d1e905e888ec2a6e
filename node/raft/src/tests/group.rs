//! Groups of nodes in one process, over loopback sockets and real files.

mod hang;
#[path = "../../../tests/support/ports.rs"]
mod ports;
mod slow;
mod snapshots;
mod tail;

use std::{sync::Arc, time::Duration};

use flower_api::{
    ClusterId, GroupId, MemberId, Revision,
    admin::{AddLearner, Bootstrap, Done, OfMember, Preconditions},
    report::{Lifecycle, Role},
    wire::Problem,
};
use flower_engine::{Entry, EntryKind, PatchBuilder, Space, View};
use flower_runtime::env::{Env, Mono, Net, RealNet};
use flower_store::{DirSettings, RealDisk};
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    consensus::Consensus,
    links::{inquiry, transfer},
    node::{Node, NodeSettings},
    propose::ProposeError,
    recovery::question,
    settings::{ConsensusSettings, Timing},
    types::WireVote,
    wire::{
        PeerResponse, Purpose,
        handshake::{FixedSecrets, Hello, PROTOCOL},
    },
};

/// The timeout for anything that must happen. Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(120);

/// A busy machine must not cause an election. Transfers, and failovers from a stopped leader, do
/// not wait for these timeouts.
const STABLE: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_secs(10),
    election_max: Duration::from_secs(12),
};

/// A node with its own directory, which survives restarts.
struct Running {
    env: Env,
    node: Node,
    dir: Arc<tempfile::TempDir>,
    address: String,
}

fn unused_address() -> String {
    format!("127.0.0.1:{}", ports::reserve_ports())
}

fn settings(listen: std::net::SocketAddr, timing: Timing) -> NodeSettings {
    let secrets = Arc::new(FixedSecrets(vec!["a token of the tests".into()]));
    let mut consensus = ConsensusSettings::new(listen, secrets);
    consensus.timing = timing;
    consensus.snapshot_after_log_bytes = 256 << 10;
    NodeSettings {
        name: "test".into(),
        client_address: String::new(),
        directory: DirSettings {
            log_cache_bytes: 4 << 20,
            log_tail_bytes: 1 << 20,
            page_cache_bytes: 8 << 20,
            value_cache_bytes: 1 << 20,
            group: GroupId(0),
        },
        consensus,
    }
}

impl Running {
    async fn start(dir: Arc<tempfile::TempDir>, address: Option<&str>) -> Self {
        Self::start_over(Arc::new(RealNet), STABLE, dir, address).await
    }

    async fn start_over(
        net: Arc<dyn Net>,
        timing: Timing,
        dir: Arc<tempfile::TempDir>,
        address: Option<&str>,
    ) -> Self {
        let disk = loop {
            // The directory stays locked until the previous run's last thread releases it.
            match RealDisk::open(dir.path()) {
                Ok(disk) => break disk,
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{error}"),
            }
        };
        let env = Env {
            net,
            ..Env::real(Arc::new(disk)).unwrap()
        };
        let address = address.map_or_else(unused_address, str::to_owned);
        let listen = address.parse().unwrap();
        let node = Node::open(&env, settings(listen, timing)).await.unwrap();
        Self {
            env,
            node,
            dir,
            address,
        }
    }

    async fn fresh() -> Self {
        Self::start(Arc::new(tempfile::tempdir().unwrap()), None).await
    }

    fn consensus(&self) -> &Consensus {
        self.node.consensus().unwrap()
    }

    fn member(&self) -> MemberId {
        self.consensus().me().member
    }

    fn leads(&self) -> bool {
        self.consensus().leadership().borrow().is_some()
    }

    fn soon(&self) -> Mono {
        self.env.clock.mono() + PATIENCE
    }

    /// Stops without transferring leadership, like a killed process. Keeps the files.
    async fn stop(self) -> (Arc<tempfile::TempDir>, String) {
        self.env.tasks.stop();
        let _ = self.consensus().local().raft.shutdown().await;
        self.env.tasks.ended().await;
        (self.dir.clone(), self.address.clone())
    }

    async fn restart(self) -> Self {
        let (dir, address) = self.stop().await;
        Self::start(dir, Some(&address)).await
    }

    async fn bootstrap(&self) {
        let call = Bootstrap {
            fence: preconditions(None),
            cluster: ClusterId("tests".into()),
            group: GroupId(0),
            member: self.member(),
            address: self.address.clone(),
            size: 1,
        };
        self.consensus()
            .members()
            .bootstrap(&call, Default::default())
            .await
            .unwrap();
        until("it leads", || self.leads()).await;
    }

    /// Writes `key`; panics unless it is applied.
    async fn write(&self, n: u64) {
        self.try_write(n, 16).await.unwrap();
    }

    async fn try_write(&self, n: u64, bytes: usize) -> Result<u64, ProposeError> {
        let lead = *self.consensus().leadership().borrow();
        let lead = lead.ok_or(ProposeError::NotDone { leader: None })?;
        let proposal = self
            .consensus()
            .propose(&lead, entry(n, bytes), self.soon())
            .await?;
        proposal.applied.wait().await.map(|at| at.index)
    }

    fn reads(&self, n: u64) -> bool {
        let view = self.consensus().view();
        view.get(Space::Data, &n.to_be_bytes()).unwrap().is_some()
    }

    fn state(&self) -> (u64, String) {
        let report = self.consensus().report();
        (report.positions.applied, report.state_checksum)
    }
}

fn preconditions(configuration: Option<flower_api::report::ConfigVersion>) -> Preconditions {
    Preconditions {
        configuration,
        ..Preconditions::default()
    }
}

fn entry(n: u64, bytes: usize) -> Entry {
    let mut patch = PatchBuilder::new();
    patch.put(Space::Data, n.to_be_bytes().to_vec(), vec![7; bytes]);
    Entry {
        kind: EntryKind::Mutations,
        revision: Revision(n),
        stamp_ms: n,
        patches: vec![Arc::new(patch.seal())],
    }
}

async fn until(what: &str, met: impl Fn() -> bool) {
    let wait = async {
        while !met() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait)
        .await
        .unwrap_or_else(|_| panic!("never: {what}"));
}

/// The leader that the nodes agree on.
async fn leader(nodes: &[Running]) -> &Running {
    let leads = |n: &&Running| n.leads();
    until("one leads", || nodes.iter().filter(leads).count() == 1).await;
    nodes.iter().find(leads).unwrap()
}

/// Waits until `member` leads. The previous leader may not know yet, and still report itself as
/// leader.
async fn successor(nodes: &[Running], member: MemberId) -> &Running {
    let node = nodes.iter().find(|node| node.member() == member).unwrap();
    until("the successor leads", || node.leads()).await;
    node
}

/// Retries a membership change, because the previous one may not be committed yet.
async fn changed(ask: impl AsyncFn() -> Result<Done, Problem>) {
    loop {
        match ask().await {
            Ok(_) => return,
            Err(problem) if problem.retryable => {}
            Err(problem) => panic!("{problem}"),
        }
    }
}

/// Adds `new` to the group that `lead` leads.
async fn add(lead: &Running, new: &Running) {
    changed(async || {
        let call = AddLearner {
            fence: preconditions(lead.consensus().report().configuration.map(|c| c.version)),
            member: new.member(),
            address: new.address.clone(),
        };
        lead.consensus().add_learner(&call).await
    })
    .await;
    // The leader's view of its configuration can lag behind the response.
    until("the learner is listed", || lists(lead, new.member())).await;
}

/// Whether a node's configuration has this member.
fn lists(node: &Running, member: MemberId) -> bool {
    let configuration = node.consensus().report().configuration;
    configuration.is_some_and(|known| known.members.contains_key(&member))
}

async fn promote(lead: &Running, new: &Running) {
    let of = of(lead, new);
    changed(async || lead.consensus().promote(&of).await).await;
    until("the member is a voter", || {
        let configuration = lead.consensus().report().configuration;
        configuration.is_some_and(|known| !known.is_joint() && known.is_voter(new.member()))
    })
    .await;
}

fn of(lead: &Running, other: &Running) -> OfMember {
    OfMember {
        fence: preconditions(lead.consensus().report().configuration.map(|c| c.version)),
        member: other.member(),
    }
}

async fn three() -> Vec<Running> {
    let nodes = vec![
        Running::fresh().await,
        Running::fresh().await,
        Running::fresh().await,
    ];
    nodes[0].bootstrap().await;
    for new in &nodes[1..] {
        add(&nodes[0], new).await;
        promote(&nodes[0], new).await;
    }
    nodes
}

async fn same_state(nodes: &[Running]) {
    until("all have the same state", || {
        nodes.windows(2).all(|w| w[0].state() == w[1].state())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_bootstraps_proposes_and_restarts() {
    let node = Running::fresh().await;
    assert_eq!(node.consensus().lifecycle(), Lifecycle::Uninitialized);
    node.bootstrap().await;
    for n in 1..=20 {
        node.write(n).await;
    }
    let index = node.consensus().read_index(node.soon()).await.unwrap();
    assert!(node.consensus().wait_applied(index, node.soon()).await);
    assert!(
        node.consensus()
            .wait_revision(Revision(20), node.soon())
            .await
    );
    let report = node.consensus().report();
    assert_eq!(
        (report.role, report.lifecycle),
        (Role::Leader, Lifecycle::Member)
    );
    assert!(report.quorum_lease && report.recovered);
    let (term, member) = (report.term, node.member());
    let node = node.restart().await;
    assert_eq!(node.member(), member);
    until("it leads again", || node.leads()).await;
    let report = node.consensus().report();
    assert!(
        report.term > term,
        "a restarted leader must not resume its term"
    );
    assert_eq!(report.full_repairs, 0);
    assert!((1..=20).all(|n| node.reads(n)));
    let again = Bootstrap {
        fence: preconditions(None),
        cluster: ClusterId("other".into()),
        group: GroupId(0),
        member,
        address: node.address.clone(),
        size: 1,
    };
    let refused = node
        .consensus()
        .members()
        .bootstrap(&again, Default::default())
        .await
        .unwrap_err();
    assert_eq!(refused.code, flower_api::admin::code::ALREADY_INITIALIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_replicate_fail_over_and_readmit_the_old_leader() {
    let mut nodes = three().await;
    for n in 1..=50 {
        nodes[0].write(n).await;
    }
    same_state(&nodes).await;
    let old = nodes.remove(0);
    let old_term = old.consensus().report().term;
    let (dir, address) = old.stop().await;
    let lead = leader(&nodes).await;
    assert!(lead.consensus().report().term > old_term);
    for n in 51..=100 {
        lead.write(n).await;
    }
    nodes.push(Running::start(dir, Some(&address)).await);
    same_state(&nodes).await;
    assert!((1..=100).all(|n| nodes[2].reads(n)));
    for node in &nodes {
        let index = node.consensus().read_index(node.soon()).await.unwrap();
        assert!(node.consensus().wait_applied(index, node.soon()).await);
        assert!(node.reads(100));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refuses_a_wiped_directory_in_place_of_an_existing_member() {
    let mut nodes = three().await;
    for n in 1..=10 {
        nodes[0].write(n).await;
    }
    let lost = nodes.pop().unwrap();
    let old = lost.member();
    let (_, address) = lost.stop().await;
    let wiped = Running::start(Arc::new(tempfile::tempdir().unwrap()), Some(&address)).await;
    assert_ne!(wiped.member(), old);
    // The leader keeps addressing the old member there, and is refused each time.
    let lead = leader(&nodes).await;
    for n in 11..=20 {
        lead.write(n).await;
    }
    assert_eq!(wiped.consensus().lifecycle(), Lifecycle::Uninitialized);
    let report = wiped.consensus().report();
    assert_eq!((report.positions.last_log, report.term), (0, 0));
    // Replace the old member with the new one.
    add(lead, &wiped).await;
    promote(lead, &wiped).await;
    let remove = OfMember {
        fence: preconditions(None),
        member: old,
    };
    changed(async || lead.consensus().remove(&remove).await).await;
    until("the old member is gone", || !lists(lead, old)).await;
    let members = lead.consensus().report().configuration.unwrap().members;
    assert!(members.len() == 3 && !members.contains_key(&old));
    nodes.push(wiped);
    same_state(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_behind_the_purged_log_receives_exactly_one_snapshot() {
    let first = Running::fresh().await;
    first.bootstrap().await;
    for n in 1..=200 {
        first.try_write(n, 4 << 10).await.unwrap();
    }
    until("the log is purged", || {
        first.consensus().report().positions.purged > 0
    })
    .await;
    let term = first.consensus().report().term;
    let new = Running::fresh().await;
    add(&first, &new).await;
    for n in 201..=260 {
        first.try_write(n, 4 << 10).await.unwrap();
    }
    promote(&first, &new).await;
    let nodes = [first, new];
    same_state(&nodes).await;
    let (sent, received) = (nodes[0].consensus().report(), nodes[1].consensus().report());
    assert_eq!((sent.images_sent, received.images_received), (1, 1));
    assert_eq!(
        sent.term, term,
        "a snapshot transfer must not depose the leader"
    );
    assert!((1..=260).all(|n| nodes[1].reads(n)));
    // The snapshot is durable: the member restarts from it and its log.
    let [first, new] = nodes;
    let new = new.restart().await;
    let nodes = [first, new];
    same_state(&nodes).await;
    assert_eq!(nodes[1].consensus().report().images_received, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leadership_transfer_rejects_batches_of_the_old_term() {
    let nodes = three().await;
    let before = *nodes[0].consensus().leadership().borrow();
    nodes[0].write(1).await;
    let call = of(&nodes[0], &nodes[2]);
    nodes[0].consensus().transfer(&call).await.unwrap();
    let lead = successor(&nodes, call.member).await;
    let stale = nodes[0]
        .consensus()
        .propose(&before.unwrap(), entry(2, 1), nodes[0].soon())
        .await;
    assert!(matches!(stale, Err(ProposeError::NotDone { .. })));
    lead.write(3).await;
    same_state(&nodes).await;
    assert!(!nodes[0].reads(2) && nodes[0].reads(3));
    let taken = lead.consensus().hand_over().await.unwrap().unwrap();
    assert_ne!(taken, lead.member());
    successor(&nodes, taken).await.write(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_grows_to_five_and_shrinks_to_three_under_writes() {
    let mut nodes = three().await;
    let mut n = 0;
    for _ in 0..2 {
        let new = Running::fresh().await;
        add(&nodes[0], &new).await;
        n += 1;
        nodes[0].write(n).await;
        promote(&nodes[0], &new).await;
        nodes.push(new);
    }
    let voters = |node: &Running| node.consensus().report().configuration.unwrap().voters;
    assert_eq!(voters(&nodes[0])[0].len(), 5);
    same_state(&nodes).await;
    let stale = of(&nodes[0], &nodes[4]);
    for _ in 0..2 {
        let gone = nodes.pop().unwrap();
        let call = of(&nodes[0], &gone);
        changed(async || nodes[0].consensus().remove(&call).await).await;
        until("the member is gone", || !lists(&nodes[0], gone.member())).await;
        // Removing it again is a no-op, but a call planned against the old configuration fails.
        let again = of(&nodes[0], &gone);
        changed(async || nodes[0].consensus().remove(&again).await).await;
        n += 1;
        nodes[0].write(n).await;
        gone.stop().await;
    }
    let refused = nodes[0].consensus().remove(&stale).await.unwrap_err();
    assert_eq!(refused.code, flower_api::admin::code::STALE_CONFIGURATION);
    assert_eq!(voters(&nodes[0]).len(), 1);
    assert_eq!(voters(&nodes[0])[0].len(), 3);
    same_state(&nodes).await;
    // The leader cannot be removed.
    let itself = of(&nodes[0], &nodes[0]);
    let refused = nodes[0].consensus().remove(&itself).await.unwrap_err();
    assert_eq!(refused.code, flower_api::admin::code::UNSAFE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_recipient_may_drop_acknowledged_entries() {
    let (lead, other) = (Running::fresh().await, Running::fresh().await);
    lead.bootstrap().await;
    lead.write(1).await;
    let inner = lead.consensus().local();
    let vote = WireVote {
        term: lead.consensus().report().term,
        candidate: lead.member().0,
        committed: true,
    };
    let had = inner.log.reader().bounds().last.unwrap();
    inner.links.learn_acknowledged(other.member(), vote, had);
    assert_eq!(inner.links.acknowledged(other.member(), vote), Some(had));
    let view = lead.consensus().view();
    let (to, address) = (other.member(), &*other.address);
    let sent = transfer::send(&inner.links, &inner.outgoing, to, address, vote, view).await;
    assert!(sent.is_ok(), "{sent:?}");
    // A conflict no longer implies that the member lost data.
    assert_eq!(inner.links.acknowledged(to, vote), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_counts_only_unreachable_or_replaced_members_as_gone() {
    let node = Running::fresh().await;
    node.bootstrap().await;
    let hangs = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hangs = hangs
        .local_addr()
        .map(|at| (hangs, at.to_string()))
        .unwrap();
    let closed = unused_address();
    let (me, token) = (node.member(), "a token of the tests");
    for (what, address, addressed, protocol, token, expected) in [
        ("it answers", &node.address, me, PROTOCOL, token, "answers"),
        (
            "another version",
            &node.address,
            me,
            PROTOCOL + 1,
            token,
            "silent",
        ),
        (
            "another token",
            &node.address,
            me,
            PROTOCOL,
            "other",
            "silent",
        ),
        ("it hangs", &hangs.1, me, PROTOCOL, token, "silent"),
        (
            "other data",
            &node.address,
            MemberId(7),
            PROTOCOL,
            token,
            "gone",
        ),
        ("nobody", &closed, me, PROTOCOL, token, "gone"),
    ] {
        let hello = Hello {
            protocol,
            sender: MemberId(9),
            cluster: ClusterId("tests".into()),
            group: GroupId(0),
            addressed,
            purpose: Purpose::Control,
            client_address: String::new(),
            recovery: None,
        };
        let rng = StdRng::seed_from_u64(1);
        let question = question(0, 9, None);
        let response =
            inquiry::ask(&node.env, address, hello, &[token.into()], rng, &question).await;
        let found = match &response {
            Ok(PeerResponse::Vote { .. }) => "answers",
            Ok(PeerResponse::Failed(_)) => "silent",
            Ok(_) => "something else",
            Err(_) => "gone",
        };
        assert_eq!(found, expected, "{what}: {response:?}");
    }
}
