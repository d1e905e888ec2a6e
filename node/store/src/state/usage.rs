//! Allocated and fragmented bytes of the state file. redb counts them by reading every page while
//! it blocks writers, so only small files are measured. The others are estimated from the totals.

use flower_api::capacity::StorageFormat;

use crate::{backend::OpenFile, damage, view::StateView};

/// Files up to this size are measured.
pub(super) const MEASURED_FILE_BYTES: u64 = 32 << 20;
/// A leaf page stores the end offsets of each key and value.
const RECORD_OVERHEAD_BYTES: u64 = 8;
/// Allocated bytes per byte of records, for B-tree pages that are two thirds full.
const TYPICAL_RATIO: f64 = 1.5;
/// In a smaller file, redb's own pages distort the measured ratio.
const REPRESENTATIVE_BYTES: u64 = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// Bytes of the pages in use.
    pub allocated: u64,
    /// Bytes of free pages, and unused bytes in the others.
    pub fragmented: u64,
    /// Bytes of the records at that time.
    records: u64,
}

fn record_bytes(view: &StateView) -> u64 {
    let entries = match view.storage_format() {
        Some(StorageFormat::Dense) => 0,
        _ => view.committed_totals().all_records(),
    };
    view.encoded_bytes() + entries * RECORD_OVERHEAD_BYTES
}

impl Usage {
    pub fn measure(open: &OpenFile) -> Option<Self> {
        if open.damage.get().is_some() {
            return None;
        }
        let txn = open.db.begin_write().ok()?;
        let stats = damage::contain(|| Ok(txn.stats()?));
        let aborted = damage::contain(|| Ok(txn.abort()?));
        let record = |error: &redb::Error| _ = open.damage.record_error(error);
        let stats = stats.inspect_err(record).ok().filter(|_| aborted.is_ok())?;
        Some(Self {
            allocated: stats.allocated_pages() * stats.page_size() as u64,
            fragmented: stats.fragmented_bytes(),
            records: stats.stored_bytes() + stats.metadata_bytes(),
        })
    }

    /// The last measurement of a small file, or else an estimate that extrapolates it. The holes of
    /// the file, by which its length exceeds its disk space, are no fragmentation.
    pub fn current(
        measured: Option<Self>,
        [file_bytes, disk_bytes]: [u64; 2],
        view: &StateView,
    ) -> Self {
        if let Some(exact) = measured.filter(|_| file_bytes <= MEASURED_FILE_BYTES) {
            let fragmented = (exact.fragmented).min(disk_bytes.saturating_sub(exact.records));
            return Self {
                fragmented,
                ..exact
            };
        }
        let ratio = measured
            .filter(|one| one.records >= REPRESENTATIVE_BYTES)
            .map_or(TYPICAL_RATIO, |one| {
                one.allocated as f64 / one.records as f64
            });
        let records = record_bytes(view);
        Self {
            allocated: disk_bytes.min((records as f64 * ratio) as u64),
            fragmented: disk_bytes.saturating_sub(records),
            records,
        }
    }
}
