//! Measures what calls and applied entries read from the state file. Backups, scrubs, exports and
//! snapshots read each page once, so no cache would help them, and they are left out.

use std::{
    cell::Cell,
    ops::Range,
    sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::reuse::{self, Distances, PAGE_BYTES, Sampler};

/// A faster read came from the kernel's cache. For a slower one, the kernel is asked.
const FASTEST_DISK: Duration = Duration::from_micros(10);
/// A read that takes this long has waited, even if the file system does not account for its blocks.
const STALL: Duration = Duration::from_millis(500);

thread_local! {
    static IS_CALL: Cell<bool> = const { Cell::new(false) };
    static BLOCKS_READ: Cell<i64> = const { Cell::new(0) };
}

/// Counts this thread's reads as those of calls, until it is dropped.
pub struct CallScope {
    outer: bool,
}

impl CallScope {
    /// Begins the scope.
    pub fn enter() -> Self {
        let outer = IS_CALL.replace(true);
        Self { outer }
    }
}

impl Drop for CallScope {
    fn drop(&mut self) {
        IS_CALL.set(self.outer);
    }
}

/// The reads of calls from one directory's state file.
#[derive(Debug, Default)]
pub struct CallReads {
    sampler: Mutex<Sampler>,
    /// A copy of the sampler's, so that most reads take no lock.
    threshold: AtomicU32,
    disk_pages: AtomicU64,
    disk_nanos: AtomicU64,
}

impl CallReads {
    /// Returns the reads since the last call, and measures distances up to `horizon_bytes` from now on.
    pub fn take_distances(&self, horizon_bytes: u64) -> Distances {
        let mut sampler = self.sampler.lock();
        sampler.set_horizon(horizon_bytes);
        self.threshold.store(sampler.threshold(), Relaxed);
        sampler.take()
    }

    /// Whether the pages used so far reach the horizon.
    pub fn has_reached_horizon(&self) -> bool {
        self.sampler.lock().is_full()
    }

    /// The pages for which calls have waited for the disk.
    pub fn disk_pages(&self) -> u64 {
        self.disk_pages.load(Relaxed)
    }

    /// The time that they have waited.
    pub fn disk_wait(&self) -> Duration {
        Duration::from_nanos(self.disk_nanos.load(Relaxed))
    }

    /// Runs a read that may or may not wait for the disk.
    pub(super) fn measure<T>(&self, offset: u64, bytes: usize, read: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let result = read();
        let took = started.elapsed();
        if took >= STALL || (took >= FASTEST_DISK && has_read_from_disk()) {
            crate::misses::after_slow_read(offset, took);
            self.add_pages(pages(offset, bytes));
            self.add_wait(took);
        }
        self.record_read(offset, bytes);
        result
    }

    /// Counts requested pages, unless they were on their way already.
    pub(super) fn record_request(&self, bytes: &Range<u64>) {
        if has_read_from_disk() {
            self.add_pages(pages(bytes.start, (bytes.end - bytes.start) as usize));
        }
    }

    pub(super) fn record_read(&self, offset: u64, bytes: usize) {
        if IS_CALL.get() {
            self.sample(pages(offset, bytes), Sampler::read);
        }
    }

    fn add_pages(&self, pages: Range<u64>) {
        if IS_CALL.get() {
            self.disk_pages.fetch_add(pages.end - pages.start, Relaxed);
        }
    }

    pub(super) fn add_wait(&self, time: Duration) {
        if IS_CALL.get() {
            self.disk_nanos.fetch_add(time.as_nanos() as u64, Relaxed);
        }
    }

    pub(super) fn record_write(&self, offset: u64, bytes: usize) {
        self.sample(pages(offset, bytes), Sampler::write);
    }

    fn sample(&self, pages: Range<u64>, record: fn(&mut Sampler, u32)) {
        let threshold = self.threshold.load(Relaxed);
        for hash in pages.map(reuse::hash).filter(|hash| *hash < threshold) {
            record(&mut self.sampler.lock(), hash);
        }
    }
}

fn pages(offset: u64, bytes: usize) -> Range<u64> {
    offset / PAGE_BYTES..(offset + bytes as u64).div_ceil(PAGE_BYTES)
}

/// Whether this thread has read from a device since it last asked. True if the system does not tell.
fn has_read_from_disk() -> bool {
    blocks_read().is_none_or(|blocks| BLOCKS_READ.replace(blocks) != blocks)
}

#[cfg(target_os = "linux")]
fn blocks_read() -> Option<i64> {
    // SAFETY: `rusage` consists of integers, and the call only writes to it.
    unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        (libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) == 0).then_some(usage.ru_inblock)
    }
}

#[cfg(not(target_os = "linux"))]
fn blocks_read() -> Option<i64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Disk, FileName, RealDisk};

    #[test]
    fn only_the_reads_of_calls_from_the_state_file_count() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let take = || disk.call_reads().unwrap().take_distances(1 << 30);
        take();
        let mut pages = vec![0; 4 << 20];
        for (name, is_call, counts) in [
            (FileName::State, false, false),
            (FileName::Log, true, false),
            (FileName::State, true, true),
        ] {
            let _scope = is_call.then(CallScope::enter);
            let file = disk.open(name).unwrap();
            file.write(0, &pages).unwrap();
            file.read(0, &mut pages).unwrap();
            let distances = take();
            assert_eq!(distances.misses(0) > 0.0, counts, "{name}");
            assert!(distances.misses(8 << 20) < 1.0);
        }
    }
}
