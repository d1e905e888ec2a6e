//! Rebuilds a state from an archive in `state.redb.incoming`. It only reads the archive and runs
//! no application code. The file is removed unless the caller installs it.

use anyhow::{Error, Result, anyhow, bail, ensure};
use flower_api::{
    backup::{Restored, Target},
    limits::MIB,
};
use flower_engine::data::key::meta;
use flower_raft::storage::space;
use flower_runtime::{
    env::{Env, ThreadId},
    memory::Owner,
};
use flower_store::{
    LogRecord, Payload, Received, Receiving, SnapshotError, Verified,
    sabotage::{Bug, has_bug},
};
use futures::StreamExt;

use crate::{
    archive::{
        catalog::format_time,
        chunk::{Chunk, Damaged},
        clock::Bound,
        format::{LOG, PARTS, Point},
        segments::Log,
    },
    restore::plan::Plan,
};

const PAGE_CACHE_BYTES: u64 = 8 * MIB;
/// That cache, and the objects that have been fetched.
const MEMORY_BYTES: u64 = PAGE_CACHE_BYTES + 8 * MIB;

/// The warning for an archive that ends without a state checksum.
pub(crate) const UNCOMPARED: &str = "the source's state file was damaged, so the restored state \
    cannot be compared with it. If that file had no page checksums, its last writes may have used \
    wrong values";

/// The warning for plaintext where the caller has keys.
const UNAUTHENTICATED: &str = "the snapshot is not encrypted, so the keys do not prove that the \
    source wrote it. That is expected only for a time before encryption was enabled";

/// A volume that is too small for the restored state.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NoRoom(String);

/// A state with the guard that reserves its file. They move to the disk thread together, so that
/// after a cancellation the file is removed before the guard is released.
pub(crate) type Guarded<G> = (Box<Verified>, G);

impl Plan {
    /// Builds the state, calling `progress` with the size of each object. `reserve` gives the guard
    /// for each snapshot that is tried.
    pub async fn download<G: Send + 'static, F: Future<Output = G>>(
        &mut self,
        env: &Env,
        reserve: impl Fn() -> F,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<(Guarded<G>, Restored)> {
        let (state, _memory) = loop {
            let guard = reserve().await;
            let memory = env.claim_memory(Owner::Backups, MEMORY_BYTES).await;
            // The size of one partition is not known before the download, which checks as it goes.
            let known_bytes = match self.partition {
                Some(_) => 0,
                None => self.manifest.stored_bytes,
            };
            check_space(env, known_bytes).await?;
            let error = match self.load_snapshot(env, guard, progress).await {
                Ok(state) => break (state, memory),
                Err(error) => error,
            };
            if !error.is::<Damaged>() || !self.fall_back().await? {
                return Err(error);
            }
            self.warnings.push(error.to_string());
        };
        compare(&state.0, &self.manifest.point)?;
        let mut state = self.replay_log(env, state, progress).await?;
        let read_stamp = move || state.0.meta(meta::STAMP).map(|stamp| (state, stamp));
        let (state, stamp) = env.run_on(ThreadId::Backup, read_stamp).await??;
        if self.end.checksum.is_empty() {
            self.warnings.push(UNCOMPARED.to_owned());
        }
        if self.timeline.keyring().is_some() && self.manifest.keys.is_empty() {
            self.warnings.push(UNAUTHENTICATED.to_owned());
        }
        let restored = Restored {
            source: self.source.clone(),
            revision: state.0.revision(),
            state_checksum: format!("{:032x}", state.0.checksum()),
            time_ms: Some(
                stamp
                    .and_then(|ms| ms.try_into().ok())
                    .map_or(0, u64::from_be_bytes),
            ),
            warnings: self.warnings.clone(),
        };
        Ok((state, restored))
    }

    async fn load_snapshot<G: Send + 'static>(
        &self,
        env: &Env,
        guard: G,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Guarded<G>> {
        let disk = env.disk.clone();
        let partition = self.partition.clone();
        let start = move || {
            let mut receiving = Receiving::start(disk, PAGE_CACHE_BYTES)?;
            if let Some(partition) = partition {
                receiving = receiving.selecting(partition);
            }
            anyhow::Ok((Some(Received::More(Box::new(receiving))), guard))
        };
        let mut state = env.run_on(ThreadId::Backup, start).await??;
        let (parts, id) = (self.timeline.child(PARTS), self.manifest.point.id());
        for number in 0..self.manifest.parts {
            let chunk = Chunk::fetch(&parts, id.part(number)).await?;
            progress(chunk.object.bytes.len() as u64);
            let accept = |(stage, _): &mut (Option<Received>, G), frame: &[u8]| {
                let Some(Received::More(receiving)) = stage.take() else {
                    bail!("it continues after the end of the snapshot");
                };
                *stage = Some(receiving.accept(frame).map_err(|error| match error {
                    SnapshotError::Refused(why) => anyhow!(why),
                    SnapshotError::Fatal(disk) => Error::new(disk),
                })?);
                Ok(())
            };
            check_space(env, 0).await?;
            state = chunk.feed(env, state, accept).await?;
        }
        match state {
            (Some(Received::Whole(verified)), guard) => Ok((verified, guard)),
            _ => bail!(Damaged(format!(
                "snapshot {} is corrupt: its last part is truncated",
                id.manifest()
            ))),
        }
    }

