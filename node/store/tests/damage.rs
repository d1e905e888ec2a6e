//! Flipped bits in the state file: page checksums, the scrub, and what a damaged file still does.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use flower_api::capacity::StorageFormat::{Dense, Plain};
use flower_engine::{Direction, PatchBuilder, Space, View, data::key::meta};
use flower_store::{
    DataDir, Disk, FileName, OpenDir, Opened, ScrubProgress, SimDisk, SnapshotReader, is_damage,
    sim_disk::Fault,
};

use crate::common::{MEMBER, SeededRng, entry, open_dir, record, scrub, settings};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

const ROWS: u64 = 1_500;

fn disk(sim: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(sim.for_program())
}

fn apply(open: &mut OpenDir, patch: PatchBuilder) {
    let index = open.state.applied().map_or(0, |at| at.index + 1);
    let record = record(1, index, entry(index + 1, vec![patch]));
    open.log.append(vec![record.clone()]);
    open.state.apply(record.position, &record.payload).unwrap();
}

fn checkpoint(open: &mut OpenDir) {
    open.state.checkpoint(open.log.flush().unwrap()).unwrap();
}

/// Writes or deletes these rows.
fn write(open: &mut OpenDir, model: &mut Model, rows: impl Iterator<Item = u64>, seed: u64) {
    let (mut patch, mut rng) = (PatchBuilder::new(), SeededRng(seed));
    for row in rows {
        let key = format!("row {row:05}").into_bytes();
        if seed > 1 && rng.below(5) == 0 {
            model.remove(&key);
            patch.delete(Space::Data, key);
        } else {
            let value: Vec<u8> = (0..12).flat_map(|_| rng.next().to_be_bytes()).collect();
            model.insert(key.clone(), value.clone());
            patch.put(Space::Data, key, value);
        }
    }
    apply(open, patch);
}

/// A group that was formed with this mark, and has rows.
fn filled(sim: &SimDisk, mark: &'static [u8]) -> (OpenDir, Model) {
    let (mut open, mut model) = (open_dir(&disk(sim)), Model::new());
    let mut patch = PatchBuilder::new();
    patch.put(Space::Meta, meta::DENSE, mark);
    apply(&mut open, patch);
    write(&mut open, &mut model, 0..ROWS, 1);
    checkpoint(&mut open);
    (open, model)
}

fn scan(
    view: &dyn View,
    from: Bound<&[u8]>,
    direction: Direction,
) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut found = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        true
    };
    let scanned = view.scan(Space::Data, from, Bound::Unbounded, direction, visit);
    scanned.inspect_err(|e| assert!(is_damage(e), "{e}")).ok()?;
    Some(found)
}

/// The numbers of rows whose lookup fails, and of reads with a wrong result.
fn read_all(view: &dyn View, model: &Model) -> (usize, usize) {
    let (mut failed, mut wrong) = (0, 0);
    for row in 0..ROWS {
        let key = format!("row {row:05}").into_bytes();
        match view.get(Space::Data, &key) {
            Ok(value) => wrong += usize::from(value.as_deref() != model.get(&key).map(|v| &v[..])),
            Err(error) => {
                assert!(is_damage(&error), "{error}");
                failed += 1;
            }
        }
    }
    for from in [&b""[..], b"row 01200"] {
        let mut expected: Vec<_> = model.clone().split_off(from).into_iter().collect();
        for direction in [Direction::Forward, Direction::Backward] {
            let found = scan(view, Bound::Included(from), direction);
            wrong += usize::from(found.is_some_and(|found| found != expected));
            expected.reverse();
        }
    }
    (failed, wrong)
}

/// The directory after a flip in the given page, if it still opens.
fn flipped(original: &SimDisk, page: u64, rng: &mut SeededRng) -> (SimDisk, Option<OpenDir>) {
    let sim = original.copy();
    // The start of a page holds its structure.
    let bytes = [64, 4096][rng.below(2) as usize];
    sim.flip(FileName::State, page * 4096 * 8 + rng.below(bytes * 8));
    match DataDir::open(disk(&sim), &settings(), MEMBER).unwrap() {
        Opened::Fresh(open) | Opened::Member(open) => (sim, Some(open)),
        Opened::Broken { .. } => (sim, None),
    }
}

