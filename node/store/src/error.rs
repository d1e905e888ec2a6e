//! Storage errors, with human-readable messages. [`Fatal`] stops the node and is the only error of
//! writers. [`OpenError`] means that a file could not be opened.

use std::{fmt::Display, io};

use crate::disk::FileName;

/// A read or write failed, and the file must not be used again. The node stops; on restart it
/// resumes from the durable state or finds the directory broken.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Fatal(String);

impl Fatal {
    /// A failure with `file` while doing `what` ("applying entry 7").
    pub(crate) fn with(file: FileName, what: impl Display, cause: impl Display) -> Self {
        let cause = cause.to_string();
        let advice = if cause.contains("os error 28") || cause.contains("No space left") {
            "The volume is full: enlarge it or free space on it, then start the node again"
        } else {
            "The node will exit; no acknowledged write is lost while a majority of the group \
             survives"
        };
        Self(format!("{file}: {what} failed: {cause}. {advice}"))
    }

    /// A failure that does not concern a single file.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// Why a file could not be opened. The file is unchanged.
#[derive(Debug, Clone, thiserror::Error)]
pub enum OpenError {
    /// Written by another version of the program.
    #[error(
        "{file} has format {found}; this version supports only format {known}. The file is \
         left untouched; run the version that wrote it"
    )]
    UnknownFormat {
        /// The file.
        file: FileName,
        /// Its format.
        found: u64,
        /// The format of this program.
        known: u64,
    },
    /// The contents are corrupt.
    #[error("{file} cannot be read: {why}. {}", advice(why))]
    Damaged {
        /// The file.
        file: FileName,
        /// What is wrong with it.
        why: String,
    },
    /// The directory does not belong to this node.
    #[error("{0}")]
    Refused(String),
    /// The disk failed.
    #[error("{file} cannot be opened: {why}")]
    Io {
        /// The file.
        file: FileName,
        /// The system's error.
        why: String,
    },
}

/// The checksums may be what is wrong, as in a copy of the two files from different moments.
fn advice(why: &str) -> &'static str {
    match why.contains(crate::pages::MISMATCH) {
        true => {
            "Stop the node, delete state.redb.checksums and start it again, which verifies the \
             file. If that fails too, treat its data as lost and replace the member"
        }
        false => "Treat its data as lost and replace the member",
    }
}

impl OpenError {
    pub(crate) fn io(file: FileName, error: &io::Error) -> Self {
        Self::Io {
            file,
            why: error.to_string(),
        }
    }

    pub(crate) fn damaged(file: FileName, why: impl Display) -> Self {
        Self::Damaged {
            file,
            why: why.to_string(),
        }
    }

    /// Distinguishes I/O errors from corruption.
    pub(crate) fn from_redb(file: FileName, error: redb::Error) -> Self {
        match error {
            redb::Error::Io(e)
                if !matches!(
                    e.kind(),
                    io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
                ) =>
            {
                Self::io(file, &e)
            }
            other => Self::damaged(file, other),
        }
    }
}
