//! openraft's network client, built on the links. Converts its messages to the wire format and sets
//! a deadline on each request. `server` handles incoming requests.

use std::{sync::Arc, time::Duration};

use flower_api::MemberId;
use futures::{Stream, future::BoxFuture, stream::BoxStream};
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    alias::SnapshotOf,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::{CallError, Links};

use crate::{
    links::transfer::{self, Outgoing},
    storage::votes,
    storage::{log::FlushedLog, state::SnapshotBody},
    types::{LogId, Peer, Types, Vote, WireVote, log_id, position, record},
    wire::{
        Append, AppendOutcome, PeerRequest, PeerResponse, Purpose, TransferRefusal,
        message::SharedRecord,
    },
};

/// Timeout for an append, plus its transit time and a few of this member's flushes. It allows for a slow follower disk, because
/// openraft discards a late response and resends the same entries.
const APPEND_LIMIT: Duration = Duration::from_secs(3);
/// Timeout for a heartbeat, in heartbeat intervals. A late response still renews the lease, so a
/// leader keeps its role while its followers are short of CPU. Two such waits fit in a lease.
const HEARTBEAT_INTERVALS: u32 = 5;
/// The initial reconnection delays, in milliseconds.
const BACKOFF: [u64; 4] = [50, 100, 200, 400];
/// The delay for all later attempts, in milliseconds.
const BACKOFF_MAX: u64 = 500;
/// Each failed snapshot transfer lengthens the pause before the next by this much.
const SNAPSHOT_PAUSE_STEP: Duration = Duration::from_millis(500);
/// The longest of those pauses.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(5);

type Rpc<T> = Result<T, RPCError<Types>>;

/// Creates openraft's network clients.
pub(crate) struct Network {
    pub(crate) links: Arc<Links>,
    pub(crate) log: FlushedLog,
    pub(crate) outgoing: Arc<Outgoing>,
    pub(crate) shared_record: Arc<SharedRecord>,
}

/// A client for one member and purpose.
pub(crate) struct Client {
    links: Arc<Links>,
    log: FlushedLog,
    outgoing: Arc<Outgoing>,
    shared_record: Arc<SharedRecord>,
    member: MemberId,
    address: String,
    append: Purpose,
    /// The pause after the next failed snapshot transfer.
    snapshot_pause: Duration,
}

