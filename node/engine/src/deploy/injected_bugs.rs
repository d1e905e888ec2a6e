//! Bugs that tests inject to prove that the differential tests detect them.

use super::Deployment;

/// Present in every binary that contains this module, so that a release check can look for it.
const MARKER: &str = "flower-planted-bugs";

/// An injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// The dependency of one cell on another is not recorded.
    UnwrittenReader,
    /// A change in a cell's height is not propagated to its readers.
    StaleHeight,
    /// Writes do not invalidate ranges that span several values of an index's first field.
    IgnoredWindow,
    /// Unreferenced cells are not removed.
    KeptCell,
    /// Reads of stored cells are left out of the read set.
    StaleCertificate,
}

impl Deployment {
    /// Whether a test has injected this bug.
    pub(crate) fn has(&self, bug: InjectedBug) -> bool {
        std::hint::black_box(MARKER);
        self.planted == Some(bug)
    }
}
