//! Deletes the snapshots and log that have expired. No single wrong clock can expire the history.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::Result;
use flower_api::schedule::Schedule;
use parking_lot::Mutex;

use crate::archive::{
    Archive,
    base::Base,
    catalog::{self, Catalog},
    clock::TOLERANCE_MS,
    format::{LOG, MANIFESTS, Manifest, PARTS, Pair},
    inventory::Inventory,
    origin::Ownership,
    term::Term,
};

/// How late a scheduled snapshot may be before the time in between stops counting.
const LATE_MS: u64 = 3_600_000;

/// The oldest snapshot that retention keeps, if it removes any, and the newest snapshot.
type Retained = (Option<Pair>, Option<Pair>);

pub(crate) struct Retention {
    archive: Arc<Archive>,
    term: Arc<Term>,
    ownership: Arc<Ownership>,
    inventory: Arc<Inventory>,
    /// The result of the last pruning.
    pruned: Mutex<Retained>,
}

impl Retention {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            term: base.term.clone(),
            ownership: base.ownership.clone(),
            inventory: base.inventory.clone(),
            pruned: Mutex::default(),
        }
    }

    /// Sends no request unless a snapshot has expired or been added.
    pub async fn enforce(&self, schedule: &Schedule) -> Result<()> {
        if self.retained(schedule) != *self.pruned.lock() {
            let retained = self.prune(schedule).await?;
            *self.pruned.lock() = retained;
        }
        Ok(())
    }

    fn retained(&self, schedule: &Schedule) -> Retained {
        let catalog = self.inventory.catalog();
        let ids = catalog.manifests.iter().map(|manifest| manifest.point.id());
        let retention_ms = self.archive.settings.retention_ms;
        let oldest = catalog.oldest_needed(schedule, retention_ms, self.archive.now_ms());
        (oldest, ids.max())
    }

    /// Deletes what has expired, and the parts of interrupted snapshots.
    async fn prune(&self, schedule: &Schedule) -> Result<Retained> {
        let (group, timeline) = (self.archive.group().await?, self.archive.timeline().await?);
        // Nothing is deleted on the strength of a snapshot that is no longer in the store, or from
        // an archive that has changed hands.
        self.inventory.audit(&timeline).await?;
        self.ownership.claim(None).await?;
        self.term.current().await?;
        let _listing = self.inventory.listing.lock().await;
        let (oldest, newest) = self.retained(schedule);
        let manifests = timeline.child(MANIFESTS);
        if let Some(oldest) = oldest {
            self.inventory.forget_before(oldest);
            manifests.delete(named(move |id| id < oldest)).await?;
            timeline
                .child(LOG)
                .delete(named(move |range| range.1 <= oldest.0))
                .await?;
            for recovery in catalog::timelines(&group).await? {
                if recovery < self.archive.timeline_number()? {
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
}

/// Matches object names by their numbers. Foreign names never match.
fn named(matches: impl Fn(Pair) -> bool) -> impl Fn(&str) -> bool {
    move |name| Pair::parse(name).is_some_and(&matches)
}

impl Catalog {
    /// The newest snapshot, ignoring those that a fast clock has dated in the future.
    pub(crate) fn last_snapshot(&self, now_ms: u64) -> Option<&Manifest> {
        let past = |manifest: &&Manifest| manifest.point.time_ms() <= now_ms + TOLERANCE_MS;
        let manifests = self.manifests.iter().filter(past);
        manifests.max_by_key(|manifest| manifest.point.time_ms())
    }

    /// Forgets the snapshots before `oldest`, and their damage.
    pub(crate) fn forget_before(&mut self, oldest: Pair) {
        self.manifests.retain(|kept| kept.point.id() >= oldest);
        self.broken.retain(|id, _| *id >= oldest);
        self.holes.retain(|hole| hole.1 > oldest.0);
    }

    /// The oldest snapshot needed to restore the last `retention_ms`, if one is that old.
    ///
    /// Older ones are deleted, so it must have been verified. It must be that old by the store's
    /// clock and by the leader's. For the latter, the time from one snapshot to the next counts only
    /// as far as the schedule explains it.
    pub(crate) fn oldest_needed(
        &self,
        schedule: &Schedule,
        retention_ms: u64,
        now_ms: u64,
    ) -> Option<Pair> {
        let store_cutoff_ms = self.head_ms?.checked_sub(retention_ms)?;
        let (mut age_ms, mut later_ms) = (0, now_ms);
        let oldest = self.manifests.iter().rev().find(|manifest| {
            let point = &manifest.point;
            let at_ms = point.time_ms();
            let due_ms = schedule.next(at_ms).map_or(u64::MAX, |due| due + LATE_MS);
            age_ms += later_ms.min(due_ms).saturating_sub(at_ms);
            later_ms = at_ms;
            let stored_ms = self.manifest_ms.get(&point.id());
            manifest.verified
                && age_ms >= retention_ms
                && stored_ms.is_some_and(|ms| *ms <= store_cutoff_ms)
        });
        oldest.map(|manifest| manifest.point.id())
    }
}