/// The pages after redb's header that were ever written.
fn pages(sim: &SimDisk) -> Vec<u64> {
    let bytes = sim.contents(FileName::State).unwrap();
    let pages = (0..).zip(bytes.chunks(4096)).skip(1);
    let written = pages.filter(|(_, page)| page.iter().any(|byte| *byte != 0));
    written.map(|(number, _)| number).collect()
}

#[test]
fn with_checksums_a_flip_in_any_page_is_never_read_and_stops_no_write() {
    for format in [Dense, Plain] {
        let original = SimDisk::new(1).with_dense(format == Dense);
        let (_, before) = filled(&original, b"1");
        let (mut rng, mut damaged, mut partial, mut broken) = (SeededRng(7), 0, 0, 0);
        for page in pages(&original) {
            let (sim, Some(mut open)) = flipped(&original, page, &mut rng) else {
                broken += 1;
                continue;
            };
            let mut model = before.clone();
            // Half of the files get their first write before anything has noticed the damage.
            let failed = (page % 2 == 0).then(|| read_all(&*open.state.view(), &model));
            write(&mut open, &mut model, (0..ROWS).step_by(7), 2);
            checkpoint(&mut open);
            write(&mut open, &mut model, (0..ROWS).step_by(11), 3);
            checkpoint(&mut open);
            let is_damaged = open.state.view().damage().is_some();
            drop(open);
            sim.cut_power();
            let open = open_dir(&disk(&sim));
            assert_eq!(
                open.state.view().damage().is_some(),
                is_damaged,
                "page {page}"
            );
            let (later, wrong) = read_all(&*open.state.view(), &model);
            assert_eq!(
                wrong + failed.map_or(0, |(_, wrong)| wrong),
                0,
                "page {page}"
            );
            assert!(is_damaged || later == 0, "page {page}");
            damaged += usize::from(is_damaged);
            partial += usize::from((1..200).contains(&later));
        }
        println!("{format:?}: {damaged} damaged, {partial} in part, {broken} broken");
        assert!(partial >= 35 && damaged <= partial + 4 && broken <= 10);
    }
}

#[test]
fn without_checksums_a_scrub_and_a_snapshot_find_every_flip_that_matters() {
    for format in [Dense, Plain] {
        let original = SimDisk::new(1)
            .with_dense(format == Dense)
            .with_checksums(false);
        let (_, model) = filled(&original, b"1");
        let (mut rng, mut silent) = (SeededRng(9), 0);
        for page in pages(&original) {
            let (sim, Some(open)) = flipped(&original, page, &mut rng) else {
                continue;
            };
            let verdict = scrub(&open.state);
            let (failed, wrong) = read_all(&*open.state.view(), &model);
            assert!(
                failed + wrong == 0 || verdict == ScrubProgress::Damaged,
                "page {page}"
            );
            silent += usize::from(failed == 0 && wrong > 0);
            drop(open);
            let view = open_dir(&disk(&sim)).state.view();
            let scanned = scan(&*view, Bound::Unbounded, Direction::Forward);
            let is_whole = scanned == Some(model.clone().into_iter().collect());
            let frames: Result<Vec<_>, _> = SnapshotReader::new(view.clone()).collect();
            assert!(
                is_whole || (frames.is_err() && view.damage().is_some()),
                "page {page}"
            );
        }
        assert!(silent >= 15, "only {silent} flips changed a value");
    }
}

#[test]
fn a_scrub_sees_past_the_page_cache() {
    for checksums in [false, true] {
        let sim = SimDisk::new(1).with_checksums(checksums);
        let (open, model) = filled(&sim, b"1");
        assert_eq!(scrub(&open.state), ScrubProgress::Passed);
        let file = sim.contents(FileName::State).unwrap();
        let value = &model[&b"row 00700"[..]][42..48];
        let at = file.windows(6).position(|bytes| bytes == value).unwrap();
        sim.flip(FileName::State, at as u64 * 8);
        assert_eq!(read_all(&*open.state.view(), &model), (0, 0));
        assert_eq!(scrub(&open.state), ScrubProgress::Damaged);
    }
}

#[test]
fn a_scrub_passes_while_entries_are_committed_and_checkpointed() {
    let sim = SimDisk::new(1);
    let (mut open, mut model) = filled(&sim, meta::DENSE_WITH_CHECKSUMS);
    let (mut rng, mut passed) = (SeededRng(3), 0);
    for round in 2..60 {
        for _ in 0..rng.below(3) {
            let rows = (rng.below(9)..9_000).step_by(3 + rng.below(9) as usize);
            write(&mut open, &mut model, rows, round);
        }
        if rng.below(3) == 0 {
            checkpoint(&mut open);
        }
        let progress = open.state.scrub_step().run(false).unwrap();
        assert_ne!(
            progress,
            ScrubProgress::Damaged,
            "{:?}",
            open.state.view().damage()
        );
        passed += usize::from(progress == ScrubProgress::Passed);
    }
    assert!((4..20).contains(&passed), "{passed} scrubs");
}

