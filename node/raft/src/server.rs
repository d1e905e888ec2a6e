//! The peer port. Accepts connections from members of the same cluster that address this member,
//! and passes their requests to openraft. A malformed, oversized or slow request closes only its
//! own connection.

pub(crate) mod large;
pub(crate) mod receive;

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use flower_api::{limits, tls::Mode};
use flower_runtime::env::{Env, Fatal, Listener, Mono, tls::Accepted};
use flower_store::{
    LogRecord,
    sabotage::{Bug, Fix, has_bug, is_reverted},
};
use openraft::{
    ReadPolicy,
    async_runtime::watch::WatchReceiver,
    errors::RaftError,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError,
        TransferLeaderRequest, VoteRequest,
    },
};
use parking_lot::Mutex;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::Semaphore,
};

use super::{
    links::{CONNECT_LIMIT, Links, Stream, transit},
    wire::{
        Append, AppendOutcome, COMPLAINT, PeerRequest, PeerResponse, Purpose, TransferRefusal,
        read_frame, write_frame,
    },
};
use crate::{
    clock::AgreedClock,
    damage,
    failover::Failover,
    identity::PeerDecision,
    lag::refusals::Refusals,
    links::transfer::Outgoing,
    server::receive::Receiver,
    storage::{
        log::FlushedLog,
        space::{self, Space},
        state::{Raft, StateStore},
    },
    types::{WireVote, decode, encode, entry, log_id, position},
    upkeep::retained,
    wire::handshake::{self, HandshakeError, Hello, PROBE, Refusal, Welcome, level_of},
};
use large::LargeEntries;

/// Maximum concurrent connections. Others wait in the listen backlog.
const CONNECTIONS: usize = 256;
/// Idle timeout for a connection. A large request gets extra time to arrive.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// Minimum interval between log messages about the same refusal of the same peer.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of distinct refusals logged per interval.
const MAX_LOGGED_REFUSALS: usize = 64;
/// How long an append waits for earlier entries to be applied; less than its sender waits.
const APPLY_WAIT: Duration = Duration::from_secs(2);
/// Backoff after a failed accept, most likely for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The server side of the peer protocol.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) env: Env,
    pub(crate) clock: Arc<AgreedClock>,
    pub(crate) integrity: Arc<damage::IntegrityState>,
    pub(crate) log: FlushedLog,
    pub(crate) state: StateStore,
    pub(crate) raft: Raft,
    pub(crate) links: Arc<Links>,
    pub(crate) space: Space,
    pub(crate) outgoing: Arc<Outgoing>,
    pub(crate) failover: Arc<Failover>,
    pub(crate) receiving: Arc<tokio::sync::Mutex<()>>,
    pub(crate) snapshot_refusals: Arc<Mutex<Refusals>>,
    pub(crate) logged_refusals: Arc<LoggedRefusals>,
    pub(crate) large_entries: Arc<LargeEntries>,
}

/// When each recent refusal was logged, by peer address and reason.
pub(crate) type LoggedRefusals = Mutex<BTreeMap<(IpAddr, String), Mono>>;

