//! The stored totals and quota of a partition's files.

use bytes::Bytes;

use super::record::Row;
use crate::error::ViewError;

/// The value of [`meta::FILE_USAGE`](super::key::meta::FILE_USAGE).
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FileUsage {
    pub files: u64,
    pub bytes: u64,
}

impl FileUsage {
    pub fn decode(stored: Option<Bytes>) -> Result<Self, ViewError> {
        match stored.as_deref().map(<[u8]>::as_chunks) {
            None => Ok(Self::default()),
            Some((&[files, bytes], [])) => Ok(Self {
                files: u64::from_be_bytes(files),
                bytes: u64::from_be_bytes(bytes),
            }),
            Some(_) => Err(ViewError("the totals of files are corrupt".into())),
        }
    }

    /// The record to store, or `None` to delete it.
    pub fn encode(self) -> Option<Bytes> {
        let numbers = [self.files, self.bytes].map(u64::to_be_bytes);
        (self.files > 0).then(|| numbers.concat().into())
    }

    pub fn plus(self, row: &Row) -> Self {
        Self {
            files: self.files + 1,
            bytes: self.bytes.saturating_add(size_of_file(row)),
        }
    }

    pub fn minus(self, row: &Row) -> Self {
        Self {
            files: self.files.saturating_sub(1),
            bytes: self.bytes.saturating_sub(size_of_file(row)),
        }
    }
}

pub(crate) fn size_of_file(row: &Row) -> u64 {
    let size = row.get("size").and_then(|size| size.as_f64());
    size.unwrap_or_default() as u64
}

/// Decodes the value of [`meta::FILE_QUOTA`](super::key::meta::FILE_QUOTA).
pub(crate) fn decode_quota(stored: Option<Bytes>) -> Result<Option<u64>, ViewError> {
    let decode = |bytes: Bytes| bytes[..].try_into().map(u64::from_be_bytes);
    let quota = stored.map(decode).transpose();
    quota.map_err(|_| ViewError("the quota of files is corrupt".into()))
}
