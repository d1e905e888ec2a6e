//! Compaction returns space, and no failure during it loses data.

use std::sync::Arc;

use flower_api::capacity::StorageFormat::{Dense, Plain};
use flower_engine::{PatchBuilder, Space, View};
use flower_store::{Disk, OpenDir, SimDisk, sim_disk::Fault};

use crate::common::{SeededRng, entry, open_dir, record};

/// A directory in which nine of every ten rows were deleted, with a compaction scheduled.
fn sparse(disk: &Arc<dyn Disk>, rows: u32) -> OpenDir {
    let mut open = open_dir(disk);
    let (mut fill, mut thin) = (PatchBuilder::new(), PatchBuilder::new());
    for row in 0..rows {
        fill.put(Space::Data, row.to_be_bytes().to_vec(), vec![7; 500]);
        if row % 10 > 0 {
            thin.delete(Space::Data, row.to_be_bytes().to_vec());
        }
    }
    for (index, patch) in (0..).zip([fill, thin]) {
        let record = record(1, index, entry(index + 1, vec![patch]));
        open.log.append([record.clone()]);
        open.state.apply(record.position, &record.payload).unwrap();
        open.state.checkpoint(open.log.flush().unwrap()).unwrap();
    }
    open.dir.schedule_compaction().unwrap();
    open
}

#[test]
fn compaction_shrinks_the_file_once_and_is_not_counted_as_a_snapshot() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let before = *sparse(&disk, 20_000).state.view().totals();
    open_dir(&disk).compact_if_pending(5).unwrap();
    let mut open = open_dir(&disk);
    open.compact_if_pending(6).unwrap();
    let last = open.dir.compaction().last.unwrap();
    assert!(last.after_bytes * 4 < last.before_bytes, "{last:?}");
    assert_eq!((last.at_ms, last.error), (5, None));
    let view = open.state.view();
    assert_eq!(
        (view.recount().unwrap(), view.images_received()),
        (before, 0)
    );
}

#[test]
fn a_power_cut_at_any_step_keeps_the_data() {
    for step in 0.. {
        let sim = SimDisk::new(step);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let mut open = sparse(&disk, 200);
        let before = (open.state.applied(), *open.state.view().totals());
        sim.fail_after(step, Fault::PowerCut);
        let finished = open.compact_if_pending(5).is_ok();
        sim.cut_power();
        drop(open);
        let view = open_dir(&disk).state.view();
        assert_eq!(
            (view.applied(), view.recount().unwrap()),
            before,
            "step {step}"
        );
        if finished {
            assert!(step > 10, "only {step} steps were interrupted");
            break;
        }
    }
}

#[test]
fn a_conversion_survives_a_power_cut_at_any_step() {
    for step in 0.. {
        let sim = SimDisk::new(step);
        let disk = |dense| Arc::new(sim.with_dense(dense)) as Arc<dyn Disk>;
        let mut open = sparse(&disk(false), 200);
        open.compact_if_pending(4).unwrap();
        let before = (open.state.applied(), *open.state.view().totals());
        drop(open);
        let mut open = open_dir(&disk(true));
        assert_eq!(open.state.view().storage_format(), Some(Plain));
        sim.fail_after(step, Fault::PowerCut);
        let finished = open.compact_if_pending(5).is_ok();
        sim.cut_power();
        drop(open);
        // After a failure, it takes a request to try again.
        let mut open = open_dir(&disk(true));
        if open.needs_conversion() {
            open.dir.schedule_compaction().unwrap();
        }
        open.compact_if_pending(6).unwrap();
        drop(open);
        let mut open = open_dir(&disk(false));
        open.compact_if_pending(7).unwrap();
        let view = open.state.view();
        assert_eq!(
            (view.applied(), view.recount().unwrap()),
            before,
            "step {step}"
        );
        assert_eq!(view.storage_format(), Some(Dense), "step {step}");
        if finished {
            assert!(step > 10, "only {step} steps were interrupted");
            break;
        }
    }
}

#[test]
fn a_dense_file_is_smaller_than_its_records_even_with_random_text() {
    let sim = SimDisk::new(1);
    let disk = |dense| Arc::new(sim.with_dense(dense)) as Arc<dyn Disk>;
    let (mut open, mut fill, mut rng) = (open_dir(&disk(false)), PatchBuilder::new(), SeededRng(7));
    let key = |row: u32| format!("_\0accounts\0{row:016}\0r").into_bytes();
    let mut values = Vec::new();
    for row in 0..20_000 {
        let text: String = (0..84)
            .map(|_| char::from(b'#' + rng.below(56) as u8))
            .collect();
        values.push(format!(
            r#"{{"account":{row},"balance":0,"filler":"{text}"}}"#
        ));
        fill.put(
            Space::Data,
            key(row),
            values[row as usize].clone().into_bytes(),
        );
    }
    let record = record(1, 0, entry(1, vec![fill]));
    open.log.append([record.clone()]);
    open.state.apply(record.position, &record.payload).unwrap();
    open.state.checkpoint(open.log.flush().unwrap()).unwrap();
    assert!(!open.needs_conversion() && !open.is_compaction_due());
    assert_eq!(open.state.view().storage_format(), Some(Plain));
    drop(open);
    let mut open = open_dir(&disk(true));
    open.compact_if_pending(1).unwrap();
    let view = open.state.view();
    assert!(
        view.encoded_bytes() < 20_000 * 110,
        "{}",
        view.encoded_bytes()
    );
    for (row, value) in (0..).zip(&values) {
        assert_eq!(
            view.get(Space::Data, &key(row)).unwrap().unwrap(),
            value.as_bytes()
        );
    }
}
