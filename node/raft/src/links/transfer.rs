//! Sends snapshots, one at a time, streamed from a read view with bounded memory.
//!
//! Each frame is acknowledged and has a timeout. The whole transfer is limited only by the log
//! retained for it (see `upkeep`) and the disk space that its view pins (see `space`). The receiver
//! writes a separate file and installs it at the end.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use flower_api::{
    MemberId,
    capacity::{SNAPSHOT_BANDWIDTH, SNAPSHOT_BANDWIDTH_BYTES},
    report::SnapshotProgress,
};
use flower_runtime::{
    env::{Env, Mono, ThreadId},
    memory::Owner,
};
use flower_store::{SnapshotReader, StateView};
use parking_lot::Mutex;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::{Notify, Semaphore, mpsc, oneshot},
};

use crate::{
    links::{
        CallError, Links, Stream, lost,
        speed::{SnapshotSpeed, Transfer},
    },
    storage::space::Space,
    types::{WireVote, decode, encode},
    wire::{
        ACCEPTS_BLOCKS, Purpose, SMALL_FRAME, SnapshotResponse, SnapshotStart, read_frame,
        write_frame,
    },
};

/// The transfer fails if a frame is not acknowledged within this time.
pub(crate) const FRAME_LIMIT: Duration = Duration::from_secs(15);
/// Frames sent ahead of their acknowledgement.
const WINDOW: usize = 4;
pub(crate) const WINDOW_BYTES: u64 = WINDOW as u64 * flower_api::limits::FRAME_BYTES;
/// How far a transfer may run ahead of its bandwidth limit; avoids sleeps below timer resolution.
const BURST: Duration = Duration::from_millis(20);

/// The state of outgoing snapshot transfers.
pub(crate) struct Outgoing {
    one: Semaphore,
    current: Mutex<Option<(MemberId, SnapshotProgress)>>,
    /// The recipient and size of the last delivered snapshot.
    delivered: Mutex<Option<(MemberId, u64)>>,
    given_up: Notify,
    sent: AtomicU64,
    /// The first log index that is retained for followers.
    kept_from: AtomicU64,
    space: Space,
    /// Bytes per second.
    bandwidth: AtomicU64,
    /// The last entry in the current snapshot.
    snapshot_index: AtomicU64,
    /// Start of the current transfer.
    begun: Mutex<Mono>,
    /// Received snapshots count too, because their receiver may lead later.
    pub(crate) speed: Mutex<SnapshotSpeed>,
}

impl Outgoing {
    pub(crate) fn new(space: &Space) -> Self {
        Self {
            space: space.clone(),
            bandwidth: AtomicU64::new(SNAPSHOT_BANDWIDTH_BYTES),
            begun: Mutex::default(),
            speed: Mutex::default(),
            snapshot_index: AtomicU64::new(0),
            one: Semaphore::new(1),
            current: Mutex::new(None),
            delivered: Mutex::new(None),
            given_up: Notify::new(),
            sent: AtomicU64::new(0),
            kept_from: AtomicU64::new(0),
        }
    }

    pub(crate) fn bandwidth(&self) -> u64 {
        self.bandwidth.load(Ordering::Relaxed)
    }

    pub(crate) fn set_bandwidth(&self, bytes_per_second: u64) {
        // Any slower, and the receiver would time out between frames.
        let bytes = bytes_per_second.max(*SNAPSHOT_BANDWIDTH.start());
        self.bandwidth.store(bytes, Ordering::Relaxed);
    }

    /// What a snapshot of `view` would transfer now.
    pub(crate) fn transfer_of(&self, view: &StateView) -> Transfer {
        Transfer {
            stored_bytes: view.committed_totals().stored_bytes(),
            encoded_bytes: view.encoded_bytes(),
            bandwidth: self.bandwidth(),
        }
    }

    /// Records a completed transfer. Its limit may have been lowered since it began.
    pub(crate) fn record_speed(&self, mut transfer: Transfer, took: Duration) {
        transfer.bandwidth = transfer.bandwidth.min(self.bandwidth());
        self.speed.lock().record(transfer, took);
    }

    /// Time left for the current transfer at its average rate so far.
    pub(crate) fn seconds_left(&self, now: Mono) -> Option<u64> {
        let (_, progress) = self
            .current()
            .filter(|(_, progress)| progress.sent_bytes > 0)?;
        let elapsed = now - *self.begun.lock();
        let rate =
            (progress.sent_bytes as f64 / elapsed.as_secs_f64()).min(self.bandwidth() as f64);
        let left = progress.total_bytes.saturating_sub(progress.sent_bytes);
        Some((left as f64 / rate).ceil() as u64)
    }

