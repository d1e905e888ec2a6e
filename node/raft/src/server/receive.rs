//! Receives a snapshot. The snapshot thread writes it frame by frame next to the state file and
//! verifies it, and openraft then installs it. The sender gets an acknowledgement for each frame,
//! and keepalives during installation.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_runtime::{
    env::{Env, Fatal, ThreadId},
    memory::Owner,
};
use flower_store::{Disk, FileName, Received, Receiving, SnapshotError, Verified};
use openraft::Snapshot;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::OwnedMutexGuard,
};

use crate::{
    lag::refusals::Refusals,
    links::{
        Stream,
        speed::Transfer,
        transfer::{FRAME_LIMIT, Outgoing, WINDOW_BYTES},
    },
    storage::{
        space,
        state::{Raft, SNAPSHOT_CACHE_BYTES, SnapshotBody},
    },
    types::{SnapshotMeta, WireVote, decode, encode, log_id, stored_membership},
    wire::{ACCEPTS_BLOCKS, Purpose, SnapshotResponse, SnapshotStart, read_frame, write_frame},
};

/// Keepalive interval during installation.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Bytes received between free space checks. The file grows larger than its contents, and the log
/// grows meanwhile.
const SPACE_CHECK_BYTES: u64 = 8 << 20;

/// The receiving side of snapshot transfers.
pub(crate) struct Receiver {
    pub(crate) env: Env,
    pub(crate) raft: Raft,
    pub(crate) outgoing: Arc<Outgoing>,
    /// Allows one transfer at a time, because they all use the same file.
    pub(crate) one: Arc<tokio::sync::Mutex<()>>,
    pub(crate) refusals: Arc<parking_lot::Mutex<Refusals>>,
}

/// The progress of one transfer.
struct Progress {
    total_bytes: u64,
    received_bytes: u64,
    /// The bytes received at the last check of the free space.
    checked_bytes: u64,
}

impl Receiver {
    /// Receives one snapshot and responds. An error closes the connection.
    pub(crate) async fn run(
        &self,
        read: &mut ReadHalf<Stream>,
        write: &mut WriteHalf<Stream>,
    ) -> std::io::Result<()> {
        let Ok(one) = self.one.clone().try_lock_owned() else {
            let why = "another snapshot is being received".to_owned();
            return respond(write, &SnapshotResponse::Failed(why)).await;
        };
        let first = read_frame(read, Purpose::Image.max_frame());
        let first = self.env.within(FRAME_LIMIT, first).await;
        let Some(Some((_, start))) = first.transpose()? else {
            return Ok(());
        };
        let start: SnapshotStart = decode(&start)?;
        let (begun, total_bytes) = (self.env.clock.mono(), start.total_bytes);
        // The members of a group have the same limit.
        let bandwidth = self.outgoing.bandwidth();
        info!(total_bytes, "receiving a snapshot");
        let verified = match self.receive(total_bytes, read, write).await {
            Ok(verified) => verified,
            Err(why) => {
                warn!(%why, "snapshot rejected");
                return respond(write, &SnapshotResponse::Failed(why)).await;
            }
        };
        let stored_bytes = verified.stored_bytes();
        match self.install(start.vote, verified, one, write).await? {
            Ok(vote) => {
                let took = self.env.clock.mono() - begun;
                let transfer = Transfer {
                    stored_bytes,
                    encoded_bytes: total_bytes,
                    bandwidth,
                };
                self.outgoing.record_speed(transfer, took);
                self.env.probe.image_received(stored_bytes, took);
                respond(write, &SnapshotResponse::Done(vote)).await
            }
            Err(why) => {
                warn!(%why, "snapshot installation failed");
                respond(write, &SnapshotResponse::Failed(why)).await
            }
        }
    }

    async fn receive(
        &self,
        total_bytes: u64,
        read: &mut ReadHalf<Stream>,
        write: &mut WriteHalf<Stream>,
    ) -> Result<Verified, String> {
        let disk = space::measure_disk(&self.env).await.unwrap_or_default();
        (self.refusals.lock()).admit(self.env.clock.mono(), &disk, total_bytes)?;
        let bytes = total_bytes.min(SNAPSHOT_CACHE_BYTES) + WINDOW_BYTES;
        let _memory = self.env.claim_memory(Owner::Snapshots, bytes).await;
        let mut receiving = start(&self.env).await?;
        let mut progress = Progress {
            total_bytes,
            received_bytes: 0,
            checked_bytes: 0,
        };
        loop {
            let frame = match self.next(read, write, &mut progress).await {
                Ok(frame) => frame,
                Err(why) => {
                    give_up(&self.env, receiving).await;
                    return Err(why);
                }
            };
            receiving = match accept(&self.env, receiving, frame).await? {
                Received::More(receiving) => *receiving,
                Received::Whole(verified) => return Ok(*verified),
            };
        }
    }

