//! The log's journal: durability, damage, and rollback to versions without one.

use std::sync::Arc;

use bytes::Bytes;
use flower_store::{Disk, FileName, Log, LogRecord, SimDisk};
use redb::ReadableDatabase;
use redb::ReadableTable;

use crate::common::{SeededRng, open_log, padded};

const TAIL: u64 = 32 << 10;

fn records(count: u64) -> Vec<LogRecord> {
    (0..count).map(|index| padded(1, index, 100)).collect()
}

fn stored(log: &Log) -> Vec<LogRecord> {
    log.reader().get(0..u64::MAX, u64::MAX).unwrap()
}

fn journaled(count: u64) -> (SimDisk, Arc<dyn Disk>, Log) {
    let sim = SimDisk::new(count);
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    let log = open_log(&disk, TAIL);
    log.start_journal(&*disk, 1).unwrap();
    for record in records(count) {
        log.append([record]);
        log.flush().unwrap();
    }
    (sim, disk, log)
}

/// The format number that a version without a journal would find.
fn format(sim: &SimDisk) -> u64 {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, sim.contents(FileName::Log).unwrap()).unwrap();
    let db = redb::Database::open(&file).unwrap();
    let own = redb::TableDefinition::<&[u8], &[u8]>::new("own");
    let own = db.begin_read().unwrap().open_table(own).unwrap();
    u64::from_be_bytes(
        own.get(&b"format"[..])
            .unwrap()
            .unwrap()
            .value()
            .try_into()
            .unwrap(),
    )
}

#[test]
fn a_flush_is_one_small_write_and_survives_a_power_cut() {
    // 500 records wrap the journal several times.
    for count in [3, 500] {
        let (sim, disk, log) = journaled(count);
        let (syncs, bytes) = (sim.syncs(), sim.bytes_written());
        log.append([padded(1, count, 100)]);
        log.note_committed(Some(Bytes::from_static(b"committed")));
        log.flush().unwrap();
        assert_eq!(sim.syncs(), syncs + 1);
        assert!(sim.bytes_written() - bytes < 256);
        sim.cut_power();
        drop(log);
        let log = open_log(&disk, TAIL);
        assert_eq!(stored(&log), records(count + 1));
        assert_eq!(log.reader().committed().unwrap(), "committed");
    }
}

#[test]
fn older_versions_are_locked_out_only_while_the_journal_is_open() {
    for clean in [true, false] {
        let (sim, disk, log) = journaled(10);
        assert_eq!(format(&sim), 103);
        if clean {
            log.close_journal().unwrap();
        }
        sim.cut_power();
        drop(log);
        if !clean {
            drop(open_log(&disk, TAIL));
        }
        assert_eq!(format(&sim), 3);
        disk.remove(FileName::Journal).unwrap();
        assert_eq!(stored(&open_log(&disk, TAIL)), records(10));
    }
}

#[test]
fn a_missing_journal_is_an_error() {
    let (_, disk, log) = journaled(10);
    drop(log);
    disk.remove(FileName::Journal).unwrap();
    let error = Log::open(&*disk, 1 << 20, TAIL).err().unwrap();
    assert!(error.to_string().contains("raft.journal"), "{error}");
}

#[test]
fn damage_before_the_last_frame_is_an_error() {
    let mut rng = SeededRng(7);
    for at in (0..16).chain((0..50).map(|_| rng.below(1_000) as usize)) {
        let (sim, disk, log) = journaled(10);
        drop(log);
        let mut bytes = sim.contents(FileName::Journal).unwrap();
        bytes[at] ^= 0x10;
        sim.overwrite(FileName::Journal, bytes);
        assert!(Log::open(&*disk, 1 << 20, TAIL).is_err(), "byte {at}");
    }
}

#[test]
fn a_damaged_commit_slot_never_passes_for_a_shorter_log() {
    // The two slots of redb's header, in the journal's first epoch and in a later one.
    for (count, at) in [10, 503]
        .into_iter()
        .flat_map(|count| (64..320).step_by(9).map(move |at| (count, at)))
    {
        let (sim, disk, log) = journaled(count);
        sim.cut_power();
        drop(log);
        let mut bytes = sim.contents(FileName::Log).unwrap();
        bytes[at] ^= 0xff;
        sim.overwrite(FileName::Log, bytes);
        if let Ok(log) = Log::open(&*disk, 1 << 20, TAIL) {
            assert!(stored(&log) == records(count), "byte {at} of {count}");
        }
    }
}
