//! Notices that a file is written to between its validation and its import.

use std::{fs::File, io, time::SystemTime};

/// An open file with its earlier size and modification time. A file that takes its name is harmless.
pub(crate) struct Unchanged {
    file: File,
    size: u64,
    modified: SystemTime,
}

impl Unchanged {
    pub fn since_now(file: &File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        Ok(Self {
            file: file.try_clone()?,
            size: metadata.len(),
            modified: metadata.modified()?,
        })
    }

    /// Whether all that was read so far comes from the same contents.
    pub fn holds(&self) -> bool {
        let is_same = |now: std::fs::Metadata| {
            now.len() == self.size && now.modified().ok() == Some(self.modified)
        };
        self.file.metadata().is_ok_and(is_same)
    }
}