    /// Acknowledges the previous frame and reads the next, provided that there is disk space.
    async fn next(
        &self,
        read: &mut ReadHalf<Stream>,
        write: &mut WriteHalf<Stream>,
        progress: &mut Progress,
    ) -> Result<Bytes, String> {
        if progress.received_bytes - progress.checked_bytes >= SPACE_CHECK_BYTES {
            progress.checked_bytes = progress.received_bytes;
            let disk = space::measure_disk(&self.env).await;
            if let Some(why) = disk.and_then(|disk| space::why_full(&disk)) {
                self.note_overflow(progress).await;
                return Err(why);
            }
        }
        respond(write, &SnapshotResponse::Taken)
            .await
            .map_err(|e| e.to_string())?;
        let frame = read_frame(read, Purpose::Image.max_frame());
        match self.env.within(FRAME_LIMIT, frame).await {
            Some(Ok(Some((_, frame)))) => {
                progress.received_bytes += frame.len() as u64;
                Ok(frame)
            }
            Some(Ok(None)) => Err("the connection closed before the end of the snapshot".into()),
            Some(Err(error)) => Err(error.to_string()),
            None => Err(format!("no frame within {FRAME_LIMIT:?}")),
        }
    }

    /// Estimates the size of the whole file from the part that was written.
    async fn note_overflow(&self, progress: &Progress) {
        let disk = self.env.disk.clone();
        let measure = move || disk.allocated(FileName::Incoming);
        if let Ok(Ok(written)) = self.env.run_on(ThreadId::Files, measure).await {
            let factor = (progress.total_bytes as f64 / progress.received_bytes as f64).max(1.0);
            let file_bytes = (written as f64 * factor) as u64;
            (self.refusals.lock()).note_overflow(self.env.clock.mono(), file_bytes);
        }
    }

    async fn install(
        &self,
        vote: WireVote,
        verified: Verified,
        one: OwnedMutexGuard<()>,
        write: &mut WriteHalf<Stream>,
    ) -> std::io::Result<Result<WireVote, String>> {
        let meta = SnapshotMeta {
            last_log_id: verified.applied().map(log_id),
            last_membership: stored_membership(verified.membership().map(|(_, bytes)| bytes))?,
        };
        let snapshot = Snapshot {
            meta,
            snapshot: SnapshotBody::Incoming(Box::new(verified), one),
        };
        let install = self.raft.install_full_snapshot(vote.into(), snapshot);
        tokio::pin!(install);
        loop {
            tokio::select! {
                done = &mut install => {
                    return Ok(match done {
                        Ok(response) => Ok(WireVote::from(&response.vote)),
                        Err(error) => Err(error.to_string()),
                    });
                }
                () = self.env.sleep(KEEPALIVE_INTERVAL) => {
                    respond(write, &SnapshotResponse::Working).await?;
                }
            }
        }
    }
}

async fn respond(
    write: &mut WriteHalf<Stream>,
    response: &SnapshotResponse,
) -> std::io::Result<()> {
    write_frame(write, ACCEPTS_BLOCKS, &encode(response)).await
}

async fn start(env: &Env) -> Result<Receiving, String> {
    let disk: Arc<dyn Disk> = env.disk.clone();
    let work = move || Receiving::start(disk, SNAPSHOT_CACHE_BYTES);
    match env.run_on(ThreadId::Image, work).await {
        Ok(Ok(receiving)) => Ok(receiving),
        Ok(Err(fatal)) => Err(fail(env, &fatal)),
        Err(gone) => Err(gone.to_string()),
    }
}

async fn accept(env: &Env, receiving: Receiving, frame: Bytes) -> Result<Received, String> {
    let work = move || receiving.accept(&frame);
    match env.run_on(ThreadId::Image, work).await {
        Ok(Ok(received)) => Ok(received),
        Ok(Err(SnapshotError::Fatal(fatal))) => Err(fail(env, &fatal)),
        Ok(Err(refused)) => Err(refused.to_string()),
        Err(gone) => Err(gone.to_string()),
    }
}

/// Discards a partial snapshot on the snapshot thread, because deleting a large file is slow.
async fn give_up(env: &Env, receiving: Receiving) {
    let _ = env.run_on(ThreadId::Image, move || drop(receiving)).await;
}

/// Stops the node after a disk failure.
fn fail(env: &Env, fatal: &flower_store::Fatal) -> String {
    let why = fatal.to_string();
    env.tasks.fail(Fatal::new(why.clone()));
    why
}
