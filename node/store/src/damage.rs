//! Turns damage in a state file into errors, and remembers it.
//!
//! redb panics on many malformed pages, and fails all further I/O once its backend has returned an
//! error. Both therefore unwind to [`contain`], which leaves the rest of the file usable.

use std::{
    any::Any,
    cell::Cell,
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use flower_engine::ViewError;

use crate::misses::Abandoned;

const PREFIX: &str = "state.redb is damaged: ";
pub(crate) const WRONG_TOTALS: &str = "its records do not match the state checksum";

thread_local! {
    static CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Whether a read failed because it reached a damaged part of the file. Other reads still work.
pub fn is_damage(error: &ViewError) -> bool {
    reason(error).is_some()
}

/// The damage that a read found, if that is why it failed.
pub(crate) fn reason(error: &ViewError) -> Option<&str> {
    error.0.strip_prefix(PREFIX)
}

/// The error of a read that found this damage.
pub(crate) fn view_error(why: &str) -> ViewError {
    ViewError(format!("{PREFIX}{why}"))
}

/// Whether a panic on this thread counts as damage.
pub(crate) fn is_contained() -> bool {
    CONTAINED.get()
}

/// Runs `work`, which uses redb, and returns `Corrupted` if it unwinds, unless it only declined to
/// wait for the disk.
pub(crate) fn contain<T>(work: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, redb::Error> {
    let outer = CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    let was_contained = CONTAINED.replace(outer);
    result.unwrap_or_else(|panic| match was_contained {
        true if panic.is::<Abandoned>() => Err(redb::Error::Io(io::ErrorKind::WouldBlock.into())),
        true => Err(redb::Error::Corrupted(panic_text(&*panic))),
        false => resume_unwind(panic),
    })
}

/// Runs a caller's code from within [`contain`]. A panic in it is a bug, and is not caught.
#[inline]
pub(crate) fn release<T>(work: impl FnOnce() -> T) -> T {
    let outer = CONTAINED.replace(false);
    let result = work();
    CONTAINED.set(outer);
    result
}

/// Fails a read of the file: by unwinding within [`contain`], and otherwise with the returned error.
pub(crate) fn fail_read(why: String) -> io::Error {
    if is_contained() && !std::thread::panicking() {
        resume_unwind(Box::new(why));
    }
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// What is wrong with the file, if that is the cause of `error`.
pub(crate) fn cause(error: &redb::Error) -> Option<String> {
    match error {
        redb::Error::Corrupted(why) => Some(why.clone()),
        redb::Error::UnorderedKey => Some(error.to_string()),
        _ => None,
    }
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("panic without a message").to_owned()
}

/// The first damage found in a file. The next checkpoint saves it there.
#[derive(Default)]
pub(crate) struct Finding {
    why: OnceLock<String>,
    saved: AtomicBool,
}

impl Finding {
    pub fn get(&self) -> Option<&str> {
        self.why.get().map(String::as_str)
    }

    pub fn record(&self, why: &str) {
        self.why.get_or_init(|| why.to_owned());
    }

    /// Records the cause of `error`, and returns whether that is damage.
    pub(crate) fn record_error(&self, error: &redb::Error) -> bool {
        cause(error).inspect(|why| self.record(why)).is_some()
    }

    pub(crate) fn unsaved(&self) -> Option<&str> {
        self.get().filter(|_| !self.saved.load(Ordering::Relaxed))
    }

    pub(crate) fn set_saved(&self) {
        self.saved.store(true, Ordering::Relaxed);
    }
}
