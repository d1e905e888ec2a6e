//! Snapshots, retention and restore drills. They run one at a time, beside log archiving.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, anyhow, bail};
use flower_api::backup::{Drill, Restored, TakeBackup, Target};
use flower_store::SnapshotReader;

use super::{
    audit, catalog,
    clock::TOLERANCE_MS,
    download::{Damaged, UNCOMPARED},
    format::{self, ChunkWriter, LOG, MANIFESTS, Manifest, PARTS, Pair},
    job::Tracker,
    leader::{Leader, no_snapshot},
    plan::Plan,
    store::{Folder, LONG_RETRY, SHORT_RETRY, retrying},
};
use crate::env::{Mono, ThreadId};

const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// The oldest snapshot that retention keeps, if it removes any, and the newest snapshot.
type Retained = (Option<Pair>, Option<Pair>);

impl Leader {
    pub(super) async fn keep_maintaining(&self) {
        let clock = &self.archive.env.clock;
        let (mut backoff, mut retry_at) = (MIN_BACKOFF, Mono::default());
        let mut pruned = Retained::default();
        loop {
            self.wake.notified().await;
            while let Some((call, job)) = self.next_request() {
                job.finish(&self.serve(call, &job).await);
            }
            if clock.mono() < retry_at || self.state.lock().log_error.is_some() {
                continue;
            }
            let result = self.run_schedules(&mut pruned).await;
            (retry_at, backoff) = match result {
                Ok(()) => (Mono::default(), MIN_BACKOFF),
                Err(_) => (clock.mono() + backoff, MAX_BACKOFF.min(2 * backoff)),
            };
            self.record(
                "backup maintenance",
                &mut self.state.lock().maintenance_error,
                &result,
            );
        }
    }

    fn next_request(&self) -> Option<(TakeBackup, Tracker)> {
        let state = self.state.lock();
        state
            .requests
            .iter()
            .find(|(_, job)| job.is_running())
            .cloned()
    }

    async fn serve(&self, call: TakeBackup, job: &Tracker) -> Result<()> {
        retrying(SHORT_RETRY, || self.archive_log(true)).await?;
        if call.verify {
            return self.drill(job).await;
        }
        self.audit(&self.archive.timeline().await?.patient())
            .await?;
        let name = Some(call.name);
        let snapshots = self.state.lock().catalog.snapshots();
        let snapshot = match snapshots.into_iter().find(|known| known.name == name) {
            Some(known) => known,
            None => self.snapshot(name, job).await?.summary(),
        };
        job.update(|job| job.snapshot = Some(snapshot));
        Ok(())
    }

    async fn run_schedules(&self, pruned: &mut Retained) -> Result<()> {
        if !self.state.lock().audited {
            self.archive_log(false).await?;
            self.audit(&self.archive.timeline().await?).await?;
        }
        let timetable = self.timetable().await?;
        let now_ms = self.now_ms();
        let snapshot_due = {
            let state = self.state.lock();
            let last = state.catalog.last_snapshot(now_ms);
            let last_ms = last.map(|last| last.point.time_ms());
            // Without a sound snapshot the log is useless, so a suspension does not skip that one.
            state.snapshot_wanted
                || state.catalog.needs_snapshot()
                || state.has_outdated_key()
                || timetable.is_snapshot_due(last_ms, now_ms)
        };
        if snapshot_due {
            self.snapshot(None, &Tracker::default()).await?;
        }
        let last_ms = self.state.lock().drill.as_ref().map(|last| last.at_ms);
        // A drill that a fast clock has dated in the future does not count.
        let last_ms = last_ms.filter(|ms| *ms <= self.now_ms() + TOLERANCE_MS);
        if self.timetable().await?.is_drill_due(last_ms, self.now_ms()) {
            // A failure is reported as the drill's result.
            let _ = self.drill(&Tracker::default()).await;
        }
        if self.retained() != *pruned {
            *pruned = self.prune().await?;
        }
        Ok(())
    }

