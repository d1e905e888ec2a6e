//! Writes a checkpoint's pages to the device piece by piece. A single sync would queue them all at
//! once, and every log flush would wait behind them.

use std::{collections::BTreeMap, fs::File, io, ops::Range};

use parking_lot::{Condvar, Mutex};

use super::{
    FileName,
    pending::{Access, PendingIo},
};

/// The granularity of tracking, and the amount of dirty data per piece.
const PIECE_BYTES: u64 = 512 << 10;
/// Larger checkpoints get larger pieces, so that bulk loads keep the device busy.
const MAX_PIECES: u64 = 64;

#[derive(Debug)]
pub(super) struct Writeback {
    file: File,
    dirty: Mutex<Dirty>,
    progress: Condvar,
}

/// The bytes written since the last pass began.
#[derive(Debug, Default)]
struct Dirty {
    by_region: BTreeMap<u64, u64>,
    bytes: u64,
    /// During a pass, commits wait above this.
    allowed_bytes: Option<u64>,
}

impl Writeback {
    pub fn new(file: File) -> Self {
        Self {
            file,
            dirty: Mutex::default(),
            progress: Condvar::new(),
        }
    }

    pub fn written(&self, offset: u64, bytes: usize) {
        let mut dirty = self.dirty.lock();
        *dirty.by_region.entry(offset / PIECE_BYTES).or_default() += bytes as u64;
        dirty.bytes += bytes as u64;
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.dirty.lock().bytes
    }

    /// Holds a writer to half the speed of a running pass, so that each pass leaves less to do.
    pub fn wait_for_room(&self) {
        let is_ahead = |dirty: &mut Dirty| dirty.allowed_bytes.is_some_and(|to| dirty.bytes > to);
        self.progress.wait_while(&mut self.dirty.lock(), is_ahead);
    }

    /// Writes out all but the last piece. Durability still takes a sync.
    pub fn run(&self, io: &PendingIo) -> io::Result<()> {
        self.run_with(|range| {
            let _pending = io.begin(FileName::State, Access::Write);
            write_out(&self.file, range)
        })
    }

    fn run_with(&self, mut write: impl FnMut(Range<u64>) -> io::Result<()>) -> io::Result<()> {
        let dirty = std::mem::take(&mut *self.dirty.lock());
        let piece = PIECE_BYTES.max(dirty.bytes / MAX_PIECES);
        let (mut start, mut done, mut reached) = (0, 0, 0);
        let result = dirty.by_region.into_iter().try_for_each(|(region, bytes)| {
            reached += bytes;
            if reached - done >= piece {
                let end = (region + 1) * PIECE_BYTES;
                self.allow(Some(reached / 2));
                write(start..end)?;
                (start, done) = (end, reached);
            }
            Ok(())
        });
        self.allow(None);
        result
    }

    fn allow(&self, bytes: Option<u64>) {
        self.dirty.lock().allowed_bytes = bytes;
        self.progress.notify_all();
    }
}

#[cfg(target_os = "linux")]
fn write_out(file: &File, range: Range<u64>) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let (offset, length) = (range.start as i64, (range.end - range.start) as i64);
    // SAFETY: the call takes no pointers, and the descriptor is open.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        // Some sandboxes lack the call.
        Some(libc::ENOSYS | libc::EPERM | libc::EINVAL | libc::EOPNOTSUPP) => Ok(()),
        // The kernel reports a write error only once, so the sync would not see it.
        _ => Err(error),
    }
}

#[cfg(not(target_os = "linux"))]
fn write_out(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread};

    use super::*;

    const COMMIT_BYTES: u64 = 64 << 10;

    fn with_dirty_pieces(count: u64) -> Writeback {
        let writeback = Writeback::new(tempfile::tempfile().unwrap());
        (0..count).for_each(|piece| writeback.written(piece * PIECE_BYTES, PIECE_BYTES as usize));
        writeback
    }

    #[test]
    fn a_writer_that_is_faster_than_the_disk_leaves_half_as_much_to_the_next_pass() {
        let writeback = &with_dirty_pieces(8);
        let (start, started) = mpsc::channel();
        let (commit, committed) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(move || {
                started.recv().unwrap();
                for _ in 0..100 {
                    writeback.wait_for_room();
                    writeback.written(0, COMMIT_BYTES as usize);
                    commit.send(writeback.dirty_bytes()).unwrap();
                }
            });
            let write = |range: Range<u64>| {
                let _ = start.send(());
                let limit = range.end / 2 + COMMIT_BYTES;
                assert!(committed.iter().any(|bytes| bytes == limit));
                thread::yield_now();
                assert_eq!(writeback.dirty_bytes(), limit);
                Ok(())
            };
            writeback.run_with(write).unwrap();
        });
        assert_eq!(writeback.dirty_bytes(), 100 * COMMIT_BYTES);
    }

    #[test]
    fn a_failed_pass_releases_the_writers() {
        let writeback = with_dirty_pieces(2);
        let failed = writeback.run_with(|_| Err(io::ErrorKind::StorageFull.into()));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(writeback.dirty.lock().allowed_bytes, None);
    }
}
