//! Compaction of the state file. redb reuses freed pages but rarely returns them, so the state is
//! rewritten as a snapshot would be, and a crash-safe rename replaces the old file. The copy
//! can be dense, so this also converts a plain file.

use flower_api::{
    capacity::{Compaction, CompactionResult, StorageFormat},
    limits::MIB,
};

use crate::{Disk, Fatal, OpenDir, StateView, Totals, Verified};

/// Page cache of the new file while it is written.
const CACHE_BYTES: u64 = 16 * MIB;

/// Estimated free space needed for the second copy.
pub(crate) fn needs_bytes(totals: &Totals) -> u64 {
    totals.stored_bytes() / 2 * 3 + totals.all_records() * 8 + 8 * MIB
}

/// Like [`needs_bytes`], for a copy of `view`.
pub fn needs_bytes_for(view: &StateView) -> u64 {
    match view.storage_format() {
        Some(StorageFormat::Dense) => view.encoded_bytes() / 2 * 3 + 8 * MIB,
        _ => needs_bytes(view.committed_totals()),
    }
}

/// Whether the file of `view` is plain, and `disk` asks for a dense one.
pub fn needs_conversion(disk: &dyn Disk, view: &StateView) -> bool {
    disk.wants_dense() && view.storage_format() == Some(StorageFormat::Plain)
}

impl OpenDir {
    /// Whether the state file has another format than the configured one.
    pub fn needs_conversion(&self) -> bool {
        needs_conversion(&**self.dir.disk(), &self.state.view())
    }

    /// Whether a compaction is scheduled, or a conversion is needed and can run. After a failure,
    /// only a scheduled compaction converts the file.
    pub fn is_compaction_due(&self) -> bool {
        let Compaction { pending, last } = self.dir.compaction();
        let disk = &**self.dir.disk();
        let has_space = || {
            let needed = needs_bytes_for(&self.state.view());
            disk.space().is_ok_and(|space| space.free >= needed)
        };
        let failed = last.is_some_and(|last| last.error.is_some());
        pending || (self.needs_conversion() && !failed && has_space())
    }

    /// Runs a compaction that [is due](Self::is_compaction_due). Call it before applying any entry. If the copy fails, the old
    /// file stays in use and the identity records why.
    ///
    /// # Errors
    /// When the disk fails while the identity is saved or the files are swapped.
    pub fn compact_if_pending(&mut self, now_ms: u64) -> Result<(), Fatal> {
        if !self.is_compaction_due() {
            return Ok(());
        }
        let (stats, before_bytes) = (self.state.stats(), self.state.disk_bytes());
        let mut result = CompactionResult {
            at_ms: now_ms,
            before_bytes,
            after_bytes: before_bytes,
            stored_bytes: stats.totals.stored_bytes(),
            error: Some("interrupted by a restart".to_owned()),
        };
        // Recorded first, so that a compaction that kills the process cannot cause a crash loop.
        self.record(result.clone())?;
        tracing::info!(
            result.before_bytes,
            result.stored_bytes,
            "compacting the state file"
        );
        match Verified::copy_of(self.state.view(), self.dir.disk().clone(), CACHE_BYTES) {
            Ok(copy) => {
                copy.install_compacted(&mut self.state)?;
                result.after_bytes = self.state.disk_bytes();
                result.error = None;
                tracing::info!(result.after_bytes, "compacted the state file");
            }
            Err(error) => {
                tracing::warn!(%error, "compaction failed; continuing with the old state file");
                result.error = Some(error.to_string());
            }
        }
        self.record(result)
    }

    fn record(&mut self, result: CompactionResult) -> Result<(), Fatal> {
        self.dir.set_compaction(Compaction {
            pending: false,
            last: Some(result),
        })
    }
}
