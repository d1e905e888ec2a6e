//! All limits, with compile-time checks of their relations. Values are in bytes unless stated
//! otherwise. A constant that names a node setting is that setting's default.

/// One kibibyte.
pub const KIB: u64 = 1 << 10;
/// One mebibyte.
pub const MIB: u64 = 1 << 20;
/// One gibibyte.
pub const GIB: u64 = 1 << 30;

/// Arguments of a call (`FLOWER_LIMIT_ARGS`).
pub const ARGS_BYTES: u64 = MIB;
/// Values in a call's arguments, including nested ones. More are allowed if there are six bytes of
/// text for each. A small value takes a hundred times its text in memory.
pub const ARGS_VALUES: usize = 100_000;
/// Result of a call (`FLOWER_LIMIT_RESULT`).
pub const RESULT_BYTES: u64 = 8 * MIB;
/// A larger result is not kept in the receipt; the receipt says so.
pub const RECEIPT_RESULT_BYTES: u64 = 64 * KIB;
/// One record (`FLOWER_LIMIT_RECORD`). redb copies large values with their neighbours.
pub const RECORD_BYTES: u64 = 256 * KIB;
/// Encoded index or record key.
pub const KEY_BYTES: u64 = 4 * KIB;
/// A bundle (`FLOWER_LIMIT_BUNDLE`).
pub const BUNDLE_BYTES: u64 = 8 * MIB;
/// A bundle that fits a ConfigMap.
pub const CONFIG_MAP_BUNDLE_BYTES: u64 = 900 * KIB;
/// Rows read by one call (`FLOWER_LIMIT_ROWS_READ`).
pub const ROWS_READ: u64 = 32_000;
/// Rows written by one mutation (`FLOWER_LIMIT_ROWS_WRITTEN`).
pub const ROWS_WRITTEN: u64 = 16_000;
/// Bytes read by one call (`FLOWER_LIMIT_BYTES_READ`).
pub const BYTES_READ: u64 = 16 * MIB;
/// Bytes of one mutation's patch (`FLOWER_LIMIT_BYTES_WRITTEN`).
pub const PATCH_BYTES: u64 = 16 * MIB;
/// Ranges opened by one call (`FLOWER_LIMIT_RANGES`).
pub const RANGES: u64 = 4_096;
/// Derived values evaluated by one call (`FLOWER_LIMIT_CELLS`).
pub const CELLS: u64 = 10_000;
/// Longest path of derived values that read each other.
pub const HEIGHT: usize = 128;
/// Fields of the key of a derived value.
pub const KEY_FIELDS: usize = 8;
/// A batch (one log entry) is closed at this size.
pub const BATCH_BYTES: u64 = MIB;
/// A frame of a peer message or a snapshot.
pub const FRAME_BYTES: u64 = MIB;
/// Largest message between peers: one entry may hold one patch over the batch size.
pub const PEER_MESSAGE_BYTES: u64 = 64 * MIB;
/// JavaScript heap of a worker (`FLOWER_LIMIT_HEAP`).
pub const HEAP_BYTES: u64 = 32 * MIB;
/// JavaScript stack. A nested call takes about 0.7 KiB of it with GCC 12, and 1.8 KiB with GCC 16.
pub const STACK_BYTES: u64 = 512 * KIB;
/// Wall time of one evaluation in milliseconds (`FLOWER_LIMIT_WALL_MS`).
pub const WALL_MS: u64 = 1_000;
/// Interrupts (each about 10,000 operations) of one evaluation (`FLOWER_LIMIT_GAS`).
pub const GAS: u64 = 20_000;
/// Wall time of one backfill batch in milliseconds.
pub const BUILD_WALL_MS: u64 = 10 * WALL_MS;
/// Gas of one backfill batch.
pub const BUILD_GAS: u64 = 10 * GAS;
/// Rows read by one backfill batch.
pub const BUILD_ROWS_READ: u64 = 1_000_000;
/// Bytes read by one backfill batch.
pub const BUILD_BYTES_READ: u64 = 256 * MIB;
/// Bytes written by one backfill batch.
pub const BUILD_PATCH_BYTES: u64 = 2 * PATCH_BYTES;
/// Ranges opened by one backfill batch.
pub const BUILD_RANGES: u64 = 100_000;
/// Derived values evaluated by one backfill batch.
pub const BUILD_CELLS: u64 = 100_000;
/// Indexes of a table.
pub const INDEXES: usize = 32;
/// Fields of an index.
pub const INDEX_FIELDS: usize = 16;
/// Tables of an application.
pub const TABLES: usize = 1_000;
/// Mutations queued at the sequencer (`FLOWER_LIMIT_QUEUE`); more is 429.
pub const QUEUE: usize = 1_024;
/// Concurrent connections per port (`FLOWER_LIMIT_CONNECTIONS`).
pub const CONNECTIONS: usize = 2_048;
/// Total size of the responses that clients have not read yet (`FLOWER_LIMIT_UNREAD`).
pub const UNREAD_BYTES: u64 = 64 * MIB;
/// Idempotency key, characters.
pub const KEY_CHARS: usize = 255;
/// How long receipts are kept by default, in milliseconds (24 h).
pub const RECEIPT_RETENTION_MS: u64 = 24 * 3_600 * 1_000;
/// Allowed values of `FLOWER_RECEIPT_RETENTION_MS`: up to a year.
pub const RECEIPT_RETENTION: std::ops::RangeInclusive<u64> = 1_000..=365 * 24 * 3_600 * 1_000;
/// Log bytes between two log compactions (`FLOWER_SNAPSHOT_AFTER_LOG_BYTES`).
pub const SNAPSHOT_AFTER_LOG_BYTES: u64 = 16 * MIB;
/// Allowed values of `FLOWER_SNAPSHOT_AFTER_LOG_BYTES`.
pub const SNAPSHOT_AFTER_LOG: std::ops::RangeInclusive<u64> = MIB..=1_024 * GIB;
/// Applied bytes that trigger a checkpoint.
pub const CHECKPOINT_BYTES: u64 = 4 * MIB;
/// Milliseconds that trigger a checkpoint, if [`CHECKPOINT_BYTES`] is not reached first.
pub const CHECKPOINT_MS: u64 = 1_000;
/// Memory for recently written keys on a node without a memory limit
/// (`FLOWER_RECENT_WRITES_BYTES`).
pub const RECENT_BYTES: u64 = 8 * MIB;
/// Memory for cached query results on a node without a memory limit (`FLOWER_QUERY_CACHE_BYTES`).
pub const QUERY_CACHE_BYTES: u64 = 16 * MIB;
/// Queries of one watch (`FLOWER_LIMIT_WATCH_QUERIES`).
pub const WATCH_QUERIES: u64 = 1_000;
/// Watches that a node serves at a time (`FLOWER_LIMIT_WATCHES`).
pub const WATCHES: u64 = 1_024;
/// Size of the results in one watch update (`FLOWER_LIMIT_WATCH_STEP`).
pub const WATCH_STEP_BYTES: u64 = 8 * MIB;
/// Watches that may be opened in a second (`FLOWER_LIMIT_WATCH_OPENS`).
pub const WATCH_OPENS: u64 = 100;
/// Heartbeat interval of an idle watch, in milliseconds (`FLOWER_WATCH_HEARTBEAT_MS`).
pub const WATCH_HEARTBEAT_MS: u64 = 10_000;
/// A client that reads none of its pending data for this many milliseconds is disconnected
/// (`FLOWER_CLIENT_STALL_MS`).
pub const CLIENT_STALL_MS: u64 = 30_000;
/// A node is ready while it lags the last known commit by at most this many milliseconds.
pub const READY_LAG_MS: u64 = 5_000;
/// Mutations are rejected when free space falls below this percentage of the volume.
pub const RESERVE_PERCENT: u64 = 5;
/// Bounds on that reserve. Writes in flight and trims need no more on a large volume, which may be
/// a laptop's whole disk.
pub const RESERVE_BYTES: std::ops::RangeInclusive<u64> = 64 * MIB..=1_024 * MIB;