#[test]
fn a_file_without_checksums_gets_them_at_its_opening_or_counts_as_damaged() {
    for format in [Dense, Plain] {
        let old = SimDisk::new(1).with_checksums(false);
        let (open, model) = filled(&old.with_dense(format == Dense), b"0");
        assert!(!open.state.view().has_checksums());
        drop(open);
        let (original, mut rng, mut damaged) = (old.with_checksums(true), SeededRng(5), 0);
        for page in pages(&original) {
            let (sim, Some(open)) = flipped(&original, page, &mut rng) else {
                continue;
            };
            let is_damaged = open.state.view().damage().is_some();
            drop(open);
            let view = open_dir(&disk(&sim)).state.view();
            assert_eq!(view.damage().is_some(), is_damaged, "page {page}");
            assert_eq!(view.has_checksums(), !is_damaged, "page {page}");
            assert!(
                is_damaged || read_all(&*view, &model) == (0, 0),
                "page {page}"
            );
            damaged += usize::from(is_damaged);
        }
        assert!(damaged >= 35, "{damaged}");
    }
}

#[test]
fn adding_checksums_survives_a_power_cut_at_any_step() {
    let old = SimDisk::new(1).with_checksums(false);
    let (_, model) = filled(&old, b"1");
    for step in 0.. {
        let sim = old.copy().with_checksums(true);
        sim.fail_after(step, Fault::PowerCut);
        let finished = matches!(
            DataDir::open(disk(&sim), &settings(), MEMBER),
            Ok(Opened::Fresh(_) | Opened::Member(_))
        );
        sim.cut_power();
        let view = open_dir(&disk(&sim)).state.view();
        assert!(
            view.has_checksums() && view.damage().is_none(),
            "step {step}"
        );
        assert_eq!(read_all(&*view, &model), (0, 0), "step {step}");
        if finished {
            assert!(step > 3, "only {step} steps were interrupted");
            break;
        }
    }
}

#[test]
fn rewriting_a_file_with_its_checksums_survives_a_power_cut_at_any_step() {
    let original = SimDisk::new(1);
    let (mut open, mut model) = (open_dir(&disk(&original)), Model::new());
    write(&mut open, &mut model, 0..30, 1);
    checkpoint(&mut open);
    open.dir.schedule_compaction().unwrap();
    drop(open);
    for step in 0.. {
        let sim = original.copy();
        let mut open = open_dir(&disk(&sim));
        sim.fail_after(step, Fault::PowerCut);
        let finished = open.compact_if_pending(1).is_ok();
        sim.cut_power();
        drop(open);
        let open = open_dir(&disk(&sim));
        assert_eq!(read_all(&*open.state.view(), &model), (0, 0), "step {step}");
        let files = sim.checksum_files().unwrap().list().unwrap();
        assert_eq!(files.len(), 1);
        if finished {
            assert!(open.state.view().has_checksums());
            break;
        }
    }
}

#[test]
fn missing_checksums_are_rebuilt_only_for_an_intact_file() {
    let original = SimDisk::new(1);
    let (open, model) = filled(&original, meta::DENSE_WITH_CHECKSUMS);
    drop(open);
    let sums = original.checksum_files().unwrap();
    sums.remove(FileName::State).unwrap();
    let pages = original.len(FileName::State).unwrap().unwrap() / 4096;
    let mut broken = 0;
    // The last of these flips lies beyond the file.
    for page in (1..pages).step_by(3).chain([pages]) {
        let sim = original.copy();
        sim.flip(FileName::State, 8 * (page * 4096 + 100));
        match DataDir::open(disk(&sim), &settings(), MEMBER).unwrap() {
            Opened::Broken { .. } if page < pages => broken += 1,
            opened => {
                drop(opened);
                let view = open_dir(&disk(&sim)).state.view();
                assert!(view.has_checksums());
                assert_eq!(read_all(&*view, &model), (0, 0), "page {page}");
            }
        }
    }
    assert!(broken > 10, "{broken}");
}
