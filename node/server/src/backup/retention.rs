//! Decides which snapshots have expired. No single wrong clock can expire the history.

use super::{
    catalog::Catalog,
    clock::TOLERANCE_MS,
    format::{Manifest, Pair},
};
use crate::config::Schedule;

/// How late a scheduled snapshot may be before the time in between stops counting.
const LATE_MS: u64 = 3_600_000;

impl Catalog {
    /// The newest snapshot, ignoring those that a fast clock has dated in the future.
    pub(super) fn last_snapshot(&self, now_ms: u64) -> Option<&Manifest> {
        let past = |manifest: &&Manifest| manifest.point.time_ms() <= now_ms + TOLERANCE_MS;
        let manifests = self.manifests.iter().filter(past);
        manifests.max_by_key(|manifest| manifest.point.time_ms())
    }

    /// Forgets the snapshots before `oldest`, and their damage.
    pub(super) fn forget_before(&mut self, oldest: Pair) {
        self.manifests.retain(|kept| kept.point.id() >= oldest);
        self.broken.retain(|id, _| *id >= oldest);
        self.holes.retain(|hole| hole.1 > oldest.0);
    }

    /// The oldest snapshot needed to restore the last `retention_ms`, if one is that old.
    ///
    /// Older ones are deleted, so it must have been verified. It must be that old by the store's
    /// clock and by the leader's. For the latter, the time from one snapshot to the next counts only
    /// as far as the schedule explains it.
    pub(super) fn oldest_needed(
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
