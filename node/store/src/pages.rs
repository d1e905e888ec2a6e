//! Page checksums, which detect damage before redb sees a page. redb verifies its own only while it
//! repairs a file.
//!
//! A second file has four bytes for each page of the first. Both are synced together, and redb
//! overwrites no page of a durable commit, so a power cut leaves only unused pages without a match.

use std::{
    fmt, io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::RwLock;
use redb::{BackendError, StorageBackend};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    damage::fail_read,
    disk::{CachedFile, Disk, FileName, cache::FileCache},
    misses::{self, PendingRead, Read},
    sabotage::{Fix, is_reverted},
    view::Streams,
};

const PAGE_BYTES: usize = 4096;
const SUM_BYTES: usize = 4;
/// redb's header, which is changed in place and has checksums of its own.
const HEADER_BYTES: u64 = PAGE_BYTES as u64;
/// Takes the header's place among the checksums of a snapshot that is about to be installed.
const COMPLETE: [u8; SUM_BYTES] = *b"done";
/// The system's error for an unreadable sector.
const EIO: i32 = 5;

type Sums = SmallVec<u8, { 4 * SUM_BYTES }>;

/// The checksums of adjacent pages. Each depends on its page's place.
fn sums_of(offset: u64, pages: &[u8]) -> Sums {
    let numbered = pages.chunks(PAGE_BYTES).zip(offset / PAGE_BYTES as u64..);
    numbered
        .flat_map(|(page, number)| (xxh3_64_with_seed(page, number) as u32).to_be_bytes())
        .collect()
}

fn place_of_sum(offset: u64) -> u64 {
    offset / PAGE_BYTES as u64 * SUM_BYTES as u64
}

/// A redb file, and its checksums if it has them.
pub(crate) struct PageFile {
    file: Box<dyn StorageBackend>,
    cache: Option<Arc<dyn FileCache>>,
    sums: RwLock<Option<CachedFile>>,
    unsynced: AtomicBool,
    /// Whether a read has waited for the disk since the last commit began.
    has_missed: AtomicBool,
    pub streams: Streams,
}

