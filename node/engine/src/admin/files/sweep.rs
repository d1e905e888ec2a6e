//! Decides when an object without a row may be deleted. Pure.
//!
//! A sweep records such objects in a [`Mark`]. A grace period later, every upload among them has got
//! its row or failed, and the mark is confirmed. Once no backup can reach a time before that, the mark
//! expires. Its objects are deleted another grace period later, which lets a restore finish that began
//! just in time. Each step looks at the rows again.

use serde::{Deserialize, Serialize};

use super::Unused;

const TIME_DIGITS: usize = 12;
const NAME_DIGITS: usize = 36;

/// The last part of a new object's key.
pub fn object_name(now_ms: u64, random: [u8; 12]) -> String {
    format!("{now_ms:0TIME_DIGITS$x}{}", hex::encode(random))
}

/// When the upload of an object began; `None` unless its key ends in an [`object_name`].
pub fn created_ms(key: &str) -> Option<u64> {
    let name = key.rsplit('/').next()?;
    let is_name = name.len() == NAME_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    u64::from_str_radix(name.get(..TIME_DIGITS).filter(|_| is_name)?, 16).ok()
}

/// Objects that had no row at some time. Marks are kept in the file store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Mark {
    generation: String,
    /// Once it is confirmed, a time from which the objects have had no row.
    unused_ms: u64,
    /// When this was written, by the node's clock.
    written_ms: u64,
    stage: Stage,
    objects: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Stage {
    New,
    Confirmed,
    Expired,
}

impl Mark {
    /// The keys of its objects.
    pub fn objects(&self) -> &[String] {
        &self.objects
    }
}

/// Times to which a backup can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The earliest.
    pub from_ms: u64,
    /// The latest; `None` while a group still extends it.
    pub to_ms: Option<u64>,
}

/// The backups of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restorable {
    /// The configured retention.
    pub retention_ms: u64,
    /// The times that the archives of all groups cover, which can be much older.
    pub spans: Vec<Span>,
}

/// The circumstances of one sweep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sweep {
    /// Its start by the node's clock.
    pub now_ms: u64,
    /// Its start by the store's clock.
    pub store_ms: u64,
    /// The grace period. It is also the margin for clocks that disagree.
    pub grace_ms: u64,
    /// `None` if the cluster takes no backups.
    pub backups: Option<Restorable>,
}

/// The decision about a mark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SweepDecision {
    /// It stays.
    Wait,
    /// It is removed, and its objects stay.
    Forget,
    /// This one takes its place.
    Replace(Mark),
    /// These objects are deleted, and then the mark.
    Delete(Vec<String>),
}

impl Sweep {
    /// The mark for objects that were found unused before `now_ms`.
    pub fn mark(&self, unused: Unused, now_ms: u64) -> Mark {
        Mark {
            generation: unused.generation,
            unused_ms: now_ms,
            written_ms: now_ms,
            stage: Stage::New,
            objects: unused.objects,
        }
    }

    /// Whether a mark that the store dates to `stored_ms` has waited long enough, by both clocks.
    pub fn is_due(&self, mark: &Mark, stored_ms: u64) -> bool {
        let age_ms = (self.now_ms.saturating_sub(mark.written_ms))
            .min(self.store_ms.saturating_sub(stored_ms));
        let wait_ms = match &self.backups {
            Some(backups) if mark.stage == Stage::Confirmed => backups.retention_ms,
            _ => self.grace_ms,
        };
        let mut spans = self.spans_with_rows(mark, stored_ms);
        age_ms >= wait_ms && spans.all(|span| span.to_ms.is_some())
    }

    /// `current` has those of the mark's objects that are unused at `now_ms`.
    pub fn decide(
        &self,
        mark: &Mark,
        stored_ms: u64,
        current: &Unused,
        now_ms: u64,
    ) -> SweepDecision {
        if !self.is_due(mark, stored_ms) {
            return SweepDecision::Wait;
        }
        let ends = self.spans_with_rows(mark, stored_ms);
        let last_ms = ends.filter_map(|span| span.to_ms).max();
        let is_later = |at_ms: u64| last_ms.is_none_or(|last| at_ms > last + self.grace_ms);
        let is_garbage =
            |key: &&String| current.objects.contains(key) && created_ms(key).is_some_and(is_later);
        let objects = Vec::from_iter(mark.objects.iter().filter(is_garbage).cloned());
        if current.generation != mark.generation || objects.is_empty() {
            return SweepDecision::Forget;
        }
        let (stage, unused_ms) = match (mark.stage, &self.backups) {
            (Stage::Expired, _) | (Stage::New, None) => return SweepDecision::Delete(objects),
            (Stage::New, Some(_)) => (Stage::Confirmed, now_ms),
            (Stage::Confirmed, _) => (Stage::Expired, mark.unused_ms.max(stored_ms)),
        };
        SweepDecision::Replace(Mark {
            generation: mark.generation.clone(),
            unused_ms,
            written_ms: now_ms,
            stage,
            objects,
        })
    }

    /// The spans that begin when the mark's objects may still have had rows.
    fn spans_with_rows(&self, mark: &Mark, stored_ms: u64) -> impl Iterator<Item = &Span> {
        let safe_ms = match mark.stage {
            // No span holds up a confirmation.
            Stage::New => 0,
            Stage::Confirmed => mark.unused_ms.max(stored_ms).saturating_add(self.grace_ms),
            Stage::Expired => mark.unused_ms.saturating_add(self.grace_ms),
        };
        let spans = self.backups.iter().flat_map(|backups| &backups.spans);
        spans.filter(move |span| span.from_ms < safe_ms)
    }
}
