//! Proposes batches in order and reports their progress to the sequencer.

use std::time::Duration;

use flower_engine::{
    Entry, Patch,
    sequencer::{BatchFailure, BatchId, Event},
    txn::memory::ORDINARY_WRITE_BYTES,
};
use flower_raft::{Leadership, ProposeError};
use flower_runtime::{
    env::Fatal,
    memory::{Owner, Reservation, WRITE_COPIES},
};
use tokio::sync::mpsc;

use super::{Writer, WriterParts};

/// How long a batch may wait to enter the log while a new leader waits for a quorum.
const PROPOSE_LIMIT: Duration = Duration::from_secs(5);
/// How long a former leader waits for its batches. If its disk has stalled, their callers learn the
/// outcome sooner from its successor.
const DEPOSED_WAIT: Duration = Duration::from_millis(500);

pub(super) struct ToPropose {
    pub lead: Leadership,
    pub epoch: u64,
    pub batch: BatchId,
    pub entry: Entry,
    /// What its large mutations have reserved.
    pub memory: Vec<Reservation>,
}

/// Proposes batches in the order in which they were closed. After a failure, drops the rest of that
/// epoch, because those batches depend on the failed one.
pub(super) async fn proposer(
    parts: WriterParts,
    mut to_propose: mpsc::UnboundedReceiver<ToPropose>,
    writer: Writer,
) -> Result<(), Fatal> {
    let mut broken = 0;
    loop {
        let next = tokio::select! {
            biased;
            () = parts.env.tasks.stopping() => return Ok(()),
            next = to_propose.recv() => next,
        };
        let Some(mut next) = next else { return Ok(()) };
        let batch = next.batch;
        let mut memory = None;
        let proposed = if next.epoch == broken {
            Err(ProposeError::NotDone { leader: None })
        } else {
            // A key that several mutations wrote is then logged, sent and applied only once.
            next.entry.patches = vec![Patch::merged(&next.entry.patches)];
            let bytes = next.entry.size();
            if let Some(held) = parts.consensus.pacer().admit(bytes).await {
                parts.metrics.writes_held.inc_by(held.as_secs_f64());
            }
            next.memory.clear();
            if bytes > ORDINARY_WRITE_BYTES {
                let claim = (parts.env).claim_memory(Owner::LargeWrites, WRITE_COPIES * bytes);
                memory = Some(claim.await);
            }
            let deadline = parts.env.clock.mono() + PROPOSE_LIMIT;
            parts
                .consensus
                .propose(&next.lead, next.entry, deadline)
                .await
        };
        let why = match proposed {
            Ok(proposal) => {
                follow_batch(&parts, &writer, (next.lead, batch), proposal, memory);
                continue;
            }
            Err(ProposeError::Fatal(fatal)) => return Err(fatal),
            Err(ProposeError::NotDone { .. }) => BatchFailure::NotDone,
            Err(ProposeError::Unknown) => BatchFailure::Unknown,
        };
        broken = next.epoch;
        writer.event(Event::Failed { batch, why });
    }
}

/// Notifies the sequencer when an appended batch is flushed, and when it is applied.
fn follow_batch(
    parts: &WriterParts,
    writer: &Writer,
    (lead, batch): (Leadership, BatchId),
    proposal: flower_raft::Proposal,
    memory: Option<Reservation>,
) {
    let (flushed, applied) = (proposal.flushed, proposal.applied);
    let events = writer.clone();
    let tasks = parts.env.tasks.clone();
    parts.env.tasks.spawn_brief("flushed", async move {
        if flushed.wait().await {
            events.event(Event::Flushed { batch });
        }
    });
    let events = writer.clone();
    let (mut leadership, clock) = (parts.consensus.leadership(), parts.env.clock.clone());
    let deposed = async move {
        let _ = leadership.wait_for(|now| *now != Some(lead)).await;
        clock.sleep_until(clock.mono() + DEPOSED_WAIT).await;
    };
    parts.env.tasks.spawn_brief("applied", async move {
        let outcome = tokio::select! {
            biased;
            outcome = applied.wait() => outcome,
            () = deposed => Err(ProposeError::Unknown),
        };
        let event = match outcome {
            Ok(_) => Event::Applied { batch },
            Err(ProposeError::Fatal(fatal)) => return tasks.fail(fatal),
            // The batch was appended, so another leader may have kept it.
            Err(ProposeError::NotDone { .. } | ProposeError::Unknown) => Event::Failed {
                batch,
                why: BatchFailure::Unknown,
            },
        };
        drop(memory);
        events.event(event);
    });
}
