//! The state file: totals, read views, caches, checkpoints, and the cost of long-held views.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::Revision;
use flower_engine::{PatchBuilder, Space, View, data::view::MemoryView};
use flower_store::{Disk, FileName, Payload, SimDisk, Totals};

use crate::common::{self, at, committed, entry, open_dir, open_log, open_state, padded, put};

fn disk() -> (SimDisk, Arc<dyn Disk>) {
    let sim = SimDisk::new(9);
    (sim.clone(), Arc::new(sim))
}

#[test]
fn totals_match_a_recount_after_every_entry() {
    let (_, disk) = disk();
    let mut state = open_state(&disk);
    let mut model = MemoryView::default();
    let mut checksums = std::collections::BTreeSet::new();
    for index in 0..60 {
        let record = committed(index);
        let applied = state.apply(record.position, &record.payload).unwrap();
        assert_eq!(applied.position, record.position);
        if let Payload::Entry(entry) = &record.payload {
            entry.patches.iter().for_each(|p| model.apply(p));
        }
        let view = state.view();
        assert_eq!(view.applied(), Some(record.position));
        assert_eq!(view.recount().unwrap(), *view.totals(), "at {index}");
        let (mut bytes, mut records) = (0, 0);
        for (space, key, value) in model.entries() {
            assert_eq!(view.get(space, key).unwrap().as_ref(), Some(value));
            bytes += (key.len() + value.len()) as u64;
            records += 1;
        }
        assert_eq!(view.totals().stored_bytes(), bytes);
        assert_eq!(view.totals().all_records(), records);
        checksums.insert(view.checksum());
    }
    assert!(checksums.len() > 40, "it moves with the state");
    let stats = state.stats();
    assert_eq!(stats.receipts, stats.totals.records_in(Space::Receipts));
    assert!(stats.receipts > 0 && stats.receipt_bytes > 0);
}

#[test]
fn receipt_lookups_match_a_model_across_commits() {
    let (_, disk) = disk();
    let (mut state, mut model) = (open_state(&disk), MemoryView::default());
    let mut keys = vec![Vec::new()];
    for first in [0, b'_', 0x80, 0x81, u8::MAX] {
        keys.push(vec![first]);
        keys.extend([0, 1, 2, u8::MAX].map(|second| vec![first, second]));
    }
    // The write buffer is committed every 256 entries.
    for index in 0..1_600 {
        let (key, mut patch) = (&keys[index * 7 % keys.len()], PatchBuilder::new());
        match (index / 256 + index % 13) % 3 {
            0 => patch.put(Space::Receipts, key.clone(), index.to_string()),
            _ => patch.delete(Space::Receipts, key.clone()),
        }
        model.apply(&patch.clone().seal());
        let payload = entry(index as u64, vec![patch]);
        state.apply(at(1, index as u64), &payload).unwrap();
        for key in &keys {
            let found = state.view().get(Space::Receipts, key).unwrap();
            let expected = model.get(Space::Receipts, key).unwrap();
            assert_eq!(found, expected, "{key:?} at {index}");
        }
    }
}

#[test]
fn the_checksum_depends_only_on_the_content() {
    let sum = |payloads: &[Payload]| {
        let (_, disk) = disk();
        let mut state = open_state(&disk);
        for (index, payload) in payloads.iter().enumerate() {
            state.apply(at(1, index as u64), payload).unwrap();
        }
        *state.view().totals()
    };
    let mut gone = PatchBuilder::new();
    gone.delete(Space::Data, &b"b"[..]);
    let direct = sum(&[put(&b"a"[..], &b"1"[..])]);
    let detour = sum(&[
        put(&b"b"[..], &b"9"[..]),
        put(&b"a"[..], &b"0"[..]),
        entry(2, vec![gone]),
        put(&b"a"[..], &b"1"[..]),
    ]);
    assert_eq!(direct, detour);
    assert_ne!(
        direct,
        sum(&[put(&b"a1"[..], &b""[..])]),
        "key and value are kept apart"
    );
    assert_eq!(sum(&[Payload::Blank]), Totals::default());
}

#[test]
fn later_patches_of_an_entry_win_and_configurations_are_kept() {
    let (_, disk) = disk();
    let mut state = open_state(&disk);
    let patches = [&b"1"[..], b"2", b"3"].map(|value| {
        let mut patch = PatchBuilder::new();
        patch.put(Space::Meta, &b"k"[..], value);
        patch
    });
    state.apply(at(1, 0), &entry(41, patches.to_vec())).unwrap();
    let members = Payload::Membership(Bytes::from_static(b"members"));
    state.apply(at(1, 1), &members).unwrap();
    state.apply(at(2, 2), &Payload::Blank).unwrap();
    let view = state.view();
    assert_eq!(
        view.get(Space::Meta, b"k").unwrap().as_deref(),
        Some(&b"3"[..])
    );
    assert_eq!(view.membership().as_deref(), Some(&b"members"[..]));
    assert_eq!(view.membership_position(), Some(at(1, 1)));
    assert_eq!(view.applied(), Some(at(2, 2)));
    assert_eq!(view.revision(), Revision(41));
}

