//! A Bloom filter over the keys in the write buffer. Most lookups are for other keys, and would
//! otherwise search every layer.

use flower_engine::{Patch, Space};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// With the 2,000 keys of a full buffer, about one lookup in twenty is a false positive.
const WORDS: usize = 256;

#[derive(Clone)]
pub(super) struct Filter(Box<[u64; WORDS]>);

impl Default for Filter {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl Filter {
    pub fn add(&mut self, patch: &Patch) {
        for write in patch.writes() {
            let (word, bits) = place(write.space, &write.key);
            self.0[word] |= bits;
        }
    }

    pub fn may_contain(&self, space: Space, key: &[u8]) -> bool {
        let (word, bits) = place(space, key);
        self.0[word] & bits == bits
    }
}

/// Both of a key's bits are in one word, so a lookup reads one cache line.
fn place(space: Space, key: &[u8]) -> (usize, u64) {
    let hash = xxh3_64_with_seed(key, space as u64);
    let bits = 1 << (hash % 64) | 1 << (hash / 64 % 64);
    ((hash >> 32) as usize % WORDS, bits)
}