const _: () = assert!(RECORD_BYTES < FRAME_BYTES, "a record fits a frame");
const _: () = assert!(FRAME_BYTES <= PEER_MESSAGE_BYTES);
const _: () = assert!(
    BUILD_PATCH_BYTES + BATCH_BYTES < PEER_MESSAGE_BYTES,
    "any entry can be sent"
);
const _: () = assert!(PATCH_BYTES <= BUILD_PATCH_BYTES);
const _: () = assert!(RECEIPT_RESULT_BYTES < RECORD_BYTES, "a receipt is a record");
const _: () = assert!(CONFIG_MAP_BUNDLE_BYTES < BUNDLE_BYTES);

/// The reserve for a file system of `capacity` bytes.
pub fn reserve(capacity: u64) -> u64 {
    let (least, most) = (*RESERVE_BYTES.start(), *RESERVE_BYTES.end());
    (capacity / 100 * RESERVE_PERCENT).clamp(least, most)
}

/// Parses a byte count: an integer with an optional `Ki`, `Mi` or `Gi` suffix.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let units = [("Ki", 10), ("Mi", 20), ("Gi", 30)];
    let found = units
        .iter()
        .find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, *shift)));
    let (digits, shift) = found.unwrap_or((text, 0));
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_share_between_two_bounds() {
        let reserves = [100, 10_000, 1_000_000].map(|mib| reserve(mib * MIB) / MIB);
        assert_eq!(reserves, [64, 500, 1_024]);
    }
}