    /// The snapshot that is being sent.
    pub(crate) fn current(&self) -> Option<(MemberId, SnapshotProgress)> {
        *self.current.lock()
    }

    /// The last entry in that snapshot.
    pub(crate) fn snapshot_index(&self) -> u64 {
        self.snapshot_index.load(Ordering::Relaxed)
    }

    /// The recipient and size of the last delivered snapshot. That member still needs the entries
    /// written during the transfer.
    pub(crate) fn delivered(&self) -> Option<(MemberId, u64)> {
        *self.delivered.lock()
    }

    /// Aborts the current transfer, if any. openraft then starts a new one.
    pub(crate) fn give_up(&self) {
        self.given_up.notify_waiters();
    }

    /// Stops retaining entries through `upto` for followers. openraft does not purge entries that
    /// it is still sending, and a follower may be slower than the write rate. Such a follower gets
    /// a snapshot instead.
    pub(crate) fn release_log(&self, upto: u64) {
        self.kept_from.fetch_max(upto + 1, Ordering::Relaxed);
    }

    /// The first entry that is still replicated.
    pub(crate) fn kept_from(&self) -> u64 {
        self.kept_from.load(Ordering::Relaxed)
    }

    /// Snapshots delivered since startup.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }
}

/// Clears the progress report however the transfer ends.
struct InProgress<'a>(&'a Outgoing);

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        *self.0.current.lock() = None;
    }
}

/// Sends `view` to a member; resolves when it is installed there, with that member's vote.
pub(crate) async fn send(
    links: &Arc<Links>,
    outgoing: &Outgoing,
    member: MemberId,
    address: &str,
    vote: WireVote,
    view: Arc<StateView>,
) -> Result<WireVote, CallError> {
    // A second transfer fails instead of waiting, because its view would pin pages meanwhile.
    let _one = outgoing
        .one
        .try_acquire()
        .map_err(|_| links.unreachable(member, address, "another snapshot is being sent"))?;
    if let Some(why) = outgoing.space.refuses_to_send() {
        if links.should_log(member) {
            warn!(to = %member, why, "cannot send a snapshot");
        }
        return Err(links.unreachable(member, address, why));
    }
    let hold = outgoing.space.hold();
    let begun = links.env().clock.mono();
    *outgoing.begun.lock() = begun;
    let index = view.applied().map_or(0, |at| at.index);
    outgoing.snapshot_index.store(index, Ordering::Relaxed);
    let transfer = outgoing.transfer_of(&view);
    let total_bytes = transfer.stored_bytes;
    *outgoing.current.lock() = Some((
        member,
        SnapshotProgress {
            sent_bytes: 0,
            total_bytes,
        },
    ));
    let _in_progress = InProgress(outgoing);
    let stream = links.connect(member, address, Purpose::Image).await?;
    let _memory = links.env().memory().charge(Owner::Snapshots, WINDOW_BYTES);
    links.forget_acknowledged(member);
    info!(to = %member, address, total_bytes, "sending a snapshot");
    let (mut read, mut write) = tokio::io::split(stream);
    // The receiver compares this with its free space.
    let start = encode(&SnapshotStart {
        vote,
        total_bytes: view.encoded_bytes(),
    });
    let (send_view, chosen) = oneshot::channel();
    let frames = read_snapshot(links.env(), chosen);
    let begin = |accepts_blocks| {
        if accepts_blocks && let Some((_, progress)) = &mut *outgoing.current.lock() {
            progress.total_bytes = view.encoded_bytes();
        }
        let _ = send_view.send((view, accepts_blocks));
    };
    let taken = Semaphore::new(WINDOW);
    let env = links.env();
    let writing = write_snapshot(env, &mut write, start, frames, &taken, outgoing);
    let done = tokio::select! {
        // Poll responses first: a refusal explains a failed write.
        biased;
        response = read_responses(env, &mut read, &taken, begin) => response,
        failed = writing => Err(failed),
        () = outgoing.given_up.notified() => {
            Err("cancelled because the log retained for the transfer grew too large".into())
        }
        why = hold.ended() => Err(why),
    };
    match done {
        Ok(vote) => {
            outgoing.sent.fetch_add(1, Ordering::Relaxed);
            *outgoing.delivered.lock() = Some((member, total_bytes));
            let took = env.clock.mono() - begun;
            outgoing.record_speed(transfer, took);
            env.probe.image_sent(total_bytes, took);
            info!(to = %member, "snapshot installed");
            Ok(vote)
        }
        Err(why) => Err(lost(member, address, why)),
    }
}

