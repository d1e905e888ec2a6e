//! The resource limits and measured cost of an evaluation. The engine does not measure time; the
//! node sets the [`Deadline`] flag.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use flower_api::{Revision, limits};

/// The names of the settings behind the limits, for error messages.
pub mod setting {
    macro_rules! settings {
        ($($name:ident = $text:literal,)*) => {
            $(#[allow(missing_docs)] pub const $name: &str = $text;)*
            /// All of them; each must be a setting of the node.
            pub const ALL: &[&str] = &[$($text),*];
        };
    }
    settings! {
        HEAP = "FLOWER_LIMIT_HEAP",
        GAS = "FLOWER_LIMIT_GAS",
        WALL_MS = "FLOWER_LIMIT_WALL_MS",
        ARGS = "FLOWER_LIMIT_ARGS",
        RESULT = "FLOWER_LIMIT_RESULT",
        RECORD = "FLOWER_LIMIT_RECORD",
        BUNDLE = "FLOWER_LIMIT_BUNDLE",
        ROWS_READ = "FLOWER_LIMIT_ROWS_READ",
        BYTES_READ = "FLOWER_LIMIT_BYTES_READ",
        ROWS_WRITTEN = "FLOWER_LIMIT_ROWS_WRITTEN",
        BYTES_WRITTEN = "FLOWER_LIMIT_BYTES_WRITTEN",
        RANGES = "FLOWER_LIMIT_RANGES",
        CELLS = "FLOWER_LIMIT_CELLS",
    }
}

/// The limits of one evaluation. Each is a node setting, in bytes unless stated otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// JavaScript heap of an isolate.
    pub heap_bytes: u64,
    /// JavaScript stack; the thread's own must be at least four times as large.
    pub stack_bytes: u64,
    /// Interrupts, each about 10,000 operations.
    pub gas: u64,
    /// Wall time in milliseconds; enforced through the [`Deadline`].
    pub wall_ms: u64,
    /// Arguments as JSON.
    pub args_bytes: u64,
    /// Result as JSON.
    pub result_bytes: u64,
    /// One row as JSON.
    pub record_bytes: u64,
    /// Rows read, including index entries scanned.
    pub rows_read: u64,
    /// Bytes of keys and rows read.
    pub bytes_read: u64,
    /// Rows written.
    pub rows_written: u64,
    /// Bytes of the patch.
    pub patch_bytes: u64,
    /// Ranges opened.
    pub ranges: u64,
    /// Evaluations of derived values.
    pub cells: u64,
    /// The limits that replace these in backfills and imports.
    pub build: BuildLimits,
    /// The gas limit of a call. Set only in the limits of a backfill.
    pub call_gas: Option<u64>,
}

/// The limits of one backfill or import batch. They are larger than those of a call, because
/// computing a value and all its dependencies from scratch can cost far more than an incremental
/// update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BuildLimits {
    /// Replaces [`Limits::wall_ms`].
    pub wall_ms: u64,
    /// Replaces [`Limits::gas`].
    pub gas: u64,
    /// Replaces [`Limits::rows_read`].
    pub rows_read: u64,
    /// Replaces [`Limits::bytes_read`].
    pub bytes_read: u64,
    /// Replaces [`Limits::patch_bytes`].
    pub patch_bytes: u64,
    /// Replaces [`Limits::ranges`].
    pub ranges: u64,
    /// Replaces [`Limits::cells`].
    pub cells: u64,
}

impl Limits {
    /// The gas limit of one derived function. It is lower than a call's, so that an infinite loop
    /// fails the same way in every context and its reader can continue. Backfills use the same
    /// limit; otherwise they could create values that no mutation can maintain.
    pub(crate) fn cell_gas(&self) -> u64 {
        (self.call_gas.unwrap_or(self.gas) / 10).max(1)
    }