impl Network {
    fn client(&self, target: u64, peer: &Peer, append: Purpose) -> Client {
        Client {
            links: self.links.clone(),
            log: self.log.clone(),
            outgoing: self.outgoing.clone(),
            shared_record: self.shared_record.clone(),
            member: MemberId(target),
            address: peer.address.clone(),
            append,
            snapshot_pause: Duration::ZERO,
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> Client {
        self.client(target, peer, Purpose::Append)
    }
    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> Client {
        self.client(target, peer, Purpose::Heartbeat)
    }
    async fn new_snapshot_client(&mut self, target: u64, peer: &Peer) -> Client {
        self.client(target, peer, Purpose::Image)
    }
}

impl Client {
    async fn call(
        &self,
        purpose: Purpose,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, RPCError<Types>> {
        let called = self
            .links
            .call(self.member, &self.address, purpose, request, limit)
            .await;
        match called {
            Ok(PeerResponse::Failed(why)) => Err(network(&format!(
                "member {} at {}: {why}",
                self.member, self.address
            ))),
            Ok(response) => Ok(response),
            Err(error @ CallError::Unreachable { .. }) => {
                Err(RPCError::Unreachable(Unreachable::new(&error)))
            }
            Err(error @ CallError::Lost { .. }) => {
                Err(RPCError::Network(NetworkError::new(&error)))
            }
        }
    }

    async fn ask_for_vote(
        &self,
        rpc: VoteRequest<Types>,
        pre: bool,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = PeerRequest::Vote {
            pre,
            vote: WireVote::from(&rpc.vote),
            last: rpc.last_log_id.as_ref().map(position),
            transfer: rpc.leadership_transfer_from.is_some(),
        };
        // openraft counts a late vote for as long as its election runs.
        let limit = self.log.elections().vote_limit(self.log.flush_time());
        match self.call(Purpose::Control, request, limit).await? {
            PeerResponse::Vote {
                vote,
                granted,
                last,
            } => Ok(VoteResponse::new(
                Vote::from(vote),
                last.map(log_id),
                granted,
            )),
            other => Err(unexpected(&other)),
        }
    }
}

fn network(why: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(why))
}

fn unexpected(response: &PeerResponse) -> RPCError<Types> {
    network(&format!("unexpected response: {response:?}"))
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendResult<Types>> {
        let next = rpc.prev_log_id.as_ref().map_or(0, |id| id.index + 1);
        if !rpc.entries.is_empty() && next < self.outgoing.kept_from() {
            return Err(network(
                "the log entries it needs are being purged; it will receive a snapshot",
            ));
        }
        let id = |id: &Option<LogId>| id.as_ref().map(position);
        let vote = WireVote::from(&rpc.vote);
        let request = PeerRequest::Append(Append {
            vote,
            acknowledged: self.links.acknowledged(self.member, vote),
            previous: id(&rpc.prev_log_id),
            committed: id(&rpc.leader_commit),
            records: rpc
                .entries
                .iter()
                .map(|e| self.shared_record.encode(&record(e)))
                .collect(),
            word: self.links.contacts().freshness(self.member),
        });
        let limit = match self.append {
            Purpose::Heartbeat => option.hard_ttl() * HEARTBEAT_INTERVALS,
            _ => APPEND_LIMIT + votes::allowance(self.log.flush_time()),
        };
        let previous = rpc.prev_log_id;
        let last = rpc.entries.last().map(|entry| position(&entry.log_id));
        drop(rpc);
        let response = self.call(self.append, request, limit).await?;
        let PeerResponse::Append {
            outcome, low_space, ..
        } = &response
        else {
            return Err(unexpected(&response));
        };
        self.links.learn_space(self.member, *low_space);
        let written = match *outcome {
            AppendOutcome::Success => last,
            AppendOutcome::Partial(upto) => upto,
            AppendOutcome::Conflict => {
                let log_id = previous.ok_or_else(|| unexpected(&response))?;
                return Ok(Err(AppendError::Conflict { log_id, hint: None }));
            }
            AppendOutcome::HigherVote(vote) => {
                return Ok(Err(AppendError::HigherVote(vote.into())));
            }
        };
        // An append without entries proves nothing about the follower's disk.
        if let Some(written) = written {
            self.links.learn_acknowledged(self.member, vote, written);
        }
        Ok(Ok(written.map(log_id).or(previous)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let input = super::piggyback::filter(self.links.env().clock.clone(), input);
        stream_append_sequential(self, Box::pin(input), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(rpc, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotBody>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotBody::Outgoing(view) = snapshot.snapshot else {
            let why = "cannot forward a received snapshot";
            return Err(StreamingError::Network(NetworkError::from_string(why)));
        };
        let send = transfer::send(
            &self.links,
            &self.outgoing,
            self.member,
            &self.address,
            (&vote).into(),
            view,
        );
        let pause = &mut self.snapshot_pause;
        let env = self.links.env();
        let send = async {
            match send.await {
                Ok(vote) => Ok(SnapshotResponse::new(vote.into())),
                Err(error @ CallError::Unreachable { .. }) => {
                    Err(StreamingError::Unreachable(Unreachable::new(&error)))
                }
                Err(error @ CallError::Lost { .. }) => {
                    warn!(%error, "snapshot transfer failed");
                    env.sleep(*pause).await;
                    *pause = (*pause + SNAPSHOT_PAUSE_STEP).min(SNAPSHOT_PAUSE_MAX);
                    Err(StreamingError::Network(NetworkError::new(&error)))
                }
            }
        };
        tokio::select! {
            sent = send => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let request = PeerRequest::Transfer {
            from: WireVote::from(req.from_leader()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(position),
        };
        match self
            .call(Purpose::Control, request, option.soft_ttl())
            .await?
        {
            PeerResponse::Transfer(Ok(())) => Ok(Ok(())),
            PeerResponse::Transfer(Err(TransferRefusal::VoteChanged { expected, actual })) => {
                Ok(Err(TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                }))
            }
            PeerResponse::Transfer(Err(TransferRefusal::LogNotFlushed { expected, actual })) => {
                Ok(Err(TransferLeaderError::LogNotFlushed {
                    expected: expected.map(log_id),
                    actual: actual.map(log_id),
                }))
            }
            other => Err(unexpected(&other)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let waits = BACKOFF.into_iter().chain(std::iter::repeat(BACKOFF_MAX));
        Some(Backoff::new(waits.map(Duration::from_millis)))
    }
}
