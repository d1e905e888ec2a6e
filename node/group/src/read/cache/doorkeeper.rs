//! The query cache's admission filter. It keeps queries that are asked only once from using memory
//! and evicting popular results.

use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

use super::key::Key;

const SLOTS: usize = 1 << 15;

/// Hashes of recently evaluated queries. A collision only admits a result early or late.
#[derive(Debug, Default)]
pub(super) struct Doorkeeper(Vec<u32>);

impl Doorkeeper {
    /// Records `key`, and returns whether it was seen recently.
    pub fn admits(&mut self, key: &Key) -> bool {
        self.0.resize(SLOTS, 0);
        let hash = FxBuildHasher.hash_one(key);
        let tag = (hash >> 32) as u32;
        std::mem::replace(&mut self.0[hash as usize % SLOTS], tag) == tag
    }
}
