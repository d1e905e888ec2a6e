//! The operating system's cache of the state file. It tells whether a read would wait, and reads
//! pages in the background, so that one thread can keep many reads in flight.

use std::{
    fmt,
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use super::{
    FileName,
    call_reads::CallReads,
    pending::{Access, PendingIo},
    readahead,
    writeback::Writeback,
};

/// Linux reads no more than its readahead window for one request.
const REQUEST_BYTES: u64 = 128 << 10;
/// A shorter read costs less than dropping a call and repeating it.
pub(crate) const QUICK_READ: Duration = Duration::from_micros(250);
/// After such a read, the disk counts as quick for this many slower ones.
const QUICK_READS: u32 = 4;

/// XFS refuses to read without waiting while the file is being written, so such a read is repeated.
const TRIES_BESIDE_WRITES: u32 = 16;

/// The result of [`FileCache::try_read`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cached {
    /// The bytes were in the cache, and have been read.
    Hit,
    /// A read would wait for the disk.
    Miss,
    /// Only an ordinary read can tell, and it reports any error.
    Unknown,
}

/// The cache of an open file.
pub trait FileCache: fmt::Debug + Send + Sync {
    /// Reads without waiting for the disk, unless the device's queue is full.
    fn try_read(&self, offset: u64, out: &mut [u8]) -> Cached;

    /// Starts reading these bytes into the cache.
    fn request(&self, bytes: Range<u64>);

    /// Reads bytes that have been requested, and waits for them.
    ///
    /// # Errors
    /// When the system refuses.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Waits for bytes that were requested at this time.
    fn wait(&self, bytes: Range<u64>, requested: Instant);

    /// Whether recent reads have taken less time than repeating a call would.
    fn is_quick(&self) -> bool;

    /// About how many written bytes have yet to reach the disk.
    fn unwritten_bytes(&self) -> u64 {
        0
    }

    /// Writes most of them to the disk, which does not make them durable.
    ///
    /// # Errors
    /// When a write has failed. A later sync does not report that again.
    fn write_out(&self) -> io::Result<()> {
        Ok(())
    }

    /// Precedes a commit, and waits while commits are outrunning [`Self::write_out`].
    fn wait_for_room(&self) {}
}

/// The kernel's cache of a real file.
#[derive(Debug)]
pub(super) struct KernelCache {
    /// The file with the kernel's readahead, and without it.
    scans: File,
    lookups: File,
    /// Cleared if the file system cannot read without waiting, as NFS cannot.
    can_try: AtomicBool,
    /// The writes in progress.
    writes: AtomicU32,
    /// The slow reads after which the disk no longer counts as quick.
    quick_reads: AtomicU32,
    pub writeback: Writeback,
    pub call_reads: Option<Arc<CallReads>>,
    pending: Arc<PendingIo>,
}

impl KernelCache {
    pub fn new(
        file: &File,
        path: &Path,
        call_reads: Option<Arc<CallReads>>,
        pending: &Arc<PendingIo>,
    ) -> io::Result<Self> {
        Ok(Self {
            scans: file.try_clone()?,
            lookups: readahead::open_without(path)?,
            can_try: AtomicBool::new(true),
            writes: AtomicU32::new(0),
            quick_reads: AtomicU32::new(0),
            writeback: Writeback::new(file.try_clone()?),
            call_reads,
            pending: pending.clone(),
        })
    }

    /// Records how long a requested page took to arrive.
    fn note_wait(&self, time: Duration) {
        let left = match time < QUICK_READ {
            true => QUICK_READS,
            false => self.quick_reads.load(Ordering::Relaxed).saturating_sub(1),
        };
        self.quick_reads.store(left, Ordering::Relaxed);
        (self.call_reads.iter()).for_each(|reads| reads.add_wait(time));
    }

    /// Runs a write to the file.
    pub fn writing<T>(&self, write: impl FnOnce() -> T) -> T {
        self.writes.fetch_add(1, Ordering::SeqCst);
        let result = write();
        self.writes.fetch_sub(1, Ordering::SeqCst);
        result
    }