    /// The limits of a backfill, which are never lower than those of a call.
    #[must_use]
    pub fn for_build(&self) -> Self {
        let build = &self.build;
        Self {
            wall_ms: build.wall_ms.max(self.wall_ms),
            gas: build.gas.max(self.gas),
            rows_read: build.rows_read.max(self.rows_read),
            bytes_read: build.bytes_read.max(self.bytes_read),
            patch_bytes: build.patch_bytes.max(self.patch_bytes),
            ranges: build.ranges.max(self.ranges),
            cells: build.cells.max(self.cells),
            call_gas: Some(self.gas),
            ..*self
        }
    }
}

impl Default for BuildLimits {
    fn default() -> Self {
        Self {
            wall_ms: limits::BUILD_WALL_MS,
            gas: limits::BUILD_GAS,
            rows_read: limits::BUILD_ROWS_READ,
            bytes_read: limits::BUILD_BYTES_READ,
            patch_bytes: limits::BUILD_PATCH_BYTES,
            ranges: limits::BUILD_RANGES,
            cells: limits::BUILD_CELLS,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            heap_bytes: limits::HEAP_BYTES,
            stack_bytes: limits::STACK_BYTES,
            gas: limits::GAS,
            wall_ms: limits::WALL_MS,
            args_bytes: limits::ARGS_BYTES,
            result_bytes: limits::RESULT_BYTES,
            record_bytes: limits::RECORD_BYTES,
            rows_read: limits::ROWS_READ,
            bytes_read: limits::BYTES_READ,
            rows_written: limits::ROWS_WRITTEN,
            patch_bytes: limits::PATCH_BYTES,
            ranges: limits::RANGES,
            cells: limits::CELLS,
            build: BuildLimits::default(),
            call_gas: None,
        }
    }
}

/// A flag that the node sets when an evaluation exceeds its wall time. The script stops at its next
/// interrupt poll or large allocation.
#[derive(Debug, Clone, Default)]
pub struct Deadline(Arc<AtomicBool>);

impl Deadline {
    /// A deadline that passes when `flag` is set.
    pub fn new(flag: Arc<AtomicBool>) -> Self {
        Self(flag)
    }
    /// One that never passes; gas alone bounds the evaluation.
    pub fn never() -> Self {
        Self::default()
    }
    /// Whether it has passed.
    pub fn passed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The time and random seed of an evaluation, assigned on admission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// `now` of the evaluation, milliseconds since 1970.
    pub now_ms: u64,
    /// The revision that a mutation writes, or that a query reads.
    pub revision: Revision,
    /// Seed of `tx.random()` and `Math.random()`.
    pub seed: u64,
}

/// The revision, timestamp and seed assigned to a command on admission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommandStamp {
    /// The revision. A failed command leaves a gap.
    pub revision: Revision,
    /// The timestamp, in ms since 1970. It is never below that of an earlier command.
    pub now_ms: u64,
    /// The leader's wall clock, in ms since 1970. Expiry uses this, because after the clock has
    /// jumped ahead, `now_ms` stays ahead until real time catches up.
    pub wall_ms: u64,
    /// The seed for random numbers.
    pub seed: u64,
}

impl From<CommandStamp> for Stamp {
    fn from(assigned: CommandStamp) -> Self {
        let CommandStamp {
            revision,
            now_ms,
            seed,
            ..
        } = assigned;
        Self {
            now_ms,
            revision,
            seed,
        }
    }
}

/// The resources that an evaluation used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Rows read and index entries scanned.
    pub rows_read: u64,
    /// Bytes of keys and rows read.
    pub bytes_read: u64,
    /// Rows inserted, changed or deleted.
    pub rows_written: u64,
    /// Ranges opened.
    pub ranges: u64,
    /// Evaluations of derived values.
    pub cells: u64,
    /// The greatest height of a stored cell whose height or value changed; 0 if there is none.
    pub height: u64,
    /// The readers of spanning windows that were examined. This is the only maintenance cost that
    /// grows with the number of such readers.
    pub spans: u64,
    /// Interrupts, each about 10,000 operations.
    pub gas: u64,
}

/// Names the limit, if that is why JSON could not be parsed.
pub fn too_deep(error: &impl std::fmt::Display) -> Option<&'static str> {
    let is_too_deep = error.to_string().contains("recursion limit");
    is_too_deep.then_some("nested too deeply; the limit is 126 levels")
}
