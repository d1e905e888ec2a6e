//! Translation of the engine's keys into the stored keys of a partition.
//!
//! In the data spaces, the leading `_\0` becomes `NAME\0`. Metadata and deployment keys have no
//! such prefix, so named partitions put `/NAME\0` before them. The keys of `_` do not change.

use std::borrow::Cow;

use bytes::Bytes;

use super::{Partition, catalog::List};
use crate::{
    Patch, PatchBuilder, ReadSet, Space, View, ViewError, Write,
    data::key::meta,
    deploy::{Build, layout},
};

/// The range of the engine's keys in the data spaces.
pub(super) const ROOT_START: &[u8] = b"_\0";
const ROOT_END: &[u8] = b"_\x01";

/// Metadata that belongs to the group.
const GROUP_META: [&[u8]; 6] = [
    meta::FORMED,
    meta::TRIMMED,
    meta::REVISION,
    meta::STAMP,
    meta::OWNER,
    meta::FEATURE_LEVEL,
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
        _ => key,
    };
    let end = key.iter().position(|byte| *byte == 0)?;
    Some((str::from_utf8(&key[..end]).ok()?, &key[end + 1..]))
}

impl Partition {
    /// A stored key of a named partition; the inverse of [`owner_of`].
    pub(super) fn prefixed(&self, space: Space, rest: &[u8]) -> Vec<u8> {
        let slash: &[u8] = if is_metadata(space) { b"/" } else { b"" };
        [slash, self.name().as_bytes(), b"\0", rest].concat()
    }

    /// The first stored key after this partition's.
    pub(super) fn end(&self, space: Space) -> Cow<'static, [u8]> {
        if self.is_root() {
            return ROOT_END.into();
        }
        let mut end = self.prefixed(space, b"");
        end.pop();
        end.push(1);
        end.into()
    }

    /// Translates a range bound. Bounds outside the engine's keys become the partition's limits.
    pub(super) fn bound<'a>(&self, space: Space, key: &'a [u8]) -> Cow<'a, [u8]> {
        if is_metadata(space) {
            return self.prefixed(space, key).into();
        }
        match key.strip_prefix(ROOT_START) {
            Some(_) if self.is_root() => key.into(),
            Some(rest) => self.prefixed(space, rest).into(),
            None if key < ROOT_START => self.name().as_bytes().to_vec().into(),
            None => self.end(space),
        }
    }

    /// The stored form of one of the engine's keys.
    pub(super) fn key<'a>(&self, space: Space, key: &'a [u8]) -> Cow<'a, [u8]> {
        match space {
            _ if self.is_root() => key.into(),
            Space::Meta if GROUP_META.contains(&key) => key.into(),
            Space::Deploy if key.starts_with(layout::SHARED) => key.into(),
            // A mutation's receipt already has the right partition; an imported one has `_`.
            Space::Receipts if !key.starts_with(ROOT_START) => key.into(),
            Space::ReceiptsByAge => {
                let (time, receipt) = key.split_at(key.len().min(8));
                [time, &self.key(Space::Receipts, receipt)].concat().into()
            }
            _ => self.bound(space, key),
        }
    }

    fn key_bytes(&self, space: Space, key: &Bytes) -> Bytes {
        match self.key(space, key) {
            Cow::Borrowed(_) => key.clone(),
            Cow::Owned(key) => key.into(),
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
                bound.into_owned().into()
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
                    serde_json::from_slice::<Build>(json).is_ok_and(|build| build.is_ready())
                });
                List::Backfilling.set(patch, self, exists && !ready);
                List::Staged.set(patch, self, ready);
            }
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
