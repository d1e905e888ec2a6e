//! Arbitrary metadata in the state file is either rejected or accepted, without a panic.

use redb::Durability;

use super::*;
use crate::{
    SimDisk, backend,
    disk::FileName,
    fuzz::{Depth, fuzz},
    state,
};

const COUNT: u32 = 2_000;

fn at(index: u64) -> LogPosition {
    LogPosition {
        term: 300,
        leader: 1 << 60,
        index,
    }
}

/// Writes corrupted values under one of the store's own keys.
fn damaged(seed: u64, key: &'static [u8], valid: &[Vec<u8>]) {
    let disk = SimDisk::new(seed);
    let found = backend::open(&disk, FileName::State, 1 << 20, &state::make_tables).unwrap();
    let (open, registry) = (Arc::new(found.open), Arc::default());
    let cache = Arc::new(ValueCache::new(1 << 16));
    let tally = fuzz(
        seed,
        valid,
        COUNT,
        |_| {},
        |bytes| {
            let mut txn = open.db.begin_write().unwrap();
            txn.set_durability(Durability::None).unwrap();
            txn.open_table(OWN).unwrap().insert(key, bytes).unwrap();
            txn.commit().unwrap();
            match StateView::newest(&open, &cache, &registry, None) {
                Ok(_) => Depth::Whole,
                Err(redb::Error::Corrupted(why)) if why.contains("is damaged") => Depth::Header,
                Err(other) => panic!("{other}"),
            }
        },
    );
    tally.must_be_deep();
}

#[test]
fn corrupt_metadata_does_not_panic() {
    let full = StateMetadata {
        applied: Some(at(70_000)),
        revision: 900,
        totals: Totals {
            checksum: 1 << 100,
            records: [1_000; Space::ALL.len()],
            bytes: [1 << 40; Space::ALL.len()],
        },
        installed: Some(at(9)),
        images: 3,
    };
    let valid = [StateMetadata::default(), full].map(|one| postcard::to_vec(&one).unwrap());
    damaged(1, own::STANDING, &valid);
}

#[test]
fn a_corrupt_configuration_does_not_panic() {
    let of = |bytes: &[u8]| postcard::to_vec(&(at(70_000), bytes)).unwrap();
    damaged(2, own::MEMBERSHIP, &[of(b""), of(&[7; 200])]);
}
