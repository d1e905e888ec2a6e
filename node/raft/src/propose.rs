//! Proposes log entries. They are appended one at a time, each under the leadership that it was
//! prepared for. The proposer can then wait for an entry to be flushed or applied.

use std::sync::Arc;

use flower_engine::Entry;
use flower_runtime::env::{Fatal, Mono};
use flower_store::LogPosition;
use openraft::{
    errors::{ClientWriteError, ForwardReason, ForwardToLeader},
    impls::ProgressResponder,
    raft::ClientWriteResult,
};
use tokio::sync::{Mutex, oneshot};

use super::{
    local::LocalRaft,
    types::{LeaderId, Proposed, Stages, Types, position},
};
use crate::{leadership::Leadership, types::LeaderInfo};

/// Retry delay while a new leader rejects entries because no quorum has responded yet.
const LEASE_WAIT: std::time::Duration = std::time::Duration::from_millis(10);

/// Why an entry is not known to have been applied.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ProposeError {
    /// The entry is in no log and never will be.
    #[error("this node is no longer the leader of that term")]
    NotDone {
        /// The current leader, if known.
        leader: Option<LeaderInfo>,
    },
    /// The entry may have been applied, or may be later.
    #[error("the entry may or may not be committed")]
    Unknown,
    /// The node is stopping.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

/// An entry that has been appended to this node's log.
pub struct Proposal {
    /// The entry's position. Another leader may still overwrite it.
    pub position: LogPosition,
    /// Resolves when the entry is durable on this node, or never will be. The next batch can then
    /// be closed, even if this entry is not committed yet.
    pub flushed: FlushedSignal,
    /// Resolves when it is committed and applied on this node.
    pub applied: AppliedSignal,
}

/// See [`Proposal::flushed`].
pub struct FlushedSignal(oneshot::Receiver<()>);

impl FlushedSignal {
    /// True when it is durable on this node, false when it never will be.
    pub async fn wait(self) -> bool {
        self.0.await.is_ok()
    }
}

type Complete = openraft::alias::OneshotReceiverOf<Types, ClientWriteResult<Types>>;

/// See [`Proposal::applied`].
pub struct AppliedSignal {
    complete: Complete,
    local: Arc<LocalRaft>,
    /// Lets replication and the state machine share this copy, even if it has left the log's tail.
    _entry: Arc<Entry>,
}

impl AppliedSignal {
    /// Returns the position at which the entry was applied. There is no timeout, and a deposed
    /// leader may learn the outcome much later.
    ///
    /// # Errors
    /// `Unknown` when this node's log was overwritten or the node stops.
    pub async fn wait(self) -> Result<LogPosition, ProposeError> {
        match self.complete.await {
            Ok(result) => outcome(&self.local, result),
            Err(_) => Err(gone(&self.local)),
        }
    }
}

/// Appends this node's entries to the log.
pub(crate) struct Proposer {
    local: Arc<LocalRaft>,
    /// Serializes appends, so that entries keep the caller's order.
    proposing: Mutex<()>,
}

impl Proposer {
    pub(crate) fn new(local: &Arc<LocalRaft>) -> Self {
        Self {
            local: local.clone(),
            proposing: Mutex::default(),
        }
    }

    /// Appends an entry under `lead`, and returns once it has a position. Entries proposed after
    /// that follow it in the log. An entry rejected for lack of a recent quorum response is retried
    /// until `deadline`.
    ///
    /// # Errors
    /// `NotDone` if the entry is in no log. Everything that depends on it must then be discarded.
    pub(crate) async fn propose(
        &self,
        lead: &Leadership,
        entry: Entry,
        deadline: Mono,
    ) -> Result<Proposal, ProposeError> {
        let _alone = self.proposing.lock().await;
        let entry = Arc::new(entry);
        loop {
            let (stages, mut appended, flushed) = Stages::new();
            let (responder, mut complete) = ProgressResponder::complete_only();
            let proposed = Proposed::new(entry.clone(), Some(stages));
            self.local
                .raft
                .write(proposed)
                .with_leader(LeaderId {
                    term: lead.term(),
                    node_id: lead.member().0,
                })
                .responder(responder)
                .await
                .map_err(|_| gone(&self.local))?;
            let proposal = |position, complete| Proposal {
                position,
                flushed: FlushedSignal(flushed),
                applied: AppliedSignal {
                    complete,
                    local: self.local.clone(),
                    _entry: entry.clone(),
                },
            };
            let refused = tokio::select! {
                biased;
                Ok(position) = &mut appended => return Ok(proposal(position, complete)),
                result = &mut complete => result.map_err(|_| gone(&self.local))?,
            };
            // If this thread was preempted between the two polls, both may have resolved since.
            if let Ok(position) = appended.try_recv() {
                let (done, complete) = oneshot::channel();
                let _ = done.send(refused);
                return Ok(proposal(position, complete));
            }
            match refused {
                Err(ClientWriteError::ForwardToLeader(ForwardToLeader {
                    reason: ForwardReason::LeaseExpired,
                    ..
                })) if self.local.env.clock.mono() < deadline => {
                    self.local.env.sleep(LEASE_WAIT).await
                }
                other => {
                    return Err(match outcome(&self.local, other) {
                        Err(error) => error,
                        // An entry cannot be applied without being appended, so do not trust this
                        // result.
                        Ok(_) => ProposeError::Unknown,
                    });
                }
            }
        }
    }
}

fn outcome(
    local: &LocalRaft,
    result: ClientWriteResult<Types>,
) -> Result<LogPosition, ProposeError> {
    match result {
        Ok(done) => Ok(position(&done.log_id)),
        Err(ClientWriteError::ForwardToLeader(_)) => Err(ProposeError::NotDone {
            leader: local.leader(),
        }),
        Err(_) => Err(ProposeError::Unknown),
    }
}

fn gone(local: &LocalRaft) -> ProposeError {
    match local.env.tasks.failure() {
        Some(fatal) => ProposeError::Fatal(fatal),
        None => ProposeError::Unknown,
    }
}