#[test]
fn a_view_is_unaffected_by_later_writes() {
    let (_, disk) = disk();
    let mut state = open_state(&disk);
    let mut views = Vec::new();
    for index in 0..50 {
        let value = Bytes::from(format!("value {index}"));
        state.apply(at(1, index), &put(&b"k"[..], value)).unwrap();
        views.push(state.view());
        // Alternating between old and new views fills the cache from both.
        for (age, view) in views.iter().enumerate().rev() {
            let found = view.get(Space::Data, b"k").unwrap().unwrap();
            assert_eq!(found, format!("value {age}"));
            assert_eq!(view.get(Space::Data, b"k").unwrap(), Some(found));
        }
    }
    let stats = state.stats();
    assert_eq!(stats.held_views, 49);
    assert!(stats.value_cache.hits > 0 && stats.value_cache.misses > 0);
    let handle = state.views();
    assert_eq!(handle.oldest_age_ms(1_000), 0, "first seen now");
    assert_eq!(handle.oldest_age_ms(3_500), 2_500);
    views.truncate(1);
    assert_eq!(handle.oldest_age_ms(4_000), 3_000);
    views.clear();
    assert_eq!(handle.oldest_age_ms(9_000), 0);
    drop(state);
    assert_eq!(
        handle.newest().get(Space::Data, b"k").unwrap().as_deref(),
        Some(&b"value 49"[..])
    );
}

#[test]
fn only_checkpointed_state_survives_and_opening_scans_no_file() {
    let (sim, disk) = disk();
    let mut open = open_dir(&disk);
    let append = |open: &mut flower_store::OpenDir, upto: std::ops::Range<u64>| {
        for index in upto {
            let record = committed(index);
            open.log.append([record.clone()]);
            open.state.apply(record.position, &record.payload).unwrap();
        }
    };
    append(&mut open, 0..30);
    let flushed = open.log.flush().unwrap();
    let checkpoint = open.state.begin_checkpoint(flushed).unwrap().unwrap();
    let syncs = sim.syncs();
    open.state.finish_checkpoint(checkpoint.write()).unwrap();
    assert_eq!(
        sim.syncs(),
        syncs + 3,
        "two for quick repair, one for the checksums"
    );
    open.state.checkpoint(flushed).unwrap();
    assert_eq!(sim.syncs(), syncs + 3, "nothing new, nothing written");
    for index in 30..45 {
        let (syncs, bytes) = (sim.syncs(), open.state.stats().file_bytes);
        append(&mut open, index..index + 1);
        let grew = open.state.stats().file_bytes > bytes;
        assert!(
            grew || sim.syncs() == syncs,
            "apply syncs only to grow the file"
        );
    }
    open.log.flush().unwrap();
    sim.cut_power();
    drop(open);

    let open = open_dir(&disk);
    assert_eq!(open.report.full_repairs, 0);
    assert_eq!(open.report.replayable, 15);
    assert_eq!(open.state.applied(), Some(committed(29).position));
    assert_eq!(
        open.state.view().recount().unwrap(),
        *open.state.view().totals()
    );
}

#[test]
fn dropping_the_writer_makes_nothing_durable() {
    let (_, disk) = disk();
    let mut state = open_state(&disk);
    for index in 0..20 {
        state
            .apply(at(1, index), &put(&b"k"[..], &b"v"[..]))
            .unwrap();
    }
    let view = state.view();
    drop(state);
    drop(view);
    let (state, report) = flower_store::State::open(disk, 1 << 20, 0).unwrap();
    assert_eq!(
        state.applied(),
        None,
        "the log that covers it may not be flushed"
    );
    assert!(!report.full_repair);
}

#[test]
#[should_panic(expected = "a checkpoint at 1 of term 2")]
fn a_checkpoint_requires_a_flushed_log_that_covers_it() {
    let (_, disk) = disk();
    let log = open_log(&disk, 0);
    log.append((0..9).map(|i| padded(1, i, 10)));
    let flushed = log.flush().unwrap();
    let mut state = open_state(&disk);
    state.apply(at(1, 0), &Payload::Blank).unwrap();
    state.checkpoint(flushed).unwrap();
    // The flushed log was longer, but it came from an older leader and lacks this entry.
    state.apply(at(2, 1), &Payload::Blank).unwrap();
    let _ = state.checkpoint(flushed);
}

#[test]
#[should_panic(expected = "entry 3 of term 1 after")]
fn an_entry_is_applied_once() {
    let (_, disk) = disk();
    let mut state = open_state(&disk);
    state.apply(at(1, 3), &Payload::Blank).unwrap();
    let _ = state.apply(at(1, 3), &Payload::Blank);
}