/// Writes the frames within the bandwidth limit. Returns only on failure, with the cause.
async fn write_snapshot(
    env: &Env,
    write: &mut WriteHalf<Stream>,
    start: Bytes,
    mut frames: mpsc::Receiver<Result<Bytes, String>>,
    taken: &Semaphore,
    outgoing: &Outgoing,
) -> String {
    let mut number = 0;
    let mut due = env.clock.mono();
    let mut next = Some(Ok(start));
    while let Some(frame) = next {
        let frame = match frame {
            Ok(frame) => frame,
            Err(why) => return why,
        };
        // `read_responses` times out if acknowledgements stop.
        match taken.acquire().await {
            Ok(permit) => permit.forget(),
            Err(_) => return "the node is stopping".into(),
        }
        match env
            .within(FRAME_LIMIT, write_frame(write, number, &frame))
            .await
        {
            Some(Ok(())) => {}
            Some(Err(error)) => return error.to_string(),
            None => return format!("the peer did not accept a frame within {FRAME_LIMIT:?}"),
        }
        if let Some((_, progress)) = &mut *outgoing.current.lock() {
            progress.sent_bytes += frame.len() as u64;
        }
        let now = env.clock.mono();
        let cost = frame.len() as f64 / outgoing.bandwidth() as f64;
        due = due.max(now) + Duration::from_secs_f64(cost);
        if due - now > BURST {
            env.sleep(due - now - BURST).await;
        }
        number += 1;
        next = frames.recv().await;
    }
    std::future::pending().await
}

/// Reads acknowledgements until the transfer ends, and returns the receiver's vote. After the first,
/// `begin` learns whether the receiver accepts blocks.
async fn read_responses(
    env: &Env,
    read: &mut ReadHalf<Stream>,
    taken: &Semaphore,
    begin: impl FnOnce(bool),
) -> Result<WireVote, String> {
    let mut begin = Some(begin);
    loop {
        let (number, response) = match env.within(FRAME_LIMIT, read_frame(read, SMALL_FRAME)).await
        {
            Some(Ok(Some((number, body)))) => (number, decode(&body).map_err(|e| e.to_string())?),
            Some(Ok(None)) => return Err("the connection closed".into()),
            Some(Err(error)) => return Err(error.to_string()),
            None => return Err(format!("no response within {FRAME_LIMIT:?}")),
        };
        match response {
            SnapshotResponse::Taken => {
                taken.add_permits(1);
                if let Some(begin) = begin.take() {
                    begin(number == ACCEPTS_BLOCKS);
                }
            }
            SnapshotResponse::Working => {}
            SnapshotResponse::Done(vote) => return Ok(vote),
            SnapshotResponse::Failed(why) => return Err(why),
        }
    }
}

/// Reads a snapshot's frames on the snapshot thread, a few per job, so that a slow receiver never
/// blocks the thread. `start` yields the view, and whether to send its blocks.
fn read_snapshot(
    env: &Env,
    start: oneshot::Receiver<(Arc<StateView>, bool)>,
) -> mpsc::Receiver<Result<Bytes, String>> {
    let (send, frames) = mpsc::channel(1);
    let task_env = env.clone();
    env.tasks.spawn_brief("image reader", async move {
        let mut reader = match start.await {
            Ok((view, true)) => SnapshotReader::with_blocks(view),
            Ok((view, false)) => SnapshotReader::new(view),
            Err(_) => return,
        };
        loop {
            let read = task_env
                .run_on(ThreadId::Image, move || {
                    let frame = reader.next();
                    (reader, frame)
                })
                .await;
            let frame = match read {
                Ok((back, Some(frame))) => {
                    reader = back;
                    frame.map_err(|e| e.to_string())
                }
                Ok((_, None)) => return,
                Err(gone) => {
                    let _ = send.send(Err(gone.to_string())).await;
                    return;
                }
            };
            let failed = frame.is_err();
            if send.send(frame).await.is_err() || failed {
                return;
            }
        }
    });
    frames
}
