//! Settings that [`super::Config`] lacks. That type is public, so it cannot gain fields.

use flower_api::capacity::StorageFormat;

use super::{Given, value::Reader};

/// The options of a group's write path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteOptions {
    /// The longest time that a batch of mutations stays open, in milliseconds.
    pub batch_wait_ms: u64,
    /// Whether timers and queues are held.
    pub hold_jobs: bool,
}

impl WriteOptions {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        Self {
            batch_wait_ms: read.number("batch-wait-ms", 0..=1_000),
            hold_jobs: read.one_of("hold-jobs", &["false", "true"]) == "true",
        }
    }

    /// The values in settings that [`super::Config::from_given`] has accepted.
    pub fn of(given: &Given) -> Self {
        Self::read(&mut Reader::new(given))
    }
}

impl Default for WriteOptions {
    fn default() -> Self {
        Self::of(&Given::default())
    }
}

/// The format that `FLOWER_STORAGE_FORMAT` demands, if any.
pub fn storage_format(given: &Given) -> Option<StorageFormat> {
    read_storage_format(&mut Reader::new(given))
}

pub(super) fn read_storage_format(read: &mut Reader<'_>) -> Option<StorageFormat> {
    let name = read.one_of("storage-format", &["auto", "plain", "dense"]);
    let mut formats = [StorageFormat::Plain, StorageFormat::Dense].into_iter();
    formats.find(|format| format.name() == name)
}