    async fn replay_log<G: Send + 'static>(
        &self,
        env: &Env,
        mut state: Guarded<G>,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Guarded<G>> {
        let mut segments = Log::of(&self.timeline).read(self.segments.clone());
        let (target, end) = (self.target, self.end.index);
        let trusted_after = match target {
            Target::TimeMs(at) => self.clock.last_before(at),
            _ => 0,
        };
        let mut bound = None;
        while bound.is_none()
            && let Some(fetched) = segments.next().await
        {
            let segment = fetched?;
            let chunk = segment.chunk;
            progress(chunk.object.bytes.len() as u64);
            let stored_ms = chunk.object.modified_ms;
            let apply = move |((state, _), bound): &mut (Guarded<G>, Option<Bound>),
                              frame: &[u8]| {
                let record = LogRecord::decode(frame)?;
                let index = record.position.index;
                if bound.is_none() && (applied(state) + 1..=end).contains(&index) {
                    match stamp_if_after(&record, target).filter(|_| index > trusted_after) {
                        None => state.replay(&record)?,
                        Some(at_ms) => {
                            *bound = Some(Bound {
                                index,
                                at_ms,
                                stored_ms,
                            });
                        }
                    }
                }
                Ok(())
            };
            check_space(env, 0).await?;
            (state, bound) = chunk.feed(env, (state, bound), apply).await?;
        }
        self.check_end(&state.0, bound.as_ref())?;
        Ok(state)
    }

    /// Checks that replay stopped exactly at the target.
    fn check_end(&self, state: &Verified, bound: Option<&Bound>) -> Result<()> {
        let revision = state.revision();
        match (bound, self.target) {
            // The checksum after a replay depends on the records that were left out.
            (None, _) if applied(state) == self.end.index && self.partition.is_some() => Ok(()),
            (None, _) if applied(state) == self.end.index => compare(state, &self.end),
            (None, target) if target != Target::Revision(revision) => bail!(Damaged(format!(
                "the segment with log entry {} is missing from {}; the last revision that can be \
                 restored before it is {revision}",
                applied(state) + 1,
                self.timeline.path(LOG),
            ))),
            (Some(bound), Target::TimeMs(at)) if !self.clock.confirms(bound, at) => bail!(
                "{} is ambiguous: the write after revision {revision} has the timestamp {}, which \
                 came from a wrong clock. Restore to that or another revision, or to the latest \
                 state",
                format_time(at),
                format_time(bound.at_ms),
            ),
            _ => Ok(()),
        }
    }
}

pub(crate) fn applied(state: &Verified) -> u64 {
    state.applied().map_or(0, |position| position.index)
}

/// The timestamp of an entry that comes after the target.
fn stamp_if_after(record: &LogRecord, target: Target) -> Option<u64> {
    let Payload::Entry(entry) = &record.payload else {
        return None;
    };
    let after = match target {
        Target::TimeMs(at) if has_bug(Bug::RestoreOvershoots) => entry.stamp_ms > at + 200,
        Target::TimeMs(at) => entry.stamp_ms > at,
        Target::Revision(at) => entry.revision > at,
        Target::Latest => false,
    };
    after.then_some(entry.stamp_ms)
}

pub(crate) fn compare(state: &Verified, live: &Point) -> Result<()> {
    let checksum = format!("{:032x}", state.checksum());
    ensure!(
        (checksum == live.checksum || live.checksum.is_empty()) && applied(state) == live.index,
        Damaged(format!(
            "the archive is corrupt: at revision {}, the restored state has checksum {checksum}, \
             but the source had {}",
            live.revision.0, live.checksum
        ))
    );
    Ok(())
}

/// Stops short of the reserve, below which a drill would make the leader refuse mutations.
pub(crate) async fn check_space(env: &Env, more_bytes: u64) -> Result<()> {
    if let Some(disk) = space::measure_disk(env)
        .await
        .filter(|disk| disk.capacity_bytes > 0)
    {
        let needed = space::least_to_build(&disk).saturating_add(more_bytes);
        ensure!(
            disk.free_bytes >= needed,
            NoRoom(format!(
                "the restored copy does not fit: the volume has {} MiB free and needs at least {} \
             MiB; enlarge it",
                disk.free_bytes / MIB,
                needed.div_ceil(MIB)
            ))
        );
    }
    Ok(())
}