impl Server {
    /// Accepts until the node stops.
    pub(crate) async fn run(self, mut listener: Box<dyn Listener>) -> Result<(), Fatal> {
        let slots = Arc::new(Semaphore::new(CONNECTIONS));
        loop {
            let Ok(place) = slots.clone().acquire_owned().await else {
                return Ok(());
            };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.env.tasks.stopping() => return Ok(()),
            };
            match accepted {
                Ok((stream, from)) => {
                    let server = self.clone();
                    self.env.tasks.spawn_brief("peer connection", async move {
                        tokio::select! {
                            () = server.accept(stream, from) => {}
                            () = server.env.tasks.stopping() => {}
                        }
                        drop(place);
                    });
                }
                Err(error) => {
                    warn!(%error, "cannot accept a peer connection");
                    self.env.sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Applies the TLS mode. A plaintext connection ends when TLS becomes required.
    async fn accept(&self, stream: Stream, from: SocketAddr) {
        let Some(tls) = self.env.net.tls() else {
            return self.serve(stream, from).await;
        };
        match tls.accept(stream, true).await {
            Ok(Accepted::Encrypted(stream)) => self.serve(stream, from).await,
            Ok(Accepted::Plaintext(_)) if tls.mode() >= Mode::Require => {
                self.log_refusal(
                    from,
                    "it connected in plaintext, but this node requires TLS",
                );
            }
            Ok(Accepted::Plaintext(stream)) => tokio::select! {
                () = self.serve(stream, from) => {}
                () = tls.reaches(Mode::Require) => {}
            },
            Err(error) => self.log_refusal(from, &error.to_string()),
        }
    }

    async fn serve(&self, mut stream: Stream, from: SocketAddr) {
        let tokens = self.links.secrets().tokens();
        let handshake = handshake::accept(
            &mut stream,
            &tokens,
            |nonce| self.links.fill(nonce),
            |hello| self.admission(hello),
        );
        let hello = match self.env.within(CONNECT_LIMIT, handshake).await {
            Some(Ok(hello)) => hello,
            Some(Err(HandshakeError::Refused(Refusal::Protocol { dialler: PROBE, .. }))) => return,
            Some(Err(error)) => {
                self.log_refusal(from, &error.to_string());
                return;
            }
            None => {
                self.log_refusal(from, "the handshake timed out");
                return;
            }
        };
        let (read, write) = tokio::io::split(stream);
        let served = match hello.purpose {
            Purpose::Image => self.take_snapshot(read, write).await,
            Purpose::Relay => crate::links::relay::serve(&self.links, read, write).await,
            _ => self.respond_to_all(&hello, read, write).await,
        };
        if let Err(error) = served {
            debug!(peer = %hello.sender, %from, purpose = ?hello.purpose, %error, "peer connection closed");
            let garbled = error.kind() == io::ErrorKind::InvalidData;
            if garbled && self.links.should_log(hello.sender) {
                warn!(peer = %hello.sender, %from, %error, "invalid message from a peer; closing the connection");
            }
        }
        // A busy leader sends no heartbeats and an idle one no entries, so either link may be
        // the only one open.
        if matches!(hello.purpose, Purpose::Append | Purpose::Heartbeat) {
            self.failover.disconnected(hello.sender).await;
        }
    }

    /// Logs why a peer was refused, with rate limiting.
    fn log_refusal(&self, from: SocketAddr, why: &str) {
        let now = self.env.clock.mono();
        let mut logged_refusals = self.logged_refusals.lock();
        logged_refusals.retain(|_, at| now - *at < REFUSAL_LOG_INTERVAL);
        let key = (from.ip(), why.to_owned());
        let is_new =
            logged_refusals.len() < MAX_LOGGED_REFUSALS && !logged_refusals.contains_key(&key);
        if is_new {
            logged_refusals.insert(key, now);
            warn!(%from, why, "rejected a peer");
        } else {
            debug!(%from, why, "rejected a peer");
        }
    }

    async fn admission(&self, hello: Hello) -> Result<Welcome, Refusal> {
        let me = self.links.me();
        match me.admission(&hello) {
            PeerDecision::Accept => {}
            PeerDecision::Refuse(refusal) => return Err(refusal),
            PeerDecision::Outlived(by) => {
                self.links.outlived(by).await;
                return Err(Refusal::Outlived(by));
            }
            PeerDecision::Adopt => {
                let initialized = self.raft.is_initialized().await;
                if !matches!(initialized, Ok(false)) {
                    return Err(Refusal::State("it has data but no cluster id".into()));
                }
                match me.adopt(&hello.cluster, hello.recovery).await {
                    Ok(true) => {}
                    Ok(false) => {
                        return Err(Refusal::State("it has just joined another cluster".into()));
                    }
                    Err(error) => {
                        let why = format!("cannot save the cluster id: {error}");
                        self.env.tasks.fail(Fatal::new(why.clone()));
                        return Err(Refusal::State(why));
                    }
                }
            }
        }
        if hello.protocol < self.links.protocol() {
            return Err(Refusal::Protocol {
                sender: Some(hello.sender),
                dialler: hello.protocol,
                acceptor: self.links.protocol(),
            });
        }
        let raised = self.links.raise_feature_level(level_of(hello.protocol));
        raised.await.map_err(Refusal::State)?;
        self.links
            .learn_client_address(hello.sender, hello.client_address);
        Ok(Welcome {
            client_address: me.client_address.clone(),
        })
    }

    async fn take_snapshot(
        &self,
        mut read: ReadHalf<Stream>,
        mut write: WriteHalf<Stream>,
    ) -> io::Result<()> {
        let receiver = Receiver {
            env: self.env.clone(),
            raft: self.raft.clone(),
            outgoing: self.outgoing.clone(),
            one: self.receiving.clone(),
            refusals: self.snapshot_refusals.clone(),
        };
        receiver.run(&mut read, &mut write).await
    }

    async fn respond_to_all(
        &self,
        hello: &Hello,
        read: ReadHalf<Stream>,
        mut write: WriteHalf<Stream>,
    ) -> io::Result<()> {
        let mut read = tokio::io::BufReader::new(read);
        let max = hello.purpose.max_frame();
        let limit = IDLE_LIMIT + transit(max);
        loop {
            let frame = self.env.within(limit, read_frame(&mut read, max)).await;
            let Some(Some((number, body))) = frame.transpose()? else {
                return Ok(());
            };
            let request: PeerRequest = decode(&body)?;
            drop(body);
            let response = self.respond(request).await?;
            if matches!(response, PeerResponse::Append { .. })
                && self.links.health.unreachable_since(hello.sender).is_some()
                && !is_reverted(Fix::UnreachableLeaderTold)
            {
                let complaint = encode(&PeerResponse::Failed(String::new()));
                write_frame(&mut write, COMPLAINT, &complaint).await?;
            }
            write_frame(&mut write, number, &encode(&response)).await?;
        }
    }

    async fn respond(&self, request: PeerRequest) -> io::Result<PeerResponse> {
        let response = match request {
            PeerRequest::Append(append) => return self.append(append).await,
            PeerRequest::Vote {
                pre,
                vote,
                last,
                transfer,
            } => {
                if pre && let Some(vote) = self.failover.renewed_lease() {
                    return Ok(PeerResponse::Vote {
                        vote,
                        granted: false,
                        last: self.state.view().applied(),
                    });
                }
                let mut request = VoteRequest::new(vote.into(), last.map(log_id));
                // The wire does not name the leader that authorized a transfer, but it led the
                // previous term.
                let own = self.raft.metrics().borrow_watched().vote;
                let follows = own.leader_id.term.checked_add(1) == Some(vote.term);
                request.leadership_transfer_from = (transfer && follows).then_some(own);
                let voted = if pre {
                    self.raft.pre_vote(request).await
                } else {
                    self.raft.vote(request).await
                };
                voted.map(|v| PeerResponse::Vote {
                    vote: WireVote::from(&v.vote),
                    granted: v.vote_granted,
                    last: v.last_log_id.as_ref().map(position),
                })
            }
            PeerRequest::Transfer { from, to, last } => {
                self.log.elections().note_transfer(self.env.clock.mono());
                let request = TransferLeaderRequest::new(from.into(), to, last.map(log_id));
                let taken = self.raft.handle_transfer_leader(request).await;
                taken
                    .map(|taken| PeerResponse::Transfer(taken.map_err(refusal)))
                    .map_err(RaftError::Fatal)
            }
            PeerRequest::ReadIndex => return Ok(self.read_index().await),
            PeerRequest::Clock => return Ok(PeerResponse::Clock(self.clock.own_ms())),
            PeerRequest::Trouble => Ok(PeerResponse::Trouble(*self.links.health.trouble.lock())),
            PeerRequest::FlushTime => Ok(PeerResponse::FlushTime(self.log.slowest_flush())),
            PeerRequest::Applied => Ok(PeerResponse::Applied(
                self.state.view().applied().map(|at| at.index),
            )),
            PeerRequest::Health { damaged_for } => {
                let since = Mono(self.env.clock.mono().0.saturating_sub(damaged_for));
                let is_damaged = self.state.view().damage().is_some();
                return Ok(PeerResponse::Health(
                    self.integrity.health(is_damaged, since),
                ));
            }
        };
        Ok(response.unwrap_or_else(|error| PeerResponse::Failed(error.to_string())))
    }

    /// Handles an append or heartbeat.
    async fn append(&self, mut append: Append) -> io::Result<PeerResponse> {
        let decoded = std::mem::take(&mut append.records)
            .into_iter()
            .map(|bytes| {
                LogRecord::decode(&bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
            });
        let mut records = decoded.collect::<io::Result<Vec<_>>>()?;
        let mut committed = append.committed;
        let is_replay = records
            .last()
            .is_some_and(|last| Some(last.position) < committed);
        if is_replay && !self.keeps_pace().await {
            let why = "it has little free space, and is still applying earlier entries";
            return Ok(PeerResponse::Failed(why.into()));
        }
        if !(self.large_entries.admit(&self.env, &self.state, &records)).await {
            let why = "it is making room in its memory for a large entry";
            return Ok(PeerResponse::Failed(why.into()));
        }
        let mut part = None;
        match self.takes(&records).await {
            Err(why) => return Ok(PeerResponse::Failed(why)),
            Ok(taken) if taken < records.len() => {
                records.truncate(taken);
                part = records.last().map(|record| record.position);
                committed = committed.min(part);
            }
            Ok(_) => {}
        }
        let entries = records.into_iter().map(entry);
        let request = AppendEntriesRequest {
            vote: append.vote.into(),
            prev_log_id: append.previous.map(log_id),
            entries: entries.collect::<io::Result<_>>()?,
            leader_commit: committed.map(log_id),
        };
        let low_space = self.space.is_low();
        let taken = self.raft.append_entries(request).await;
        // This member acknowledged more to this leader than its log now holds, so its other
        // promises may be lost too.
        if let Some(had) = append.acknowledged
            && matches!(taken, Ok(Err(AppendError::Conflict { .. })))
            && append
                .previous
                .is_some_and(|previous| previous.index <= had.index)
        {
            return Ok(PeerResponse::Failed(self.links.went_back(had).await));
        }
        if taken.as_ref().is_ok_and(is_taken) {
            self.failover.record_contact(append.vote);
        }
        if let Some(word) = &append.word
            && taken.as_ref().is_ok_and(is_taken)
        {
            self.links.contacts().record_append(word);
        }
        let response = taken.map(|taken| PeerResponse::Append {
            outcome: match taken {
                Ok(_) if part.is_some() => AppendOutcome::Partial(part),
                Ok(_) => AppendOutcome::Success,
                Err(AppendError::Conflict { .. }) => AppendOutcome::Conflict,
                Err(AppendError::HigherVote(vote)) => AppendOutcome::HigherVote((&vote).into()),
            },
            low_space,
            mark: self.links.contacts().mark(),
        });
        Ok(response.unwrap_or_else(|error| PeerResponse::Failed(error.to_string())))
    }

    /// A replay arrives faster than it is applied. Where its log could take the space that the state
    /// needs, this waits for the earlier entries to be applied; false on timeout.
    async fn keeps_pace(&self) -> bool {
        let volume = self.space.latest();
        if retained::fits(volume.log_bytes.saturating_mul(2), &volume.disk) {
            return true;
        }
        let committed = self.raft.metrics().borrow_watched().local_committed;
        let committed = committed.as_ref().map(position);
        let mut applied = self.state.applied();
        let wait = applied.wait_for(|at| at.position >= committed);
        self.env.within(APPLY_WAIT, wait).await.is_some()
    }

    /// How many of the leader's entries fit on the disk. Entries already in the log cost nothing;
    /// every new leader starts by resending some.
    async fn takes(&self, records: &[LogRecord]) -> Result<usize, String> {
        if records.is_empty() || !self.space.is_low() {
            return Ok(records.len());
        }
        let last = self.raft.metrics().borrow_watched().last_log_index;
        let costs = records.iter().map(|record| {
            let known = last.is_some_and(|last| record.position.index <= last);
            if known { 0 } else { space::cost(record) }
        });
        self.space
            .takes(&self.env, &costs.collect::<Vec<_>>())
            .await
    }

    async fn read_index(&self) -> PeerResponse {
        if has_bug(Bug::FenceBeforeCommit)
            && let Some(read_index) = crate::read_index::unconfirmed(&self.raft)
        {
            return PeerResponse::ReadIndex(read_index.index);
        }
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => PeerResponse::ReadIndex(linearizer.read_log_id().index()),
            Err(error) => PeerResponse::Failed(error.to_string()),
        }
    }
}

/// Whether this node accepted the sender as its leader.
fn is_taken(response: &AppendResult<crate::types::Types>) -> bool {
    !matches!(response, Err(AppendError::HigherVote(_)))
}

fn refusal(error: TransferLeaderError<crate::types::Types>) -> TransferRefusal {
    match error {
        TransferLeaderError::VoteChanged { expected, actual } => TransferRefusal::VoteChanged {
            expected: WireVote::from(&expected),
            actual: WireVote::from(&actual),
        },
        TransferLeaderError::LogNotFlushed { expected, actual } => TransferRefusal::LogNotFlushed {
            expected: expected.as_ref().map(position),
            actual: actual.as_ref().map(position),
        },
    }
}

/// The largest peer message must fit a frame's 32-bit length.
const _: () = assert!(limits::PEER_MESSAGE_BYTES < u32::MAX as u64);
