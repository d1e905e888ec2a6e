//! The [`Disk`] trait for a data directory, and its file system implementation. Only this module
//! uses `std::fs`, and it does not interpret file contents.

pub(crate) mod cache;
pub(crate) mod call_reads;
pub(crate) mod pending;
pub(crate) mod readahead;
pub(crate) mod reuse;
mod writeback;

use std::{
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{FileExt, MetadataExt},
    panic::AssertUnwindSafe,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use redb::{BackendError, StorageBackend, backends::FileBackend};

use cache::{FileCache, KernelCache};
use call_reads::CallReads;
use pending::{Access, PendingIo};

/// The files of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FileName {
    /// `raft.redb`: log, vote.
    Log,
    /// `state.redb`: the applied state.
    State,
    /// `state.redb.incoming`: a snapshot that is being received.
    Incoming,
    /// `identity.json`: member, cluster, group.
    Identity,
    /// `recovery.json`: an accepted recovery, to be performed at the next start.
    Recovery,
    /// The newest log records, not yet in `raft.redb`.
    Journal,
}

impl FileName {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Log,
        Self::State,
        Self::Incoming,
        Self::Identity,
        Self::Recovery,
        Self::Journal,
    ];

    /// The name on disk.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Log => "raft.redb",
            Self::State => "state.redb",
            Self::Incoming => "state.redb.incoming",
            Self::Identity => "identity.json",
            Self::Recovery => "recovery.json",
            Self::Journal => "raft.journal",
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The size and free space of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskSpace {
    /// Its size.
    pub capacity: u64,
    /// Free for this user.
    pub free: u64,
}

/// An open file, and its cache if that can be asked and told what to read.
pub struct CachedFile {
    /// The file.
    pub file: Box<dyn StorageBackend>,
    /// Its cache.
    pub cache: Option<Arc<dyn FileCache>>,
}

/// A data directory. Errors come from the operating system.
pub trait Disk: Send + Sync {
    /// Opens a file for reading and writing, and creates it if needed. The creation is durable only
    /// after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// When the system refuses.
    fn open(&self, file: FileName) -> io::Result<Box<dyn StorageBackend>>;

    /// Like [`Disk::open`], with the file's cache.
    ///
    /// # Errors
    /// When the system refuses.
    fn open_cached(&self, file: FileName) -> io::Result<CachedFile> {
        let file = self.open(file)?;
        Ok(CachedFile { file, cache: None })
    }

    /// The file's length in bytes; `None` if it does not exist.
    ///
    /// # Errors
    /// When the system refuses.
    fn len(&self, file: FileName) -> io::Result<Option<u64>>;

    /// The space that a file takes on the volume, which its holes do not; 0 if it does not exist.
    ///
    /// # Errors
    /// When the system refuses.
    fn allocated(&self, file: FileName) -> io::Result<u64> {
        Ok(self.len(file)?.unwrap_or(0))
    }

    /// Renames, replacing `to`.
    ///
    /// # Errors
    /// When the system refuses, or there is no `from`.
    fn rename(&self, from: FileName, to: FileName) -> io::Result<()>;

    /// Removes a file, if it exists.
    ///
    /// # Errors
    /// When the system refuses.
    fn remove(&self, file: FileName) -> io::Result<()>;

    /// Makes creations, renames and removals durable.
    ///
    /// # Errors
    /// When the system refuses.
    fn sync_dir(&self) -> io::Result<()>;

    /// The existing files, sorted.
    ///
    /// # Errors
    /// When the system refuses.
    fn list(&self) -> io::Result<Vec<FileName>> {
        let mut there = Vec::new();
        for file in FileName::ALL {
            if self.len(file)?.is_some() {
                there.push(file);
            }
        }
        Ok(there)
    }

    /// The contents of a small file; `None` if it does not exist.
    ///
    /// # Errors
    /// When the system refuses.
    fn read_small(&self, file: FileName) -> io::Result<Option<Vec<u8>>>;

    /// Durably replaces a small file. A power cut leaves either the old or the new contents.
    ///
    /// # Errors
    /// When the system refuses.
    fn write_small_atomically(&self, file: FileName, bytes: &[u8]) -> io::Result<()>;

