//! Turns the kernel's readahead off for lookups. It would triple the bytes that they read, and fill
//! the file cache with pages that nobody asked for. Scans and checkpoints keep it.

use std::{cell::Cell, fs::File, io, path::Path};

thread_local! {
    static IS_LOOKUP: Cell<bool> = const { Cell::new(false) };
}

/// Marks this thread's reads as those of a lookup, until it is dropped.
pub(crate) struct Lookup {
    outer: bool,
}

impl Lookup {
    pub fn begin() -> Self {
        let outer = IS_LOOKUP.replace(true);
        Self { outer }
    }

    /// Lets the rest of a long scan read ahead.
    pub fn become_scan(&self) {
        IS_LOOKUP.set(false);
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        IS_LOOKUP.set(self.outer);
    }
}

pub(super) fn is_lookup() -> bool {
    IS_LOOKUP.get()
}

/// Opens a file for lookups. Readahead is a property of the open file.
pub(super) fn open_without(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    #[cfg(target_os = "linux")]
    {
        use std::os::fd::AsRawFd;
        // SAFETY: the call takes no pointers, and the descriptor is open.
        unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_RANDOM) };
    }
    Ok(file)
}
