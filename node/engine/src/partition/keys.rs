//! Translation of the engine's keys into the stored keys of a partition.
//!
//! In the data spaces, the leading `_\0` becomes `NAME\0`. Metadata and deployment keys have no
//! such prefix, so named partitions put `/NAME\0` before them. The keys of `_` do not change.
//! [`shards`] describes the keys of receipts.

use bytes::Bytes;

use super::{
    canary,
    catalog::{List, TENANCIES},
    catch_up,
    flag::Flag,
};
use crate::{
    Patch, PatchBuilder, ReadSet, Space, View, ViewError, Write,
    data::{
        key::{Key, join, meta},
        partition::Partition,
    },
    deploy::{Backfill, layout},
    txn::receipt::shards,
};

/// The range of the engine's keys in the data spaces.
pub(super) const ROOT_START: &[u8] = b"_\0";
const ROOT_END: &[u8] = b"_\x01";

/// Metadata that belongs to the group.
const GROUP_META: [&[u8]; 9] = [
    meta::FORMED,
    meta::TRIMMED,
    meta::REVISION,
    meta::STAMP,
    meta::CLOCK_BEHIND,
    meta::OWNER,
    meta::FEATURE_LEVEL,
    meta::JOBS_HELD,
    meta::MIGRATION_HISTORY,
];

pub(super) fn is_metadata(space: Space) -> bool {
    matches!(space, Space::Meta | Space::Deploy)
}

/// The partition name in a stored key, and the rest of the key. `None` for the metadata of `_`
/// and of the group, and for the receipt expiry index.
pub fn owner_of(space: Space, key: &[u8]) -> Option<(&str, &[u8])> {
    let key = match space {
        Space::ReceiptsByAge => return None,
        Space::Meta | Space::Deploy => key.strip_prefix(b"/")?,
        Space::Receipts => shards::unprefixed(key),
        _ => key,
    };
    let end = key.iter().position(|byte| *byte == 0)?;
    Some((str::from_utf8(&key[..end]).ok()?, &key[end + 1..]))
}

/// The name of the partition that a stored metadata key describes, including its tenancy record.
pub fn metadata_owner(space: Space, key: &[u8]) -> Option<&[u8]> {
    match key.strip_prefix(b"/") {
        _ if !is_metadata(space) => None,
        Some(rest) => rest.split(|byte| *byte == 0).next(),
        None => key.strip_prefix(TENANCIES)?.strip_prefix(b"\0"),
    }
}

impl Partition {
    /// A stored key of a named partition; the inverse of [`owner_of`].
    pub(super) fn prefixed(&self, space: Space, rest: &[u8]) -> Vec<u8> {
        match space {
            Space::Receipts => shards::key(self.name(), rest),
            _ => self.joined(space, b"\0", rest),
        }
        .into_vec()
    }

    /// The exclusive bounds of a named partition's stored keys. For receipts, the range also holds
    /// those of other partitions.
    pub(super) fn range(&self, space: Space) -> [Key; 2] {
        match space {
            Space::Receipts => shards::bounds(self.name()),
            _ => [self.joined(space, b"\0", b""), self.end(space)],
        }
    }

    /// Whether a stored key belongs to this partition.
    pub fn owns(&self, space: Space, key: &[u8]) -> bool {
        owner_of(space, key).is_some_and(|(name, _)| name == self.name())
    }

    #[inline]
    fn joined(&self, space: Space, separator: &[u8; 1], rest: &[u8]) -> Key {
        let name = self.name().as_bytes();
        match is_metadata(space) {
            true => join([b"/", name, separator, rest]),
            false => join([name, separator, rest]),
        }
    }

    /// The first stored key after this partition's.
    pub(super) fn end(&self, space: Space) -> Key {
        match self.is_root() {
            true => join([ROOT_END]),
            false => self.joined(space, b"\x01", b""),
        }
    }