    /// Space of the file system.
    ///
    /// # Errors
    /// When the system refuses.
    fn space(&self) -> io::Result<DiskSpace>;

    /// Whether a plain state file is to be converted to the dense format.
    fn wants_dense(&self) -> bool {
        false
    }

    /// The files that hold page checksums, each under the name of the file that it describes.
    fn checksum_files(&self) -> Option<Arc<dyn Disk>> {
        None
    }

    /// Asks the operating system to evict the files from its cache.
    fn evict_cache(&self) {}

    /// What calls read from the state file, if this disk measures that.
    fn call_reads(&self) -> Option<&CallReads> {
        None
    }

    /// The unfinished reads and writes, if this disk counts them.
    fn pending_io(&self) -> Option<&PendingIo> {
        None
    }
}

/// A directory of the real file system, locked for this process.
#[derive(Debug)]
pub struct RealDisk {
    dir: PathBuf,
    /// The directory lock, held for as long as any of its files is open.
    lock: Arc<File>,
    dense: bool,
    /// Appended to every file name.
    suffix: &'static str,
    /// Only statistics, which a panic cannot make harmful.
    call_reads: AssertUnwindSafe<Arc<CallReads>>,
    pending: Arc<PendingIo>,
}

/// An open file. It holds the directory lock, because its last owner may close it long after the
/// directory was dropped, and redb writes on close.
#[derive(Debug)]
struct DataFile {
    file: FileBackend,
    name: FileName,
    pending: Arc<PendingIo>,
    /// Only the state file and its checksums have one.
    cache: Option<Arc<KernelCache>>,
    _lock: Arc<File>,
}

static FSYNCS: AtomicU64 = AtomicU64::new(0);

/// The number of times this process has synced a log, state or snapshot file.
pub fn fsyncs() -> u64 {
    FSYNCS.load(Ordering::Relaxed)
}

impl StorageBackend for DataFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let _pending = self.pending.begin(self.name, Access::Read);
        let Some(cache) = &self.cache else {
            return self.file.read(offset, out);
        };
        let bytes = out.len();
        let mut read = || cache.file().read_exact_at(out, offset);
        Ok(match &cache.call_reads {
            Some(reads) => reads.measure(offset, bytes, read),
            None => read(),
        }?)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let _pending = self.pending.begin(self.name, Access::Write);
        self.file.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        FSYNCS.fetch_add(1, Ordering::Relaxed);
        if let Some(cache) = &self.cache {
            cache.write_out()?;
        }
        let _pending = self.pending.begin(self.name, Access::Write);
        self.file.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if let Some(cache) = &self.cache
            && let Some(reads) = &cache.call_reads
        {
            cache.writeback.written(offset, data.len());
            reads.record_write(offset, data.len());
        }
        let _pending = self.pending.begin(self.name, Access::Write);
        match &self.cache {
            Some(cache) => cache.writing(|| self.file.write(offset, data)),
            None => self.file.write(offset, data),
        }
    }
    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}

