//! The payload of a log entry: a batch of patches. Every state change, including deployments and
//! trims, is a patch computed by the leader, so applying an entry runs no application code.

use std::sync::Arc;

use flower_api::Revision;
use serde::{Deserialize, Serialize};

use super::{
    key::{Space, meta},
    view::Patch,
};

/// The format version, which is the first byte of an entry on disk and on the wire. A node rejects
/// an unknown format and leaves the entry untouched.
pub const FORMAT: u8 = 1;

/// An entry's purpose, for metrics and logs. It does not affect how the entry is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A batch of mutations.
    Mutations,
    /// Deletion of expired receipts.
    Trim,
    /// A deployment.
    Deploy,
    /// A change to the group's metadata, such as its owner or that it has formed.
    Mark,
    /// A step of an import.
    Import,
}

impl EntryKind {
    /// Whether such an entry can change the active deployment.
    pub fn may_deploy(self) -> bool {
        matches!(self, Self::Deploy | Self::Import)
    }
}

/// A log entry's payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The entry's purpose.
    pub kind: EntryKind,
    /// The last revision assigned when the batch was closed. It never decreases.
    pub revision: Revision,
    /// The leader's timestamp, in ms since 1970. Only a clock reset makes it decrease.
    pub stamp_ms: u64,
    /// Patches in commit order; later ones win.
    pub patches: Vec<Arc<Patch>>,
}

/// Why an entry could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadEntry {
    /// It has the format of another release.
    #[error("unsupported log entry format {0}; this version supports only format {FORMAT}")]
    UnknownFormat(u8),
    /// It is corrupt.
    #[error("corrupt log entry: {0}")]
    Damaged(String),
}

impl Entry {
    /// Bytes of all patches.
    pub fn size(&self) -> u64 {
        self.patches.iter().map(|p| p.size()).sum()
    }

    /// Whether the leader's clock was more than a second behind the timestamp, which then does not
    /// tell when the entry was written. Releases before 0.3.0 do not record this.
    pub fn is_ahead_of_clock(&self) -> bool {
        let last = self.patches.last();
        last.is_some_and(|patch| patch.get(Space::Meta, meta::CLOCK_BEHIND).is_some())
    }

    /// An upper bound on the length of [`Self::encode`], for keys and values below 2 MiB.
    pub fn encoded_size(&self) -> usize {
        let writes: usize = self.patches.iter().map(|p| p.writes().len() + 1).sum();
        self.size() as usize + 6 * writes + 32
    }

    /// Encodes the entry for disk and peers: a format byte, then postcard.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_after(Vec::with_capacity(self.encoded_size()))
    }

    /// Appends [`Self::encode`] to a buffer.
    ///
    /// # Panics
    /// Never: postcard cannot fail for these types.
    pub fn encode_after(&self, mut buffer: Vec<u8>) -> Vec<u8> {
        buffer.push(FORMAT);
        postcard::to_extend(self, &mut buffer).expect("postcard into a vector");
        buffer
    }

    /// The inverse of [`Entry::encode`].
    ///
    /// # Errors
    /// `BadEntry` for another format and for damaged bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadEntry> {
        let damaged = |why: &str| BadEntry::Damaged(why.to_owned());
        match bytes.split_first() {
            None => Err(damaged("it is empty")),
            Some((&FORMAT, body)) => {
                let (entry, rest) = postcard::take_from_bytes::<Self>(body)
                    .map_err(|e| damaged(&format!("{e:?}")))?;
                if !rest.is_empty() || !entry.patches.iter().all(|p| p.is_well_formed()) {
                    return Err(damaged("trailing bytes or unsorted writes"));
                }
                Ok(entry)
            }
            Some((&other, _)) => Err(BadEntry::UnknownFormat(other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::view::PatchBuilder;

    #[test]
    fn entries_round_trip_and_corruption_is_detected() {
        let mut patch = PatchBuilder::new();
        patch.put(Space::Data, &b"k"[..], &b"v"[..]);
        patch.delete(Space::Index, &b"i"[..]);
        let entry = Entry {
            kind: EntryKind::Mutations,
            revision: Revision(7),
            stamp_ms: 9,
            patches: vec![Arc::new(patch.seal())],
        };
        let bytes = entry.encode();
        assert_eq!(Entry::decode(&bytes).unwrap(), entry);
        assert!(Entry::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(Entry::decode(&[]).is_err());
        assert_eq!(Entry::decode(&[9, 1, 2]), Err(BadEntry::UnknownFormat(9)));
    }
}
