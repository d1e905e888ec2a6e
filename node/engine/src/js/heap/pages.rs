//! The saved pages of a heap, from which it is restored in place.
//!
//! On Linux, they are in a memory file that the heap maps privately. A page then takes memory twice
//! only once it has been written, and only such pages are copied back. A page that was missed would
//! carry one user's data to the next, so every page is copied wherever that cannot be verified.

use std::{
    alloc::{Layout, handle_alloc_error},
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    ptr, slice,
    sync::LazyLock,
};

use super::mapping::{Mapping, PAGE, PageTable, WRITABLE, advice, map, memory_file, thread_faults};
use super::shared_memory::SharedMemory;

/// Restores after which the written pages are shared again, so that the set follows the workload.
/// If more than half of all pages are in it, as after a garbage collection, the second number.
const RESHARE_AFTER: (u32, u32) = (1_024, 16);
/// The pages that are made private at a time.
const DETACH_PAGES: usize = 64;
/// The bytes that a [`Difference`] compares and stores at a time.
const CHUNK: usize = 32;

/// The page table, if it and the fault counter are seen to work on this system.
static TRACKING: LazyLock<Option<PageTable>> = LazyLock::new(|| {
    let (table, file) = (PageTable::open().ok()?, memory_file().ok()?);
    file.write_all_at(&vec![1; 3 * *PAGE], 0).ok()?;
    let range = Mapping::new(3 * *PAGE, libc::PROT_NONE, None).ok()?;
    // SAFETY: the range is this function's own, and the accesses are within it.
    let faults = unsafe {
        map(
            range.base,
            range.bytes,
            WRITABLE,
            libc::MAP_PRIVATE,
            Some(&file),
        )
        .ok()?;
        range.base.read_volatile();
        range.base.add(*PAGE).read_volatile();
        let faults = thread_faults()?;
        range.base.add(*PAGE).write_volatile(2);
        faults
    };
    let works = thread_faults()? > faults && table.private_pages(range.base, 3).ok()? == [1];
    works.then_some(table)
});

#[cfg(test)]
thread_local! {
    /// Whether heaps that are saved on this thread do without the page table.
    pub static UNTRACKED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

fn tracking() -> Option<&'static PageTable> {
    #[cfg(test)]
    if UNTRACKED.get() {
        return None;
    }
    TRACKING.as_ref()
}

/// Whether a reset copies only the written pages of a JavaScript heap on this system, rather than all.
pub fn tracks_heap_pages() -> bool {
    tracking().is_some()
}

/// Pages are numbered from the start of the heap's range.
pub(super) struct SavedPages {
    heap: *mut u8,
    saved: Mapping,
    _counted: Option<SharedMemory>,
    /// The pages that hold blocks, in order. No other page is ever accessed.
    used: Vec<usize>,
    /// Those that may differ from the saved ones, as of the last look.
    written: Vec<usize>,
    /// `None` if all used pages count as written.
    table: Option<&'static PageTable>,
    /// This thread's page faults before the last look. Without a new one, no page can have been
    /// written for the first time.
    faults: Option<u64>,
    restores: u32,
}

/// The chunks in which a heap differs from the saved one, numbered from its start. Most written
/// pages differ in a few reference counts or small objects.
pub(super) struct Difference(Box<[(u32, [u8; CHUNK])]>);

impl Difference {
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }
}

/// The byte ranges of adjacent pages.
fn runs(pages: &[usize]) -> impl Iterator<Item = Range<usize>> {
    let runs = pages.chunk_by(|a, b| a + 1 == *b);
    runs.map(|run| run[0] * *PAGE..(run[0] + run.len()) * *PAGE)
}

/// Replaces a part of a heap. A failure may have unmapped it, so nothing can go on.
///
/// # Safety
/// As for [`map`].
unsafe fn replace(at: *mut u8, bytes: usize, protection: libc::c_int, file: Option<&File>) {
    // SAFETY: by the contract.
    if bytes > 0 && unsafe { map(at, bytes, protection, libc::MAP_PRIVATE, file) }.is_err() {
        handle_alloc_error(Layout::from_size_align(bytes, 1).unwrap_or(Layout::new::<u8>()));
    }
}

impl SavedPages {
    /// Saves the `used` pages of `heap`, and frees its others.
    ///
    /// # Safety
    /// `used` is sorted and not empty. Its pages are writable, no others are accessed from now on,
    /// and `heap` outlives the result. Only this thread writes to it.
    pub unsafe fn new(heap: &Mapping, used: Vec<usize>) -> io::Result<Self> {
        let bytes = used.last().map_or(0, |last| (last + 1) * *PAGE);
        // SAFETY: by the contract, a used page is readable.
        let contents = |run: &Range<usize>| unsafe {
            slice::from_raw_parts(heap.base.add(run.start), run.len())
        };
        let write_file = |table| {
            let file = memory_file()?;
            for run in runs(&used) {
                file.write_all_at(contents(&run), run.start as u64)?;
            }
            let saved = Mapping::new(bytes, libc::PROT_READ, Some(&file))?;
            Ok::<_, io::Error>((table, file, saved))
        };
        let (table, saved) = match tracking().and_then(|table| write_file(table).ok()) {
            // SAFETY: the file holds the contents of all used pages.
            Some((table, file, saved)) => unsafe {
                replace(heap.base, bytes, WRITABLE, Some(&file));
                // A huge page could make pages private without a fault.
                libc::madvise(heap.base.cast(), bytes, advice::NO_HUGE_PAGES);
                // Maps them now, so that they count as resident and no call waits for that.
                for page in &used {
                    heap.base.add(page * *PAGE).read_volatile();
                }
                (Some(table), saved)
            },
            None => {
                let (saved, mut end) = (Mapping::new(bytes, WRITABLE, None)?, 0);
                for run in runs(&used) {
                    // SAFETY: both ranges include the run, and the pages before it are unused.
                    unsafe {
                        ptr::copy_nonoverlapping(
                            contents(&run).as_ptr(),
                            saved.base.add(run.start),
                            run.len(),
                        );
                        replace(heap.base.add(end), run.start - end, WRITABLE, None);
                    }
                    end = run.end;
                }
                (None, saved)
            }
        };
        // SAFETY: the rest of the range is unused.
        unsafe {
            replace(
                heap.base.add(bytes),
                heap.bytes - bytes,
                libc::PROT_NONE,
                None,
            )
        };
        Ok(Self {
            heap: heap.base,
            saved,
            _counted: table.map(|_| SharedMemory::new(used.len() * *PAGE)),
            written: table.map_or_else(|| used.clone(), |_| Vec::new()),
            used,
            table,
            faults: None,
            restores: 0,
        })
    }

