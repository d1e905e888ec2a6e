//! Memory mappings, and what the kernel knows about their pages.

use std::{
    fs::File,
    io,
    os::{fd::AsRawFd, unix::fs::FileExt},
    ptr,
    sync::LazyLock,
};

use libc::c_int;

pub(super) const WRITABLE: c_int = libc::PROT_READ | libc::PROT_WRITE;

pub(super) static PAGE: LazyLock<usize> = LazyLock::new(|| {
    // SAFETY: the call takes no pointers.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
});

/// A range of addresses, which is unmapped when this is dropped.
pub(super) struct Mapping {
    pub base: *mut u8,
    pub bytes: usize,
}

/// Maps the start of `file`, or else zeros, at `at` unless that is null.
///
/// # Safety
/// Nothing relies on what the range held before.
pub(super) unsafe fn map(
    at: *mut u8,
    bytes: usize,
    protection: c_int,
    sharing: c_int,
    file: Option<&File>,
) -> io::Result<*mut u8> {
    let fixed = if at.is_null() { 0 } else { libc::MAP_FIXED };
    let (source, fd) = file.map_or((libc::MAP_ANON, -1), |file| (0, file.as_raw_fd()));
    // SAFETY: by the contract.
    match unsafe {
        libc::mmap(
            at.cast(),
            bytes,
            protection,
            sharing | fixed | source,
            fd,
            0,
        )
    } {
        libc::MAP_FAILED => Err(io::Error::last_os_error()),
        base => Ok(base.cast()),
    }
}

impl Mapping {
    /// Shares `file`, or else holds private zeros.
    pub fn new(bytes: usize, protection: c_int, file: Option<&File>) -> io::Result<Self> {
        let sharing = file.map_or(libc::MAP_PRIVATE, |_| libc::MAP_SHARED);
        // SAFETY: the kernel chooses an unused range.
        let base = unsafe { map(ptr::null_mut(), bytes, protection, sharing, file) }?;
        Ok(Self { base, bytes })
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the range is this value's own.
        unsafe { libc::munmap(self.base.cast(), self.bytes) };
    }
}

/// The kernel's table of this process's pages.
pub(super) struct PageTable(File);

impl PageTable {
    pub fn open() -> io::Result<Self> {
        File::open("/proc/self/pagemap").map(Self)
    }

    /// The numbers of those pages of a private file mapping that have been copied on a write.
    pub fn private_pages(&self, base: *const u8, pages: usize) -> io::Result<Vec<usize>> {
        const PRESENT: u64 = 1 << 63;
        const SWAPPED: u64 = 1 << 62;
        const OF_FILE: u64 = 1 << 61;
        let mut entries = vec![0; pages * size_of::<u64>()];
        let first = base.addr() / *PAGE * size_of::<u64>();
        self.0.read_exact_at(&mut entries, first as u64)?;
        let entries = entries
            .as_chunks()
            .0
            .iter()
            .map(|raw| u64::from_ne_bytes(*raw));
        let is_private = |entry| entry & SWAPPED != 0 || entry & (PRESENT | OF_FILE) == PRESENT;
        let numbered = entries.enumerate();
        Ok(Vec::from_iter(numbered.filter_map(|(page, entry)| {
            is_private(entry).then_some(page)
        })))
    }
}

#[cfg(target_os = "linux")]
pub(super) use linux::{advice, memory_file, thread_faults};
#[cfg(not(target_os = "linux"))]
pub(super) use other::{advice, memory_file, thread_faults};

#[cfg(target_os = "linux")]
mod linux {
    use std::{fs::File, io, os::fd::FromRawFd};

    pub mod advice {
        pub use libc::{MADV_NOHUGEPAGE as NO_HUGE_PAGES, MADV_REMOVE as REMOVE};
    }

    pub fn memory_file() -> io::Result<File> {
        // SAFETY: the name is a C string.
        match unsafe { libc::memfd_create(c"flower-heap".as_ptr(), libc::MFD_CLOEXEC) } {
            -1 => Err(io::Error::last_os_error()),
            // SAFETY: the descriptor is new, and nothing else owns it.
            fd => Ok(unsafe { File::from_raw_fd(fd) }),
        }
    }

    /// The number of page faults that this thread has had.
    pub fn thread_faults() -> Option<u64> {
        // SAFETY: zeros are a valid `rusage`, and the call writes nothing else.
        let (code, usage) = unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            (libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage), usage)
        };
        (code == 0).then_some((usage.ru_minflt + usage.ru_majflt) as u64)
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    pub mod advice {
        pub use libc::{MADV_FREE as REMOVE, MADV_NORMAL as NO_HUGE_PAGES};
    }

    pub fn memory_file() -> std::io::Result<std::fs::File> {
        Err(std::io::ErrorKind::Unsupported.into())
    }

    pub fn thread_faults() -> Option<u64> {
        None
    }
}
