//! The queries that read their caller, for which an evaluation without one would be wasted.

use parking_lot::RwLock;
use rustc_hash::FxHashSet;

/// The set is cleared when it has this many names.
const MAX_NAMES: usize = 10_000;

/// The functions whose last evaluation for an end user read the caller. A wrong guess costs one
/// evaluation, and never changes a result.
#[derive(Default)]
pub(super) struct PersonalQueries(RwLock<FxHashSet<Box<str>>>);

impl PersonalQueries {
    pub fn contains(&self, function: &str) -> bool {
        self.0.read().contains(function)
    }

    pub fn record(&self, function: &str, reads_caller: bool) {
        if self.contains(function) == reads_caller {
            return;
        }
        let mut names = self.0.write();
        if names.len() >= MAX_NAMES {
            names.clear();
        }
        match reads_caller {
            true => names.insert(function.into()),
            false => names.remove(function),
        };
    }
}