    /// The size of the saved pages.
    pub(crate) fn saved_bytes(&self) -> usize {
        self.used.len() * *PAGE
    }

    /// The size of the heap's own copies, as of the last look.
    pub fn written_bytes(&self) -> usize {
        self.written.len() * *PAGE
    }

    /// Finds the pages that have been written.
    pub fn look(&mut self) {
        let Some(table) = self.table else { return };
        let faults = thread_faults();
        if faults.is_none() || faults != self.faults {
            self.faults = faults;
            let found = table.private_pages(self.heap, self.saved.bytes / *PAGE);
            self.written = found.unwrap_or_else(|_| self.used.clone());
        }
    }

    /// A page of the heap, and its saved contents.
    fn page(&self, page: usize) -> (&[u8], &[u8]) {
        // SAFETY: both mappings include every used page, and no script runs.
        let of = |base: *mut u8| unsafe { slice::from_raw_parts(base.add(page * *PAGE), *PAGE) };
        (of(self.heap), of(self.saved.base))
    }

    /// Gives the heap its saved contents. If its own copies exceed `spare_bytes`, they are freed.
    ///
    /// # Safety
    /// Nothing relies on its present contents.
    pub unsafe fn restore(&mut self, spare_bytes: usize) {
        self.look();
        self.restores += 1;
        let limit = match 2 * self.written.len() > self.used.len() {
            true => RESHARE_AFTER.1,
            false => RESHARE_AFTER.0,
        };
        let reshares =
            self.table.is_some() && (self.restores >= limit || self.written_bytes() > spare_bytes);
        for run in runs(&self.written) {
            // SAFETY: both mappings include the run. A private page that is freed shows the file's.
            unsafe {
                let to = self.heap.add(run.start);
                if !reshares || libc::madvise(to.cast(), run.len(), libc::MADV_DONTNEED) != 0 {
                    ptr::copy_nonoverlapping(self.saved.base.add(run.start), to, run.len());
                }
            }
        }
        if reshares {
            (self.restores, self.faults) = (0, None);
            self.written.clear();
        }
        debug_assert!(
            (self.used.iter().map(|page| self.page(*page))).all(|(now, saved)| now == saved),
            "a written page was not restored"
        );
    }

    /// Copies the chunks that differ from the saved ones.
    pub fn difference(&mut self) -> Difference {
        self.look();
        let mut chunks = Vec::new();
        for page in &self.written {
            let (now, saved) = self.page(*page);
            if now == saved {
                continue;
            }
            let pairs = now.as_chunks::<CHUNK>().0.iter().zip(saved.as_chunks().0);
            for (number, (now, saved)) in (page * *PAGE / CHUNK..).zip(pairs) {
                if now != saved {
                    let number = u32::try_from(number).expect("a heap is far below 128 GiB");
                    chunks.push((number, *now));
                }
            }
        }
        Difference(chunks.into())
    }

    /// # Safety
    /// `difference` came from this value, and the heap has just been restored.
    pub unsafe fn apply(&self, difference: &Difference) {
        for (number, contents) in &difference.0 {
            // SAFETY: by the contract, the chunk lies in a used page.
            unsafe {
                let to = self.heap.add(*number as usize * CHUNK);
                ptr::copy_nonoverlapping(contents.as_ptr(), to, CHUNK);
            }
        }
    }

    /// Frees the saved pages, and leaves the heap as it is. A script may be running.
    pub fn discard(self) {
        if self.table.is_none() {
            return;
        }
        // SAFETY: the range is this value's own. Older kernels remove only writable pages.
        unsafe { libc::mprotect(self.saved.base.cast(), self.saved.bytes, WRITABLE) };
        let mut buffer = Vec::<u8>::with_capacity(DETACH_PAGES * *PAGE);
        for run in self.used.chunks(DETACH_PAGES).flat_map(runs) {
            // SAFETY: the buffer holds a run, and each gets its contents back before any use.
            unsafe {
                let (part, copy) = (self.heap.add(run.start), buffer.as_mut_ptr());
                ptr::copy_nonoverlapping(part, copy, run.len());
                replace(part, run.len(), WRITABLE, None);
                libc::madvise(
                    self.saved.base.add(run.start).cast(),
                    run.len(),
                    advice::REMOVE,
                );
                ptr::copy_nonoverlapping(copy, part, run.len());
            }
        }
    }
}
