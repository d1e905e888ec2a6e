//! The limits of calls, backfills and watches.

use flower_api::{
    limits::{self, GIB, KIB, MIB},
    sizing,
};
use flower_engine::limits::BuildLimits;

use super::value;

/// Limits on calls and bundles, in bytes unless the name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallLimits {
    /// A worker's JavaScript heap.
    pub heap: u64,
    /// The wall time of one evaluation.
    pub wall_ms: u64,
    /// Its interrupts, each after about 10,000 operations.
    pub gas: u64,
    /// A call's arguments as JSON.
    pub args: u64,
    /// Its result as JSON.
    pub result: u64,
    /// One row as JSON.
    pub record: u64,
    /// A bundle's source.
    pub bundle: u64,
    /// The number of rows that a call reads.
    pub rows_read: u64,
    /// Their size.
    pub bytes_read: u64,
    /// The number of rows that a mutation writes.
    pub rows_written: u64,
    /// The size of its patch.
    pub bytes_written: u64,
    /// The number of ranges that a call opens.
    pub ranges: u64,
    /// The number of derived values that it evaluates.
    pub cells: u64,
    /// Mutations that may wait at the sequencer.
    pub queue: u64,
    /// Concurrent connections per port.
    pub connections: u64,
    /// Memory for responses that clients have not read yet.
    pub unread: u64,
}

impl CallLimits {
    /// The limits of one backfill batch, which grow in proportion to those of a call.
    fn batch(&self) -> BuildLimits {
        let (call, batch) = (Self::default(), BuildLimits::default());
        let scaled = |batch: u64, own: u64, usual: u64| batch * own.max(usual) / usual;
        BuildLimits {
            // A batch has two minutes, including its time in the queue.
            wall_ms: scaled(batch.wall_ms, self.wall_ms, call.wall_ms).min(60_000),
            gas: scaled(batch.gas, self.gas, call.gas),
            rows_read: scaled(batch.rows_read, self.rows_read, call.rows_read),
            bytes_read: scaled(batch.bytes_read, self.bytes_read, call.bytes_read),
            // This one also shrinks, because the patch is held in memory.
            patch_bytes: (2 * self.bytes_written).clamp(4 * MIB, limits::PEER_MESSAGE_BYTES / 2),
            ranges: scaled(batch.ranges, self.ranges, call.ranges),
            cells: scaled(batch.cells, self.cells, call.cells),
        }
    }

    /// Converts to the engine's limits.
    pub fn engine(&self) -> flower_engine::js::Limits {
        flower_engine::js::Limits {
            heap_bytes: self.heap,
            stack_bytes: limits::STACK_BYTES,
            gas: self.gas,
            wall_ms: self.wall_ms,
            args_bytes: self.args,
            result_bytes: self.result,
            record_bytes: self.record,
            rows_read: self.rows_read,
            bytes_read: self.bytes_read,
            rows_written: self.rows_written,
            patch_bytes: self.bytes_written,
            ranges: self.ranges,
            cells: self.cells,
            build: self.batch(),
            call_gas: None,
        }
    }
}

impl Default for CallLimits {
    fn default() -> Self {
        Self {
            heap: limits::HEAP_BYTES,
            wall_ms: limits::WALL_MS,
            gas: limits::GAS,
            args: limits::ARGS_BYTES,
            result: limits::RESULT_BYTES,
            record: limits::RECORD_BYTES,
            bundle: limits::BUNDLE_BYTES,
            rows_read: limits::ROWS_READ,
            bytes_read: limits::BYTES_READ,
            rows_written: limits::ROWS_WRITTEN,
            bytes_written: limits::PATCH_BYTES,
            ranges: limits::RANGES,
            cells: limits::CELLS,
            queue: limits::QUEUE as u64,
            connections: limits::CONNECTIONS as u64,
            unread: limits::UNREAD_BYTES,
        }
    }
}

/// Limits on watches, in bytes unless the name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchLimits {
    /// The number of watches on a node.
    pub watches: u64,
    /// The number of queries in one watch.
    pub queries: u64,
    /// The results in one update.
    pub step: u64,
    /// New watches per second.
    pub opens: u64,
    /// The pause between heartbeats on an idle watch.
    pub heartbeat_ms: u64,
    /// A client that reads nothing for this long is disconnected.
    pub stall_ms: u64,
}

impl Default for WatchLimits {
    fn default() -> Self {
        Self {
            watches: limits::WATCHES,
            queries: limits::WATCH_QUERIES,
            step: limits::WATCH_STEP_BYTES,
            opens: limits::WATCH_OPENS,
            heartbeat_ms: limits::WATCH_HEARTBEAT_MS,
            stall_ms: limits::CLIENT_STALL_MS,
        }
    }
}

pub(super) fn watch_limits(read: &mut value::Reader<'_>) -> WatchLimits {
    WatchLimits {
        watches: read.number("limit-watches", 1..=1_000_000),
        queries: read.number("limit-watch-queries", 1..=100_000),
        step: read.bytes("limit-watch-step", KIB..=256 * MIB),
        opens: read.number("limit-watch-opens", 1..=1_000_000),
        heartbeat_ms: read.number("watch-heartbeat-ms", 100..=15_000),
        stall_ms: read.number("client-stall-ms", 1_000..=600_000),
    }
}

pub(super) fn call_limits(read: &mut value::Reader<'_>) -> CallLimits {
    CallLimits {
        heap: read.bytes("limit-heap", sizing::HEAP),
        wall_ms: read.number("limit-wall-ms", 10..=60_000),
        gas: read.number("limit-gas", 100..=10_000_000),
        args: read.bytes("limit-args", KIB..=16 * MIB),
        result: read.bytes("limit-result", KIB..=64 * MIB),
        // A record and its key must fit in a snapshot frame.
        record: read.bytes("limit-record", KIB..=limits::FRAME_BYTES * 3 / 4),
        bundle: read.bytes("limit-bundle", KIB..=16 * MIB),
        rows_read: read.number("limit-rows-read", 1..=10_000_000),
        bytes_read: read.bytes("limit-bytes-read", KIB..=GIB),
        rows_written: read.number("limit-rows-written", 1..=1_000_000),
        // Any entry can be sent to a peer in one message.
        bytes_written: read.bytes("limit-bytes-written", KIB..=limits::PEER_MESSAGE_BYTES / 2),
        ranges: read.number("limit-ranges", 1..=1_000_000),
        cells: read.number("limit-cells", 1..=1_000_000),
        queue: read.number("limit-queue", 1..=1_000_000),
        connections: read.number("limit-connections", 1..=1_000_000),
        unread: read.bytes("limit-unread", MIB..=16 * GIB),
    }
}
