//! The stored keys of named partitions' receipts.
//!
//! Every mutation adds a receipt. If they were ordered by partition, each would rewrite a page of its
//! own. Instead, partitions are hashed to a few shards, and each shard is ordered by the time in the
//! idempotency key, so a group appends at few places. In return, listing a partition's receipts
//! reads its whole shard.
//!
//! A key is the shard (one byte), the time (four bytes), and then `NAME\0SUBJECT\0KEY`.

use xxhash_rust::xxh3::xxh3_64;

use super::key_time_ms;
use crate::data::key::{Key, join};

/// Part of the stored format, like the hash function.
const SHARDS: u8 = 32;
/// The first byte of shard 0. Partition names are ASCII, so no other key starts this high.
const FIRST: u8 = 0x80;
const PREFIX_BYTES: usize = 5;

fn shard(name: &str) -> u8 {
    FIRST + (xxh3_64(name.as_bytes()) % u64::from(SHARDS)) as u8
}

/// The bytes before the partition's name in a receipt's key.
pub(crate) fn prefix(name: &str, idempotency_key: &[u8]) -> [u8; PREFIX_BYTES] {
    // The time only keeps recent receipts together, so it may wrap.
    let [a, b, c, d] = (key_time_ms(idempotency_key).unwrap_or(0) as u32).to_be_bytes();
    [shard(name), a, b, c, d]
}

/// The stored key of the receipt `SUBJECT\0KEY`.
pub(crate) fn key(name: &str, receipt: &[u8]) -> Key {
    let idempotency_key = receipt.rsplit(|byte| *byte == 0).next().unwrap_or_default();
    join([
        &prefix(name, idempotency_key),
        name.as_bytes(),
        b"\0",
        receipt,
    ])
}

/// A stored key without its prefix. The keys of `_` have none.
pub(crate) fn unprefixed(key: &[u8]) -> &[u8] {
    match key.first() {
        Some(FIRST..) => key.get(PREFIX_BYTES..).unwrap_or_default(),
        _ => key,
    }
}

/// The exclusive bounds of the shard that holds a partition's receipts.
pub(crate) fn bounds(name: &str) -> [Key; 2] {
    let shard = shard(name);
    [shard, shard + 1].map(|byte| join([&[byte]]))
}
