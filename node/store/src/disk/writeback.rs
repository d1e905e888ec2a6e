//! Writes a checkpoint's pages to the device piece by piece. A single sync would queue them all at
//! once, and every log flush would wait behind them.

use std::{collections::BTreeMap, fs::File, io, ops::Range};

use parking_lot::Mutex;

/// The granularity of tracking, and the amount of dirty data per piece.
const PIECE_BYTES: u64 = 512 << 10;
/// Larger checkpoints get larger pieces, so that bulk loads keep the device busy.
const MAX_PIECES: u64 = 64;

#[derive(Debug)]
pub(super) struct Writeback {
    file: File,
    /// Bytes written since the last sync, by region of the file.
    dirty: Mutex<BTreeMap<u64, u64>>,
}

impl Writeback {
    pub fn new(file: File) -> Self {
        Self {
            file,
            dirty: Mutex::default(),
        }
    }

    pub fn written(&self, offset: u64, bytes: usize) {
        *self.dirty.lock().entry(offset / PIECE_BYTES).or_default() += bytes as u64;
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.dirty.lock().values().sum()
    }

    /// Writes out all but the last piece. Durability still takes a sync.
    pub fn run(&self) -> io::Result<()> {
        let dirty = std::mem::take(&mut *self.dirty.lock());
        let piece = PIECE_BYTES.max(dirty.values().sum::<u64>() / MAX_PIECES);
        let (mut start, mut pending) = (0, 0);
        for (region, bytes) in dirty {
            pending += bytes;
            if pending >= piece {
                let end = (region + 1) * PIECE_BYTES;
                write_out(&self.file, start..end)?;
                (start, pending) = (end, 0);
            }
        }
        Ok(())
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