    /// Translates a range bound. Bounds outside the engine's keys become the partition's limits.
    pub(super) fn bound(&self, space: Space, key: &[u8]) -> Key {
        if is_metadata(space) {
            return self.joined(space, b"\0", key);
        }
        match key.strip_prefix(ROOT_START) {
            Some(rest) => self.joined(space, b"\0", rest),
            None if key < ROOT_START => join([self.name().as_bytes()]),
            None => self.end(space),
        }
    }

    /// The stored form of one of the engine's keys; `None` if it is stored unchanged.
    pub(super) fn key(&self, space: Space, key: &[u8]) -> Option<Key> {
        match space {
            _ if self.is_root() => None,
            Space::Meta if GROUP_META.contains(&key) => None,
            Space::Deploy if key.starts_with(layout::SHARED) => None,
            // A mutation's receipt already has the right partition; an imported one has `_`.
            Space::Receipts => Some(shards::key(self.name(), key.strip_prefix(ROOT_START)?)),
            Space::ReceiptsByAge => {
                let (time, receipt) = key.split_at(key.len().min(8));
                Some(join([time, &self.key(Space::Receipts, receipt)?]))
            }
            _ => Some(self.bound(space, key)),
        }
    }

    fn key_bytes(&self, space: Space, key: &Bytes) -> Bytes {
        match self.key(space, key) {
            Some(stored) => Bytes::copy_from_slice(&stored),
            None => key.clone(),
        }
    }

    /// Translates a read set that was recorded over [`Self::view`].
    pub fn reads(&self, reads: ReadSet) -> ReadSet {
        if self.is_root() {
            return reads;
        }
        reads.map(
            |space, key| self.key_bytes(space, key),
            |space, bound| {
                let bound = bound.map_or_else(|| self.end(space), |key| self.bound(space, key));
                Bytes::copy_from_slice(&bound)
            },
        )
    }

    /// Translates a patch that was made over [`Self::view`] of `group`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn patch(&self, group: &dyn View, patch: &Patch) -> Result<Patch, ViewError> {
        if self.is_root() {
            return Ok(patch.clone());
        }
        let mut extra = PatchBuilder::new();
        let mut writes = Vec::with_capacity(patch.writes().len());
        for Write { space, key, value } in patch.writes() {
            self.update_lists(&mut extra, *space, key, value.as_deref());
            if *space == Space::Meta {
                catch_up::follow_write(group, self, patch, key, &mut extra)?;
            }
            let value = match (space, value) {
                (Space::Deploy, Some(bundle)) => {
                    Some(layout::share(group, key, bundle, &mut extra)?)
                }
                _ => value.clone(),
            };
            writes.push(Write {
                space: *space,
                key: self.key_bytes(*space, key),
                value,
            });
        }
        writes.extend_from_slice(extra.seal().writes());
        writes.sort_unstable_by(|a, b| (a.space, &a.key).cmp(&(b.space, &b.key)));
        Ok(Patch::from_sorted(writes))
    }

    /// Updates the group's lists for a write to this partition's metadata.
    pub(super) fn update_lists(
        &self,
        patch: &mut PatchBuilder,
        space: Space,
        key: &[u8],
        value: Option<&[u8]>,
    ) {
        let exists = value.is_some();
        match (space, key) {
            (Space::Deploy, hash) => List::Users(hash).set(patch, self, exists),
            (Space::Meta, meta::BUILD) => {
                let ready = value.is_some_and(|json| {
                    serde_json::from_slice::<Backfill>(json)
                        .is_ok_and(|backfill| backfill.is_ready())
                });
                List::Backfilling.set(patch, self, exists && !ready);
                List::Staged.set(patch, self, ready);
            }
            (Space::Meta, canary::KEY) => Flag::Canaries.set(patch, self, exists),
            (Space::Meta, meta::BUILD_FAILED) => List::Failed.set(patch, self, exists),
            (Space::Meta, meta::ACTIVE | meta::SWEEP) if exists => {
                List::Unswept.set(patch, self, true)
            }
            (Space::Meta, meta::IMPORTED) if exists => {
                List::Outdated.set(patch, self, true);
                List::Unswept.set(patch, self, true);
            }
            _ => {}
        }
    }
}
