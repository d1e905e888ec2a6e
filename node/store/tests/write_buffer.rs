//! The write buffer: commits beside new entries, and bulk inserts.

use std::{ops::Bound, sync::Arc};

use flower_engine::{Direction, PatchBuilder, Space, View, data::view::MemoryView};
use flower_store::{Disk, Payload, SimDisk, State};
use xxhash_rust::xxh3::xxh3_128;

use crate::common::{at, entry, open_state, put};

fn state() -> State {
    open_state(&(Arc::new(SimDisk::new(9)) as Arc<dyn Disk>))
}

fn rows(view: &dyn View) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (all, mut rows) = (Bound::Unbounded, Vec::new());
    view.scan(
        Space::Data,
        all,
        all,
        Direction::Forward,
        &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            true
        },
    )
    .unwrap();
    rows
}

/// Runs of adjacent keys and scattered keys, which are inserted, overwritten and deleted.
fn writes(index: u64) -> Payload {
    let mut patch = PatchBuilder::new();
    let (first, stride) = (index * 7_919 % 5_000, [1, 1, 37][index as usize % 3]);
    for n in 0..40 {
        let key = (first + n * stride).to_be_bytes().to_vec();
        match (index + n) % 11 {
            0 => patch.delete(Space::Data, key),
            _ => patch.put(Space::Data, key, vec![index as u8; 200]),
        }
    }
    entry(index, vec![patch])
}

#[test]
fn entries_applied_during_a_commit_stay_visible_and_are_counted_once() {
    let (mut state, mut model) = (state(), MemoryView::default());
    let (mut running, mut commits) = (None, 0);
    for index in 0..300 {
        let payload = writes(index);
        state.buffer(at(1, index), &payload).unwrap();
        payload
            .patches()
            .iter()
            .for_each(|patch| model.apply(patch));
        match running.take_if(|_| index % 7 == 0) {
            Some(written) => {
                state.finish_commit(written).unwrap();
                commits += 1;
            }
            None if running.is_none() => running = state.begin_commit().map(|c| c.write()),
            None => {}
        }
        let view = state.view();
        assert_eq!(view.applied(), Some(at(1, index)));
        assert!(rows(&*view) == rows(&model), "at {index}");
        assert_eq!(*view.totals(), view.recount().unwrap(), "at {index}");
    }
    assert!(commits >= 5, "{commits}");
}

#[test]
fn the_checksum_of_a_record_of_any_size_follows_the_stored_format() {
    for bytes in [0, 100, 245, 246, 247, 5_000] {
        let (mut state, value) = (state(), vec![7; bytes]);
        state
            .apply(at(1, 0), &put(&b"k"[..], value.clone()))
            .unwrap();
        let record = [&[Space::Data as u8][..], &1_u64.to_be_bytes(), b"k", &value].concat();
        assert_eq!(state.view().checksum(), xxh3_128(&record), "{bytes}");
    }
}
