//! The bundles that a node's threads have loaded.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use flower_api::manifest::Manifest;
use flower_engine::Deployment;
use parking_lot::Mutex;

/// Tells from a bundle's hash whether no partition runs it any more.
type ReplacementTest = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// Shared by all threads that run JavaScript.
#[derive(Default)]
pub struct Bundles {
    /// The source text by hash. Each isolate holds a reference to that of its bundle.
    sources: Mutex<BTreeMap<String, Arc<str>>>,
    is_replaced: OnceLock<ReplacementTest>,
    /// The hash and the declarations of the bundle that was inspected last. A dry run sends it
    /// again for each page of each partition.
    pub(super) inspected: Mutex<Option<(String, Manifest)>>,
    /// Held by the thread that loads a bundle while memory is short.
    pub(super) load_turn: Mutex<()>,
}

impl Bundles {
    /// Until this is called, no bundle counts as replaced.
    pub(crate) fn set_replacement_test(&self, test: ReplacementTest) {
        let _ = self.is_replaced.set(test);
    }

    pub fn is_replaced(&self, hash: &str) -> bool {
        self.is_replaced.get().is_some_and(|test| test(hash))
    }

    /// Records a bundle as loaded, and makes it refer to the node's one copy of its text.
    pub fn share_source(&self, deployment: &mut Arc<Deployment>) {
        let mut sources = self.sources.lock();
        sources.retain(|_, source| Arc::strong_count(source) > 1);
        // A copy, because a reference from outside an isolate would look like a loaded bundle.
        let entry = sources.entry(deployment.hash.clone());
        let source = entry.or_insert_with(|| Arc::from(&*deployment.source));
        if !Arc::ptr_eq(source, &deployment.source) {
            Arc::make_mut(deployment).source = source.clone();
        }
    }

    pub fn source_bytes(&self) -> u64 {
        let sources = self.sources.lock();
        sources.values().map(|source| source.len() as u64).sum()
    }

    /// Frees the text of unloaded bundles, and returns whether a replaced one is still loaded.
    pub fn sweep(&self) -> bool {
        let mut sources = self.sources.lock();
        sources.retain(|_, source| Arc::strong_count(source) > 1);
        let hashes = Vec::from_iter(sources.keys().cloned());
        drop(sources);
        hashes.iter().any(|hash| self.is_replaced(hash))
    }
}