impl fmt::Debug for PageFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl PageFile {
    /// Opens `name`. Without `checksums`, it removes those that an earlier file has left.
    pub fn open(disk: &dyn Disk, name: FileName, checksums: bool) -> io::Result<Self> {
        let companions = disk.checksum_files();
        let sums = match (present(companions.as_deref(), name)?, checksums) {
            (Some(companions), true) => Some(companions.open_cached(name)?),
            (Some(companions), false) => companions.remove(name).map(|()| None)?,
            (None, false) => None,
            (None, true) => {
                let why = format!("{name}.checksums is missing");
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        };
        let CachedFile { file, cache } = disk.open_cached(name)?;
        Ok(Self {
            file,
            has_missed: AtomicBool::new(cache.is_some()),
            streams: Streams::default(),
            cache,
            sums: RwLock::new(sums),
            unsynced: AtomicBool::new(false),
        })
    }

    /// Whether `name` has a file of checksums.
    pub fn finds_checksums(disk: &dyn Disk, name: FileName) -> io::Result<bool> {
        Ok(present(disk.checksum_files().as_deref(), name)?.is_some())
    }

    pub fn has_checksums(&self) -> bool {
        self.sums.read().is_some()
    }

    /// Computes the checksums of all pages, and maintains them from now on. Returns false if the
    /// disk cannot store them.
    pub fn add_checksums(&self, disk: &dyn Disk, name: FileName) -> io::Result<bool> {
        let Some(companions) = disk.checksum_files() else {
            return Ok(false);
        };
        let mut slot = self.sums.write();
        let sums = companions.open_cached(name)?;
        companions.sync_dir()?;
        let (length, mut buffer) = (self.file.len()?, vec![0; 64 * PAGE_BYTES]);
        for offset in (HEADER_BYTES..length).step_by(buffer.len()) {
            buffer.truncate((length - offset) as usize);
            self.file.read(offset, &mut buffer)?;
            sums.file
                .write(place_of_sum(offset), &sums_of(offset, &buffer))?;
        }
        sums.file.sync_data()?;
        *slot = Some(sums);
        Ok(true)
    }

    /// Marks a snapshot's checksums as those of a complete file; see [`finish_install`].
    pub fn mark_complete(&self) -> io::Result<()> {
        if let Some(sums) = &*self.sums.read() {
            sums.file.write(0, &COMPLETE)?;
            self.unsynced.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Whether reads have been waiting for the disk.
    pub fn has_missed(&self) -> bool {
        self.has_missed.load(Ordering::Relaxed)
    }

    /// Like [`Self::has_missed`], and forgets those reads.
    pub fn take_missed(&self) -> bool {
        self.has_missed.swap(false, Ordering::Relaxed)
    }

    /// The file's cache, if the disk offers it.
    pub fn cache(&self) -> Option<&Arc<dyn FileCache>> {
        self.cache.as_ref()
    }

    /// Starts reading pages and their checksums into the cache.
    pub fn request(&self, pages: Range<u64>) {
        if let Some(cache) = self
            .sums
            .read()
            .as_ref()
            .and_then(|sums| sums.cache.as_ref())
        {
            cache.request(place_of_sum(pages.start)..place_of_sum(pages.end));
        }
        if let Some(cache) = &self.cache {
            cache.request(pages);
        }
    }

    fn read_verified(&self, offset: u64, out: &mut [u8]) -> io::Result<bool> {
        let page = offset..offset + out.len() as u64;
        let can_abandon = self.cache.is_some() && misses::can_abandon();
        if can_abandon {
            misses::before_read(&page);
        }
        let sums = self.sums.read();
        let sums = sums.as_ref().filter(|_| offset >= HEADER_BYTES);
        let length = sums.map_or(0, |_| out.len().div_ceil(PAGE_BYTES) * SUM_BYTES);
        let mut stored: Sums = std::iter::repeat_n(0, length).collect();
        let mut pending = PendingRead::default();
        let cache = self.cache.as_ref().filter(|_| can_abandon);
        let of_page = Read::start(&*self.file, cache, offset, out, &mut pending);
        let of_sums = sums.map(|sums| {
            let cache = sums.cache.as_ref().filter(|_| can_abandon);
            let offset = place_of_sum(offset);
            Read::start(&*sums.file, cache, offset, &mut stored, &mut pending)
        });
        let finish = || of_page.finish().map(|()| of_sums.map(Read::finish));
        let read_sums = if pending.is_empty() {
            finish()?
        } else {
            self.has_missed.store(true, Ordering::Relaxed);
            misses::on_miss(&page, pending, finish)?
        };
        match read_sums {
            None => Ok(true),
            Some(Err(e)) if e.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Some(Err(e)) => Err(e),
            Some(Ok(())) => Ok(stored == sums_of(offset, out) || is_reverted(Fix::PagesVerified)),
        }
    }
}

/// The error text for a checksum mismatch.
pub(crate) const MISMATCH: &str = "does not match its checksum";

impl StorageBackend for PageFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let problem = match self.read_verified(offset, out) {
            Ok(true) => return Ok(()),
            Ok(false) => MISMATCH.to_owned(),
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => "is missing".to_owned(),
            Err(e) if e.raw_os_error() == Some(EIO) && crate::damage::is_contained() => {
                format!("cannot be read: {e}")
            }
            Err(other) => return Err(other.into()),
        };
        Err(fail_read(format!("the page at byte {offset} {problem}")).into())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.unsynced.swap(false, Ordering::SeqCst)
            && let Some(sums) = &*self.sums.read()
        {
            sums.file.sync_data()?;
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let sums = self.sums.read();
        self.file.write(offset, data)?;
        if let Some(sums) = sums.as_ref().filter(|_| offset >= HEADER_BYTES) {
            debug_assert!((offset as usize | data.len()).is_multiple_of(PAGE_BYTES));
            sums.file
                .write(place_of_sum(offset), &sums_of(offset, data))?;
            self.unsynced.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}

/// `companions`, if they include the checksums of `name`.
fn present(companions: Option<&dyn Disk>, name: FileName) -> io::Result<Option<&dyn Disk>> {
    let length = companions.map(|disk| disk.len(name)).transpose()?;
    Ok(companions.filter(|_| length.flatten().is_some()))
}

/// Replaces the state with the received snapshot. The first rename decides.
pub(crate) fn install(disk: &dyn Disk) -> io::Result<()> {
    disk.rename(FileName::Incoming, FileName::State)?;
    disk.sync_dir()?;
    finish_install(disk)
}

/// Renames the checksums of a snapshot that has replaced the state, if that is still to do.
pub(crate) fn finish_install(disk: &dyn Disk) -> io::Result<()> {
    let companions = disk.checksum_files();
    let Some(companions) = present(companions.as_deref(), FileName::Incoming)? else {
        return Ok(());
    };
    // An older release removes a partial snapshot without its checksums.
    let mut mark = [0; SUM_BYTES];
    match companions
        .open(FileName::Incoming)?
        .read(0, &mut mark)
        .map_err(io::Error::from)
    {
        Err(e) if e.kind() != io::ErrorKind::UnexpectedEof => return Err(e),
        _ if mark != COMPLETE || disk.len(FileName::Incoming)?.is_some() => return Ok(()),
        _ => {}
    }
    companions.rename(FileName::Incoming, FileName::State)?;
    companions.sync_dir()
}

/// Removes an uninstalled snapshot. Its checksums go first, or they would pass for the state's.
pub(crate) fn remove_incoming(disk: &dyn Disk) -> io::Result<()> {
    finish_install(disk)?;
    let companions = disk.checksum_files();
    if let Some(companions) = present(companions.as_deref(), FileName::Incoming)? {
        companions.remove(FileName::Incoming)?;
        companions.sync_dir()?;
    }
    match disk.len(FileName::Incoming)? {
        Some(_) => disk.remove(FileName::Incoming),
        None => Ok(()),
    }
}
