//! Reads of a cold file, counted in the simulated disk's virtual time.

use std::{
    ops::Bound,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use flower_api::capacity::StorageFormat::{self, Dense, Plain};
use flower_engine::{Direction, PatchBuilder, Space, View};
use flower_store::{
    Disk, FileName, Latency, OpenDir, ReadStats, RealDisk, Scheduled, Scheduler, ScrubProgress,
    SimDisk, SnapshotReader, deferrable, is_damage,
};

use crate::common::{SeededRng, entry, open_dir, record, scrub};

const ROWS: u64 = 4_000;
const LATENCY: Duration = Duration::from_millis(1);

fn key(row: u64) -> Vec<u8> {
    format!("row {row:05}").into_bytes()
}

fn value(row: u64) -> Vec<u8> {
    let mut rng = SeededRng(row + 1);
    (0..100).flat_map(|_| rng.next().to_be_bytes()).collect()
}

fn scattered(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(|number| number * 1_237 % ROWS)
}

/// Applies an entry, which is committed at once if it has 400 rows.
fn apply(open: &mut OpenDir, rows: impl Iterator<Item = u64>, value: impl Fn(u64) -> Vec<u8>) {
    let mut patch = PatchBuilder::new();
    rows.for_each(|row| patch.put(Space::Data, key(row), value(row)));
    let index = open.state.applied().map_or(0, |at| at.index + 1);
    let record = record(1, index, entry(index + 1, vec![patch]));
    open.log.append(vec![record.clone()]);
    open.state.apply(record.position, &record.payload).unwrap();
}

fn write(open: &mut OpenDir, rows: impl Iterator<Item = u64>, value: impl Fn(u64) -> Vec<u8>) {
    apply(open, rows, value);
    open.state.checkpoint(open.log.flush().unwrap()).unwrap();
}

/// Stores the rows, and moves some of their leaves as updates do.
fn fill(disk: &Arc<dyn Disk>) {
    let mut open = open_dir(disk);
    write(&mut open, 0..ROWS, value);
    write(&mut open, scattered(100), |row| value(row + 1));
    write(&mut open, scattered(100), value);
}

struct Cold {
    disk: SimDisk,
    open: OpenDir,
}

impl Cold {
    fn file(format: StorageFormat) -> SimDisk {
        static FILES: [LazyLock<SimDisk>; 2] = [
            LazyLock::new(|| Cold::create(Plain)),
            LazyLock::new(|| Cold::create(Dense)),
        ];
        FILES[usize::from(format == Dense)].copy()
    }

    fn create(format: StorageFormat) -> SimDisk {
        let disk = SimDisk::new(1).with_dense(format == Dense);
        fill(&(Arc::new(disk.clone()) as _));
        disk
    }

    fn new(format: StorageFormat) -> Self {
        Self::open(Self::file(format))
    }

    fn open(disk: SimDisk) -> Self {
        disk.set_latency(Latency {
            read: LATENCY,
            queue_depth: 32,
            cache_bytes: 64 << 20,
        });
        let open = open_dir(&(Arc::new(disk.clone()) as _));
        disk.evict_cache();
        Self { disk, open }
    }

    /// How often `work` waited for the disk, and what it read.
    fn count(&mut self, work: impl FnOnce(&mut OpenDir)) -> (u64, ReadStats) {
        let before = self.disk.read_stats();
        work(&mut self.open);
        let mut read = self.disk.read_stats();
        read.requests -= before.requests;
        read.bytes -= before.bytes;
        let waits = (read.waited - before.waited).div_duration_f64(LATENCY);
        (waits as u64, read)
    }
}

/// Scans up to `most` rows from `first` on, and checks them.
fn scan(view: &dyn View, first: u64, most: u64, direction: Direction) {
    let start = key(first);
    let (from, to, step) = match direction {
        Direction::Forward => (Bound::Included(&start[..]), Bound::Unbounded, 1),
        Direction::Backward => (Bound::Unbounded, Bound::Included(&start[..]), -1),
    };
    let mut seen = 0;
    let visit = &mut |found: &[u8], stored: &[u8]| {
        let row = first.wrapping_add_signed(step * seen as i64);
        assert_eq!((found, stored), (&key(row)[..], &value(row)[..]));
        seen += 1;
        seen < most
    };
    view.scan(Space::Data, from, to, direction, visit).unwrap();
    assert_eq!(seen, most);
}

#[test]
fn a_commit_reads_its_pages_together() {
    for format in [Plain, Dense] {
        let mut cold = Cold::new(format);
        let (waits, read) = cold.count(|open| apply(open, scattered(400), |row| value(row + 7)));
        assert!(read.requests > 300, "{read:?}");
        assert!(waits < read.requests / 5, "{waits} waits: {read:?}");
        assert!(read.most_in_flight <= 32, "{read:?}");
        let view = cold.open.state.view();
        assert_eq!(view.damage(), None);
        assert_eq!(view.recount().unwrap(), *view.totals());
    }
}

#[test]
fn whole_file_readers_keep_many_reads_in_flight() {
    type Reader = fn(&mut OpenDir);
    let readers: [(&str, Reader); 5] = [
        ("forward", |open| {
            scan(&*open.state.view(), 0, ROWS, Direction::Forward);
        }),
        ("backward", |open| {
            scan(&*open.state.view(), ROWS - 1, ROWS, Direction::Backward);
        }),
        ("in steps", |open| {
            let steps = (0..ROWS).step_by(50);
            steps.for_each(|row| scan(&*open.state.view(), row, 50, Direction::Forward));
        }),
        ("snapshot", |open| {
            let frames = SnapshotReader::with_blocks(open.state.view());
            assert!(frames.map(Result::unwrap).count() > 3);
        }),
        ("scrub", |open| {
            assert_eq!(scrub(&open.state), ScrubProgress::Passed);
        }),
    ];
    for format in [Plain, Dense] {
        for (name, reader) in readers {
            let mut cold = Cold::new(format);
            let (waits, read) = cold.count(reader);
            let (pages, stored) = (read.bytes / 4096, ROWS * 800);
            let seen = format!("{name}, {format:?}: {waits} waits, {read:?}");
            assert!((stored..2 * stored).contains(&read.bytes), "{seen}");
            assert!(waits < pages / 6 && read.requests < pages / 2, "{seen}");
            assert!(read.most_in_flight <= 32, "{seen}");
            assert_eq!(cold.open.state.view().damage(), None);
        }
    }
}

#[test]
fn a_short_scan_reads_little_more_than_it_needs() {
    for format in [Plain, Dense] {
        let mut cold = Cold::new(format);
        let mut read_bytes = |first, rows| {
            let work = |open: &mut OpenDir| {
                scan(&*open.state.view(), first, rows, Direction::Forward);
            };
            cold.count(work).1.bytes
        };
        assert!(read_bytes(100, 1) <= 32 << 10);
        assert!(read_bytes(2_000, 20) <= 96 << 10);
    }
}

/// Defers every call that can be, or none.
struct Always(bool);

impl Scheduler for Always {
    fn begin_wait(&self, can_defer: bool, _: bool) -> bool {
        !(self.0 && can_defer)
    }
    fn end_wait(&self) {}
    fn add_wait(&self, _: Duration) {}
}

/// Reads rows as a call reads those of an index range.
fn read_rows(view: &dyn View, rows: &[u64]) -> Option<Vec<Bytes>> {
    let mut is_prefetched = false;
    let read = |at: usize| {
        let keys = &mut rows[at..].iter().map(|row| key(*row));
        is_prefetched = is_prefetched || view.prefetch(Space::Data, keys);
        view.get(Space::Data, &key(rows[at])).ok().flatten()
    };
    (0..rows.len()).map(read).collect()
}

#[test]
fn a_call_prefetches_only_after_a_miss() {
    let (mut cold, rows) = (Cold::new(Dense), Vec::from_iter(scattered(64)));
    let (waits, read) = cold.count(|open| {
        let _call = Scheduled::begin(Arc::new(Always(false)), false);
        assert!(read_rows(&*open.state.view(), &rows).is_some());
    });
    assert!(read.requests >= 64 && waits < 16, "{waits} waits: {read:?}");
    let _call = Scheduled::begin(Arc::new(Always(false)), false);
    let view = cold.open.state.view();
    assert!(read_rows(&*view, &rows).is_some());
    assert!(!view.prefetch(Space::Data, &mut std::iter::from_fn(|| panic!("a key"))));
}

#[test]
fn a_deferred_call_gets_the_same_rows_and_finds_no_damage() {
    for format in [Plain, Dense] {
        let (cold, rows) = (Cold::new(format), Vec::from_iter(scattered(20)));
        let view = cold.open.state.view();
        let mut attempts = 0;
        let found = loop {
            let call = Scheduled::begin(Arc::new(Always(true)), attempts > 0);
            attempts += 1;
            let waited = cold.disk.read_stats().waited;
            let found = deferrable(|| read_rows(&*view, &rows));
            assert_eq!(cold.disk.read_stats().waited, waited);
            match (found, call.finish()) {
                (None, Some(read)) => read.wait(),
                (Some(found), None) => break found,
                _ => panic!("a call either has a result or waits"),
            }
        };
        assert!((2..=8).contains(&attempts), "{attempts}");
        let expected = rows.iter().map(|row| Bytes::from(value(*row)));
        assert_eq!(found, Some(expected.collect()));
        assert_eq!(view.damage(), None);
    }
}

#[test]
fn damage_is_found_by_the_read_and_not_by_its_prefetch() {
    let (disk, row) = (Cold::file(Dense), 2_001);
    let (file, wanted) = (disk.contents(FileName::State).unwrap(), value(row));
    for at in (0..file.len()).filter(|at| file[*at..].starts_with(&wanted[400..416])) {
        disk.flip(FileName::State, 8 * at as u64);
    }
    let view = Cold::open(disk).open.state.view();
    let _call = Scheduled::begin(Arc::new(Always(false)), true);
    assert!(view.prefetch(Space::Data, &mut [key(7), key(row)].into_iter()));
    assert_eq!(view.damage(), None);
    assert!(is_damage(&view.get(Space::Data, &key(row)).unwrap_err()));
    assert!(view.damage().is_some());
}

/// tmpfs cannot read without waiting, like NFS.
#[test]
fn real_file_systems_give_the_same_rows_from_a_cold_cache() {
    let folders = [
        Ok(tempfile::tempdir().unwrap()),
        tempfile::tempdir_in("/dev/shm"),
    ];
    for folder in folders.into_iter().flatten() {
        let disk = RealDisk::open(folder.path()).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(disk);
        fill(&disk);
        let mut open = open_dir(&disk);
        disk.evict_cache();
        scan(&*open.state.view(), 0, ROWS, Direction::Forward);
        disk.evict_cache();
        write(&mut open, scattered(400), |row| value(row + 7));
        let view = open.state.view();
        view.file_cache().unwrap().write_out().unwrap();
        assert_eq!(view.recount().unwrap(), *view.totals());
        assert_eq!(view.damage(), None);
    }
}
