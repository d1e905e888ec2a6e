//! Compaction of the state file. redb reuses freed pages but rarely returns them, so the state is
//! rewritten as a snapshot would be, and a crash-safe rename replaces the old file.

use flower_api::{
    capacity::{Compaction, CompactionResult},
    limits::MIB,
};

use crate::{Fatal, OpenDir, Totals, Verified};

/// Page cache of the new file while it is written.
const CACHE_BYTES: u64 = 16 * MIB;

/// Estimated free space needed for the second copy.
pub fn needs_bytes(totals: &Totals) -> u64 {
    totals.stored_bytes() / 2 * 3 + totals.all_records() * 8 + 8 * MIB
}

impl OpenDir {
    /// Runs a scheduled compaction. Call it before applying any entry. If the copy fails, the old
    /// file stays in use and the identity records why.
    ///
    /// # Errors
    /// When the disk fails while the identity is saved or the files are swapped.
    pub fn compact_if_pending(&mut self, now_ms: u64) -> Result<(), Fatal> {
        if !self.dir.compaction().pending {
            return Ok(());
        }
        let stats = self.state.stats();
        let mut result = CompactionResult {
            at_ms: now_ms,
            before_bytes: stats.file_bytes,
            after_bytes: stats.file_bytes,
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
                result.after_bytes = self.state.stats().file_bytes;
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