impl RealDisk {
    /// Opens and locks `dir`, and creates it if needed.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds the lock, or any other I/O error.
    pub fn open(dir: impl Into<PathBuf>) -> io::Result<Self> {
        let dir = dir.into();
        fs::create_dir_all(&dir).map_err(|e| about(&dir, "cannot be created", &e))?;
        let path = dir.join("flower.lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(|e| about(&path, "cannot be opened", &e))?;
        lock.try_lock().map_err(|e| match e {
            fs::TryLockError::WouldBlock => io::Error::new(
                io::ErrorKind::WouldBlock,
                format!(
                    "{} is used by another process; stop it or choose another directory",
                    dir.display()
                ),
            ),
            fs::TryLockError::Error(e) => about(&path, "cannot be locked", &e),
        })?;
        let lock = Arc::new(lock);
        Ok(Self {
            dir,
            lock,
            dense: false,
            suffix: "",
            call_reads: AssertUnwindSafe::default(),
            pending: Arc::default(),
        })
    }

    /// Sets the result of [`Disk::wants_dense`].
    #[must_use]
    pub fn with_dense(self, dense: bool) -> Self {
        Self { dense, ..self }
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn path(&self, file: FileName) -> PathBuf {
        self.dir.join(format!("{file}{}", self.suffix))
    }
}

fn about(path: &Path, what: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{} {what}: {error}", path.display()))
}

impl Disk for RealDisk {
    fn open(&self, file: FileName) -> io::Result<Box<dyn StorageBackend>> {
        Ok(self.open_cached(file)?.file)
    }

    fn open_cached(&self, file: FileName) -> io::Result<CachedFile> {
        let opened = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(file))?;
        let call_reads = self.suffix.is_empty().then(|| self.call_reads.clone());
        let cache = (file == FileName::State)
            .then(|| KernelCache::new(&opened, &self.path(file), call_reads, &self.pending))
            .transpose()?
            .map(Arc::new);
        let file = Box::new(DataFile {
            file: FileBackend::new(opened),
            name: file,
            pending: self.pending.clone(),
            cache: cache.clone(),
            _lock: Arc::clone(&self.lock),
        });
        let cache = cache.map(|cache| cache as Arc<dyn FileCache>);
        Ok(CachedFile { file, cache })
    }

    fn len(&self, file: FileName) -> io::Result<Option<u64>> {
        match fs::metadata(self.path(file)) {
            Ok(meta) => Ok(Some(meta.len())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn allocated(&self, file: FileName) -> io::Result<u64> {
        match fs::metadata(self.path(file)) {
            Ok(meta) => Ok(meta.blocks() * 512),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(e) => Err(e),
        }
    }

    fn rename(&self, from: FileName, to: FileName) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, file: FileName) -> io::Result<()> {
        match fs::remove_file(self.path(file)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn read_small(&self, file: FileName) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.path(file)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn write_small_atomically(&self, file: FileName, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.dir.join(format!("{file}.new"));
        let mut new = File::create(&temporary)?;
        new.write_all(bytes)?;
        new.sync_all()?;
        fs::rename(&temporary, self.path(file))?;
        self.sync_dir()
    }

    fn space(&self) -> io::Result<DiskSpace> {
        statvfs(&self.dir)
    }

    fn wants_dense(&self) -> bool {
        self.dense
    }

    fn checksum_files(&self) -> Option<Arc<dyn Disk>> {
        Some(Arc::new(Self {
            dir: self.dir.clone(),
            lock: self.lock.clone(),
            suffix: ".checksums",
            call_reads: AssertUnwindSafe(self.call_reads.clone()),
            pending: self.pending.clone(),
            ..*self
        }))
    }

    fn call_reads(&self) -> Option<&CallReads> {
        Some(&self.call_reads)
    }

    fn pending_io(&self) -> Option<&PendingIo> {
        Some(&self.pending)
    }

    #[cfg(target_os = "linux")]
    fn evict_cache(&self) {
        use std::os::fd::AsRawFd;
        let files = FileName::ALL.map(|file| File::open(self.path(file)));
        for file in files.into_iter().flatten() {
            // SAFETY: the call takes no pointers, and the descriptor is open.
            unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
        }
    }
}

fn statvfs(path: &Path) -> io::Result<DiskSpace> {
    use std::os::unix::ffi::OsStrExt;
    let path = std::ffi::CString::new(path.as_os_str().as_bytes())?;
    let mut raw = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: `path` is a NUL-terminated string and `raw` a writable place for one `statvfs`;
    // both live until the call returns.
    let code = unsafe { libc::statvfs(path.as_ptr(), raw.as_mut_ptr()) };
    if code != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call returned 0, so it has filled the whole structure.
    let found = unsafe { raw.assume_init() };
    // The fields' widths differ between platforms.
    #[allow(clippy::unnecessary_cast)]
    let (block, blocks, free) = (
        found.f_frsize as u64,
        found.f_blocks as u64,
        found.f_bavail as u64,
    );
    Ok(DiskSpace {
        capacity: block.saturating_mul(blocks),
        free: block.saturating_mul(free),
    })
}