    async fn snapshot(&self, name: Option<String>, job: &Tracker) -> Result<Manifest> {
        let archive = &self.archive;
        // Nothing is uploaded unless the archive is known to be this group's.
        retrying(SHORT_RETRY, || self.archive_log(false)).await?;
        let timeline = archive.timeline().await?.patient();
        let (point, view) = self.current().await?;
        if let Some(why) = view.damage() {
            bail!(no_snapshot(why));
        }
        let (id, parts) = (point.id(), timeline.child(PARTS));
        let mut manifest = Manifest {
            name,
            point,
            parts: 0,
            bytes: 0,
            stored_bytes: view.totals().stored_bytes(),
            verified: true,
            keys: Vec::new(),
        };
        let uploaded = tokio::select! {
            done = self.upload_parts(SnapshotReader::new(view), &parts, &mut manifest, job) => done,
            why = archive.consensus.hold().ended() => Err(anyhow!("the snapshot was {why}")),
        };
        if let Err(error) = uploaded {
            // If this fails too, retention removes the parts after the next snapshot.
            let _ = parts
                .delete(move |name| Pair::parse(name) == Some(id))
                .await;
            return Err(error);
        }
        // Confirms leadership, and extends the archived log past the snapshot.
        retrying(LONG_RETRY, || self.archive_log(true)).await?;
        let encoded = format::encode(&manifest)?;
        let _listing = self.listing.lock().await;
        archive
            .upload(&timeline.child(MANIFESTS), &id.manifest(), encoded)
            .await?;
        let (revision, bytes) = (manifest.point.revision.0, manifest.bytes);
        info!(revision, bytes, "uploaded a backup snapshot");
        let mut state = self.state.lock();
        state.snapshot_wanted = false;
        state.catalog.manifests.push(manifest.clone());
        Ok(manifest)
    }

    /// Compresses each part while the one before it is uploaded.
    pub(super) async fn upload_parts(
        &self,
        reader: SnapshotReader,
        parts: &Folder,
        manifest: &mut Manifest,
        job: &Tracker,
    ) -> Result<()> {
        job.update(|job| job.total_bytes = reader.total_bytes());
        let compress = async |reader| {
            let env = &self.archive.env;
            env.run_on(ThreadId::Backup, || next_part(reader)).await?
        };
        let mut next = compress(reader).await?;
        while let Some((bytes, reader)) = next {
            let (name, done) = (
                manifest.point.id().part(manifest.parts),
                reader.sent_bytes(),
            );
            let bytes = self.seal(parts, &name, bytes, &mut manifest.keys).await?;
            manifest.parts += 1;
            manifest.bytes += bytes.len() as u64;
            let upload = self.archive.upload(parts, &name, bytes);
            // An upload that was cancelled could land after the parts have been deleted.
            let (compressed, uploaded) = tokio::join!(compress(reader), upload);
            uploaded?;
            next = compressed?;
            job.update(|job| job.done_bytes = done.min(job.total_bytes));
        }
        Ok(())
    }

    fn retained(&self) -> Retained {
        let state = self.state.lock();
        let catalog = &state.catalog;
        let ids = catalog.manifests.iter().map(|manifest| manifest.point.id());
        let retention_ms = self.archive.settings.retention_ms;
        let oldest = state.timetable.as_ref().and_then(|timetable| {
            catalog.oldest_needed(&timetable.snapshots, retention_ms, self.now_ms())
        });
        (oldest, ids.max())
    }