    fn read_cached(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        let is_written = || self.writes.load(Ordering::SeqCst) > 0;
        let mut tries = 1;
        loop {
            let was_written = is_written();
            let read = read_without_waiting(self.file(), offset, out);
            if read.is_ok() || !(was_written || is_written()) || tries == TRIES_BESIDE_WRITES {
                return read;
            }
            tries += 1;
        }
    }

    /// The file to read on this thread.
    pub fn file(&self) -> &File {
        match readahead::is_lookup() {
            true => &self.lookups,
            false => &self.scans,
        }
    }
}

impl FileCache for KernelCache {
    fn try_read(&self, offset: u64, out: &mut [u8]) -> Cached {
        if !self.can_try.load(Ordering::Relaxed) {
            return Cached::Unknown;
        }
        match (self.pending).attempt(FileName::State, || self.read_cached(offset, out)) {
            Ok(bytes) if bytes == out.len() => {
                (self.call_reads.iter()).for_each(|reads| reads.record_read(offset, bytes));
                Cached::Hit
            }
            Ok(0) => Cached::Unknown,
            Ok(_) => Cached::Miss,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Cached::Miss,
            Err(error) => {
                use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
                if matches!(error.kind(), Unsupported | InvalidInput | PermissionDenied) {
                    self.can_try.store(false, Ordering::Relaxed);
                }
                Cached::Unknown
            }
        }
    }

    fn request(&self, bytes: Range<u64>) {
        // It blocks while the device's queue is full.
        let _pending = self.pending.begin(FileName::State, Access::Read);
        for start in bytes.clone().step_by(REQUEST_BYTES as usize) {
            will_need(&self.lookups, start..bytes.end.min(start + REQUEST_BYTES));
        }
        (self.call_reads.iter()).for_each(|reads| reads.record_request(&bytes));
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let _pending = self.pending.begin(FileName::State, Access::Read);
        let started = Instant::now();
        let result = self.file().read_exact_at(out, offset);
        self.note_wait(started.elapsed());
        (self.call_reads.iter()).for_each(|reads| reads.record_read(offset, out.len()));
        result
    }

    fn wait(&self, bytes: Range<u64>, requested: Instant) {
        let _pending = self.pending.begin(FileName::State, Access::Read);
        let _ = self.lookups.read_at(&mut [0], bytes.end - 1);
        self.note_wait(requested.elapsed());
    }

    fn is_quick(&self) -> bool {
        self.quick_reads.load(Ordering::Relaxed) > 0
    }

    fn unwritten_bytes(&self) -> u64 {
        self.writeback.dirty_bytes()
    }

    fn write_out(&self) -> io::Result<()> {
        self.writeback.run(&self.pending)
    }

    fn wait_for_room(&self) {
        self.writeback.wait_for_room();
    }
}

#[cfg(target_os = "linux")]
fn read_without_waiting(file: &File, offset: u64, out: &mut [u8]) -> io::Result<usize> {
    use std::os::fd::AsRawFd;
    let vector = libc::iovec {
        iov_base: out.as_mut_ptr().cast(),
        iov_len: out.len(),
    };
    let (descriptor, offset) = (file.as_raw_fd(), offset as i64);
    // SAFETY: the vector describes `out`, which is writable until the call returns.
    let read = unsafe { libc::preadv2(descriptor, &raw const vector, 1, offset, libc::RWF_NOWAIT) };
    usize::try_from(read).map_err(|_| io::Error::last_os_error())
}

#[cfg(target_os = "linux")]
fn will_need(file: &File, bytes: Range<u64>) {
    use std::os::fd::AsRawFd;
    let (offset, length) = (bytes.start as i64, (bytes.end - bytes.start) as i64);
    // SAFETY: the call takes no pointers, and the descriptor is open.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), offset, length, libc::POSIX_FADV_WILLNEED) };
}

#[cfg(not(target_os = "linux"))]
fn read_without_waiting(_: &File, _: u64, _: &mut [u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
fn will_need(_: &File, _: Range<u64>) {}
