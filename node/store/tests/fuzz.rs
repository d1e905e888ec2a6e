//! Fuzzes the decoders for data from disk and from peers. No input may cause a panic, and a damaged
//! snapshot must never be accepted as complete.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use flower_api::capacity::StorageFormat;
use flower_api::{ClusterId, MemberId, report::Recovery};
use flower_engine::{Entry, data::entry::BadEntry};
use flower_store::{
    Accepted, BadRecord, DataDir, Disk, FileName, LogRecord, OpenError, Opened, Payload, Received,
    Receiving, SimDisk, SnapshotError, SnapshotReader,
    fuzz::{Depth, SeededRng, another_leaf, fuzz, json_depth},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::common::{MEMBER, at, committed, open_dir, settings};

const COUNT: u32 = 6_000;
const SNAPSHOTS: u32 = 300;
/// Few iterations, because each one opens a directory.
const IDENTITIES: u32 = 300;

/// Replaces the trailing checksum with that of the current content.
fn seal(bytes: &mut Vec<u8>) {
    let content = bytes.len().saturating_sub(8);
    bytes.truncate(content);
    let sum = xxh3_64(bytes);
    bytes.extend_from_slice(&sum.to_be_bytes());
}

fn records() -> Vec<LogRecord> {
    let mut records: Vec<LogRecord> = (0..40).map(committed).collect();
    records.push(LogRecord {
        position: at(3, 41),
        payload: Payload::Blank,
    });
    records.push(LogRecord {
        position: at(3, 42),
        payload: Payload::Membership(b"a configuration".as_slice().into()),
    });
    records
}

#[test]
fn log_records() {
    let valid: Vec<Vec<u8>> = records().iter().map(|r| r.encode().to_vec()).collect();
    let format = valid[0][0];
    let repair = |bytes: &mut Vec<u8>| {
        if let Some(first) = bytes.first_mut() {
            *first = format;
        }
        seal(bytes);
    };
    let tally = fuzz(1, &valid, COUNT, repair, |bytes| {
        match LogRecord::decode(bytes) {
            // Accepted input must round-trip.
            Ok(record) => {
                assert_eq!(LogRecord::decode(&record.encode()).as_ref(), Ok(&record));
                Depth::Whole
            }
            Err(BadRecord::UnknownFormat(_)) => Depth::Header,
            Err(BadRecord::Damaged(why)) => {
                let header = ["empty", "truncated", "checksum"];
                match header.iter().any(|word| why.contains(word)) {
                    true => Depth::Header,
                    false => Depth::Body,
                }
            }
        }
    });
    tally.must_be_deep();
}

#[test]
fn entries() {
    let entry = |record: &LogRecord| match &record.payload {
        Payload::Entry(entry) => Some(entry.encode()),
        Payload::Blank | Payload::Membership(_) => None,
    };
    let valid: Vec<Vec<u8>> = records().iter().filter_map(entry).collect();
    let format = valid[0][0];
    let repair = |bytes: &mut Vec<u8>| {
        if let Some(first) = bytes.first_mut() {
            *first = format;
        }
    };
    let tally = fuzz(2, &valid, COUNT, repair, |bytes| {
        match Entry::decode(bytes) {
            Ok(entry) => {
                assert!(entry.patches.iter().all(|patch| patch.is_well_formed()));
                Depth::Whole
            }
            Err(BadEntry::UnknownFormat(_)) => Depth::Header,
            Err(BadEntry::Damaged(why)) if why.contains("empty") => Depth::Header,
            Err(BadEntry::Damaged(_)) => Depth::Body,
        }
    });
    tally.must_be_deep();
}

fn receive(frames: &[Vec<u8>], format: Option<StorageFormat>) -> Result<bool, String> {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(9).with_dense(format.is_some()));
    let mut receiving = Receiving::start(disk, 1 << 20).unwrap();
    for frame in frames {
        match receiving.accept(frame) {
            Ok(Received::More(more)) => receiving = *more,
            Ok(Received::Whole(_)) => return Ok(true),
            Err(SnapshotError::Refused(why)) => return Err(why),
            Err(SnapshotError::Fatal(fatal)) => {
                panic!("bad bytes are no failure of the disk: {fatal}")
            }
        }
    }
    Ok(false)
}

#[test]
fn snapshots() {
    damage_snapshots(None);
}