    /// Deletes what has expired, and the parts of interrupted snapshots.
    async fn prune(&self) -> Result<Retained> {
        let (group, timeline) = (self.archive.group().await?, self.archive.timeline().await?);
        // Nothing is deleted on the strength of a snapshot that is no longer in the store, or from
        // an archive that has changed hands.
        self.audit(&timeline).await?;
        self.claim(None).await?;
        self.current().await?;
        let _listing = self.listing.lock().await;
        let (oldest, newest) = self.retained();
        let manifests = timeline.child(MANIFESTS);
        if let Some(oldest) = oldest {
            self.state.lock().catalog.forget_before(oldest);
            manifests.delete(named(move |id| id < oldest)).await?;
            timeline
                .child(LOG)
                .delete(named(move |range| range.1 <= oldest.0))
                .await?;
            for recovery in catalog::timelines(&group).await? {
                if recovery < self.archive.recovery()? {
                    let old = catalog::timeline_folder(&group, recovery);
                    old.child(MANIFESTS).delete(|_| true).await?;
                    old.delete(|_| true).await?;
                }
            }
        }
        let kept = BTreeSet::from_iter(manifests.list(None, |name, _| Pair::parse(name)).await?);
        let unused = move |id| Some(id) < newest && !kept.contains(&id);
        timeline.child(PARTS).delete(named(unused)).await?;
        Ok((oldest, newest))
    }

    /// Lists the window's objects, then restores the latest archived state and discards it. The
    /// download compares its checksum with the one that the live state had at the same log entry.
    async fn drill(&self, job: &Tracker) -> Result<()> {
        let began_at = self.archive.consensus.view().revision();
        let result = self.restore_and_discard(job).await;
        let drill = Drill {
            at_ms: self.now_ms(),
            revision: result
                .as_ref()
                .map_or(began_at, |restored| restored.revision),
            error: result.as_ref().err().map(|error| format!("{error:#}")),
        };
        match &drill.error {
            Some(error) => error!(error, "the restore drill failed"),
            None => info!(revision = drill.revision.0, "the restore drill passed"),
        }
        self.state.lock().drill = Some(drill);
        result.map(|restored| job.update(|job| job.restored = Some(restored)))
    }

    async fn restore_and_discard(&self, job: &Tracker) -> Result<Restored> {
        let (env, consensus) = (&self.archive.env, &self.archive.consensus);
        let loss = self
            .audit(&self.archive.timeline().await?.patient())
            .await?;
        let damage = self.state.lock().catalog.data_damage();
        if let Some(why) = loss.or(audit::summary(&damage)) {
            bail!(why);
        }
        let has_outdated_key = self.state.lock().has_outdated_key();
        if has_outdated_key || self.state.lock().catalog.needs_snapshot() {
            self.snapshot(None, &Tracker::default()).await?;
        }
        let (root, cluster) = (
            self.archive.root().await?.patient(),
            self.archive.cluster()?,
        );
        let group = consensus.me().group;
        let mut plan = Plan::new(&root, cluster, group, Target::Latest, &*env.clock).await?;
        let downloaded = super::restore::download(env, consensus, &mut plan, job).await;
        self.state.lock().snapshot_wanted |= match &downloaded {
            Ok((_, restored)) => restored.warnings.iter().any(|why| why != UNCOMPARED),
            Err(error) => error.is::<Damaged>(),
        };
        let (state, restored) = downloaded?;
        env.run_on(ThreadId::Backup, move || drop(state)).await?;
        if restored.warnings == [UNCOMPARED] {
            bail!(
                "the archive restores completely, but this node's state file is damaged, so the \
                 two cannot be compared; replace the node"
            );
        }
        audit::summary(&restored.warnings).map_or(Ok(restored), |why| Err(anyhow!(why)))
    }
}

/// The next compressed part of a snapshot, and the reader of the rest.
fn next_part(mut reader: SnapshotReader) -> Result<Option<(Vec<u8>, SnapshotReader)>> {
    let mut chunk = ChunkWriter::new()?;
    while !chunk.is_full()
        && let Some(frame) = reader.next()
    {
        chunk.push(&frame?)?;
    }
    Ok(chunk.finish()?.map(|bytes| (bytes, reader)))
}

/// Matches object names by their numbers. Foreign names never match.
fn named(matches: impl Fn(Pair) -> bool) -> impl Fn(&str) -> bool {
    move |name| Pair::parse(name).is_some_and(&matches)
}