#[test]
fn the_usage_of_a_large_file_is_estimated_close_to_a_measurement() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(flower_store::RealDisk::open(dir.path()).unwrap());
    let mut open = open_dir(&disk);
    let mut rng = common::SeededRng(1);
    for index in 0..40_u64 {
        let mut patch = PatchBuilder::new();
        for _ in 0..1_500 {
            patch.put(Space::Data, rng.next().to_be_bytes().to_vec(), vec![1; 500]);
        }
        let payload = entry(index, vec![patch]);
        open.log.append([common::record(1, index, payload.clone())]);
        open.state.apply(at(1, index), &payload).unwrap();
    }
    let flushed = open.log.flush().unwrap();
    open.state.checkpoint(flushed).unwrap();
    let stats = open.state.stats();
    assert!(stats.file_bytes > 32 << 20, "{stats:?}");
    drop(open);

    let db = redb::Database::open(dir.path().join("state.redb")).unwrap();
    let exact = db.begin_write().unwrap().stats().unwrap();
    let allocated = exact.allocated_pages() * exact.page_size() as u64;
    for (estimate, exact) in [
        (stats.allocated_bytes.unwrap(), allocated),
        (stats.fragmented_bytes.unwrap(), exact.fragmented_bytes()),
    ] {
        assert!(
            estimate.abs_diff(exact) < exact / 5,
            "{estimate} for {exact}"
        );
    }
}

#[test]
fn many_keys_and_large_records() {
    let (_, disk) = disk();
    let mut open = open_dir(&disk);
    let big = vec![7; 256 << 10];
    for index in 0..10_u64 {
        let mut patch = PatchBuilder::new();
        for n in 0..1_000_u64 {
            let key = (index * 1_000 + n).to_be_bytes().to_vec();
            patch.put(Space::Data, key, vec![index as u8; 100]);
        }
        patch.put(Space::Data, format!("big {index}"), big.clone());
        let payload = entry(index, vec![patch]);
        open.log.append([common::record(1, index, payload.clone())]);
        open.state.apply(at(1, index), &payload).unwrap();
    }
    let flushed = open.log.flush().unwrap();
    open.state.checkpoint(flushed).unwrap();
    drop(open);
    let open = open_dir(&disk);
    let view = open.state.view();
    assert_eq!(view.totals().records_in(Space::Data), 10_010);
    assert_eq!(view.recount().unwrap(), *view.totals());
    assert_eq!(
        view.get(Space::Data, b"big 4").unwrap().unwrap().len(),
        big.len()
    );
    let stats = open.state.stats();
    assert!(stats.file_bytes > stats.totals.stored_bytes(), "{stats:?}");
    assert!(stats.page_cache.misses > 0, "{stats:?}");
}

/// Overwrites random rows while a view is either held or renewed, and returns the file size.
fn file_after_overwrites(held: bool) -> u64 {
    let (_, disk) = disk();
    let mut open = open_dir(&disk);
    let mut rng = common::SeededRng(4);
    let mut kept = open.state.view();
    for index in 0..150_u64 {
        let mut patch = PatchBuilder::new();
        for _ in 0..200 {
            let key = rng.below(2_000).to_be_bytes().to_vec();
            patch.put(Space::Data, key, vec![index as u8; 200]);
        }
        let payload = entry(index, vec![patch]);
        open.log.append([common::record(1, index, payload.clone())]);
        open.state.apply(at(1, index), &payload).unwrap();
        if index % 10 == 9 {
            let flushed = open.log.flush().unwrap();
            open.state.checkpoint(flushed).unwrap();
        }
        if index == 20 || !held {
            kept = open.state.view();
        }
    }
    drop(kept);
    disk.len(FileName::State).unwrap().unwrap()
}

#[test]
fn a_held_view_makes_the_file_grow_and_short_ones_do_not() {
    let (short, held) = (file_after_overwrites(false), file_after_overwrites(true));
    println!("state.redb: {short} bytes with short views, {held} with one held");
    assert!(short < 8 << 20, "{short}");
    assert!(held > 2 * short, "{held} against {short}");
}

#[test]
fn a_failed_write_is_fatal_and_gives_advice() {
    let (sim, disk) = disk();
    let mut open = open_dir(&disk);
    open.log.append((0..4).map(committed));
    let flushed = open.log.flush().unwrap();
    for index in 0..4 {
        let record = committed(index);
        open.state.apply(record.position, &record.payload).unwrap();
    }
    sim.fail_after(0, flower_store::sim_disk::Fault::Eio);
    let failed = open.state.checkpoint(flushed).unwrap_err().to_string();
    assert!(
        failed.contains("state.redb: a checkpoint failed"),
        "{failed}"
    );
    sim.heal();
    let record = committed(4);
    assert!(open.state.apply(record.position, &record.payload).is_err());
    assert_eq!(
        open.state.view().applied(),
        Some(committed(3).position),
        "reads go on"
    );
}