#[test]
fn snapshots_of_blocks() {
    damage_snapshots(Some(StorageFormat::Dense));
}

fn damage_snapshots(format: Option<StorageFormat>) {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1).with_dense(format.is_some()));
    let mut open = open_dir(&disk);
    let (state, log) = (&mut open.state, &mut open.log);
    for index in 0..=60 {
        let record = committed(index);
        log.append([record.clone()]);
        state.apply(record.position, &record.payload).unwrap();
        if index == 40 {
            state.checkpoint(log.flush().unwrap()).unwrap();
        }
    }
    let frames: Vec<Vec<u8>> = SnapshotReader::with_blocks(state.view())
        .map(|frame| frame.unwrap().to_vec())
        .collect();
    assert_eq!(receive(&frames, format), Ok(true));
    let mut rng = SeededRng::new(3);
    // Count only runs with a damaged frame. Reordered, missing and extra frames fail the first
    // check.
    let (mut damaged, mut deep) = (0, 0);
    for _ in 0..SNAPSHOTS {
        let mut sent = frames.clone();
        let how = rng.below(8);
        match how {
            0 => {
                let (a, b) = (rng.below(sent.len()), rng.below(sent.len()));
                sent.swap(a, b);
            }
            1 => {
                sent.remove(rng.below(frames.len()));
            }
            2 => sent.insert(rng.below(frames.len()), rng.bytes()),
            _ => {
                let which = rng.below(sent.len());
                let mut frame = std::mem::take(&mut sent[which]);
                rng.damage(&mut frame, &frames);
                if rng.below(3) > 0 {
                    seal(&mut frame);
                }
                sent[which] = frame;
            }
        }
        let got = receive(&sent, format);
        if sent == frames {
            continue;
        }
        let is_deep = match got {
            Err(why) => !why.contains("checksum does") && !why.contains("truncated"),
            // It ended early: no trailer.
            Ok(false) => true,
            Ok(true) => panic!("another image than the one that was sent became whole"),
        };
        if how > 2 {
            damaged += 1;
            deep += u32::from(is_deep);
        }
    }
    assert!(
        damaged > SNAPSHOTS / 2 && deep * 10 >= damaged,
        "{deep} of {damaged}"
    );
}

#[test]
fn accepted_recoveries() {
    let disk = SimDisk::new(4);
    let recovery = Recovery {
        number: 2,
        by: MEMBER,
    };
    let given_up = BTreeMap::from([(MemberId(8), "host-8:7701".to_owned())]);
    let voters = vec![BTreeSet::from([MEMBER, MemberId(8)])];
    let accepted = Accepted::new(recovery, 9, at(3, 40), "here:1".into(), voters, given_up);
    accepted.save(&disk).unwrap();
    let valid = [disk.read_small(FileName::Recovery).unwrap().unwrap()];
    let tally = fuzz(
        4,
        &valid,
        COUNT,
        |bytes| another_leaf(&valid, bytes),
        |bytes| {
            let written = disk.write_small_atomically(FileName::Recovery, bytes);
            written.unwrap();
            json_depth(bytes, &Accepted::load(&disk))
        },
    );
    tally.must_be_deep();
}

#[test]
fn identities() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(5));
    let mut open = open_dir(&disk);
    open.dir.adopt(&ClusterId("one".into()), None).unwrap();
    drop(open);
    let valid = [disk.read_small(FileName::Identity).unwrap().unwrap()];
    let tally = fuzz(
        5,
        &valid,
        IDENTITIES,
        |bytes| another_leaf(&valid, bytes),
        |bytes| {
            let written = disk.write_small_atomically(FileName::Identity, bytes);
            written.unwrap();
            match DataDir::open(disk.clone(), &settings(), MEMBER) {
                Ok(Opened::Fresh(_) | Opened::Member(_)) | Err(OpenError::Refused(_)) => {
                    Depth::Whole
                }
                Err(OpenError::UnknownFormat { .. }) => Depth::Header,
                Err(error) => panic!("bad bytes are no failure of the disk: {error}"),
                Ok(Opened::Broken { why, .. }) => {
                    // Opening catches panics and reports them with this text.
                    assert!(!why.contains("cannot be opened"), "{why}");
                    json_depth(bytes, &Err::<(), _>(why))
                }
            }
        },
    );
    tally.must_be_deep();
}
