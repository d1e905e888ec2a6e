//! Deployments: storing and activating bundles, and checking schema changes against existing rows.
//! This module builds patches and runs no JavaScript.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{
    Revision, errors,
    manifest::{Manifest, Table},
    wire::Problem,
};

use crate::{
    data::{
        cell::Generation,
        index::StoredIndex,
        key::{Space, meta},
        view::{Patch, PatchBuilder, View},
    },
    error::ViewError,
};

pub use active::ActiveCache;
pub(crate) use backfill::BackfillStep;
pub use backfill::{Backfill, FailedBackfill, failed, pending};
pub use batch::{
    BackfillAbort, BackfillBatch, BatchEnd, BatchError, BatchTask, EvaluatedBatch, run_batch,
};
pub use compare::{Difference, Impact, compare, compare_with};
pub(crate) use dormant::dormant_after_rollback;
pub use dormant::{dormant_after, stored_manifests};
pub use duplicates::DuplicateSearch;
pub use history::previous;
pub use injected_bugs::InjectedBug;
pub use kept::{Inputs, inputs};
pub use layout::Layout;
pub use migrations::{MigrationHistory, retired_migrations};
pub use staging::plan_staging;

/// Whether a test has injected the named bug. Constant `false` without debug assertions.
macro_rules! is_injected {
    ($deployment:expr, $bug:ident) => {
        cfg!(debug_assertions) && $deployment.has($crate::deploy::InjectedBug::$bug)
    };
}
pub(crate) use is_injected;

/// A deployed bundle, ready to run.
#[derive(Debug, Clone)]
pub struct Deployment {
    /// SHA-256 of the source, hex.
    pub hash: String,
    /// The bundle: one ES module.
    pub source: Arc<str>,
    /// The bundle's manifest.
    pub manifest: Manifest,
    /// Revision of the entry that stored it.
    pub revision: Revision,
    /// Stored index names, by `table.index`. An index that is dropped and declared again gets a new
    /// name, so that leftover entries are never read. Keys that start with `#` hold the generations
    /// of kept derived values, and those with `?` the types of dormant fields.
    pub index_names: BTreeMap<String, String>,
    /// The generation of the cells that it builds.
    pub generation: Generation,
    /// Set only by tests.
    pub planted: Option<InjectedBug>,
}

impl Deployment {
    /// A deployment for an empty database, for tests and tools.
    pub fn fresh(source: &str, manifest: Manifest) -> Self {
        Self {
            hash: record::hash(source),
            source: source.into(),
            manifest,
            revision: Revision(0),
            index_names: BTreeMap::new(),
            generation: Generation::default(),
            planted: None,
        }
    }

    /// The name under which an index is stored.
    pub(crate) fn stored_index<'a>(&'a self, table: &str, index: &'a str) -> &'a str {
        let found = self.index_names.get(&[table, ".", index].concat());
        found.map_or(index, String::as_str)
    }

    /// The indexes of a table.
    pub(crate) fn indexes<'a>(
        &'a self,
        table: &'a str,
        declared: &'a Table,
    ) -> impl Iterator<Item = StoredIndex<'a>> {
        declared
            .indexes
            .iter()
            .map(move |(name, index)| StoredIndex {
                table,
                physical: self.stored_index(table, name),
                declared: index,
                fields: &declared.fields,
                renamed: &declared.renamed,
            })
    }
}

/// The result of planning a deployment.
#[derive(Debug, Clone)]
pub struct PlannedDeployment {
    /// The writes: the bundle's record, and the active pointer or a backfill. It is empty only if
    /// nothing changes, not even the manager.
    pub patch: Patch,
    /// Hash of the deployment.
    pub hash: String,
    /// Human-readable descriptions of the changes, one per line.
    pub changes: Vec<String>,
    /// False when this bundle is active already.
    pub changed: bool,
    /// Whether activation waits for a backfill, which [`run_batch`] advances.
    pub building: bool,
}

/// Why a deployment failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum DeployError {
    /// It is incompatible with existing rows, for these reasons.
    #[error("deployment rejected: {}", .0.join("; "))]
    Refused(Vec<String>),
    /// The state cannot be read.
    #[error(transparent)]
    Storage(#[from] ViewError),
}

/// The active deployment's hash, revision and manager. The revision is that of its activation, or
/// of a later redeployment that cancelled a backfill. The manager is the name of a Kubernetes
/// object, or `None` for `flower deploy`.
///
/// # Errors
/// When the state cannot be read.
pub fn active(view: &dyn View) -> Result<Option<(String, Revision, Option<String>)>, ViewError> {
    record::read_active(view)
}

/// The manager of the backfilling or else the active deployment: the name of a Kubernetes object,
/// or `None` for `flower deploy`.
///
/// # Errors
/// When the state cannot be read.
pub fn manager(view: &dyn View) -> Result<Option<String>, ViewError> {
    match pending(view)?.and_then(|backfill| backfill.managed_by) {
        Some(manager) => Ok(Some(manager)),
        None => Ok(active(view)?.and_then(|(.., manager)| manager)),
    }
}

/// Clears the manager. The active deployment and any backfill continue.
///
/// # Errors
/// When the state cannot be read.
pub fn release(view: &dyn View) -> Result<PatchBuilder, ViewError> {
    let mut patch = PatchBuilder::new();
    if let Some((hash, revision, Some(_))) = active(view)? {
        plan::activate(&mut patch, hash, revision, None);
    }
    if let Some(mut backfill) = pending(view)?.filter(|backfill| backfill.managed_by.is_some()) {
        backfill.managed_by = None;
        patch.put(Space::Meta, meta::BUILD, backfill.encode());
    }
    Ok(patch)
}

/// The last revision at which a bundle was deployed or a backfill began, was cancelled or failed;
/// `None` if no deployment is active. It never decreases, so it can detect delayed requests.
///
/// # Errors
/// When the state cannot be read.
pub fn newest(view: &dyn View) -> Result<Option<Revision>, ViewError> {
    let Some((_, active, _)) = active(view)? else {
        return Ok(None);
    };
    let begun = pending(view)?.map(|backfill| backfill.since);
    let failed = failed(view)?.map(|failed| failed.revision);
    let later = begun.into_iter().chain(failed);
    Ok(Some(later.fold(active, Revision::max)))
}

/// The stored deployment with this hash.
///
/// # Errors
/// When the state cannot be read.
pub fn load(view: &dyn View, hash: &str) -> Result<Option<Arc<Deployment>>, ViewError> {
    record::read_bundle(view, hash)
}

/// The bundle with this hash that a group stores for its named partitions.
///
/// # Errors
/// If it is missing or the state cannot be read.
pub fn load_shared(group: &dyn View, hash: &str) -> Result<Arc<Deployment>, ViewError> {
    layout::load_shared(group, hash).map(Arc::new)
}

/// Loads the active deployment.
///
/// # Errors
/// When the state cannot be read.
pub fn current(view: &dyn View) -> Result<Option<Arc<Deployment>>, ViewError> {
    match active(view)? {
        Some((hash, ..)) => load(view, &hash),
        None => Ok(None),
    }
}

/// Whether a partition has been restored or imported, and has yet to reach the cluster's bundle. Its
/// jobs wait meanwhile, except for migrations.
///
/// # Errors
/// If the state cannot be read.
pub fn is_catching_up(view: &dyn View) -> Result<bool, ViewError> {
    let Some(hashes) = view.get(Space::Meta, meta::CATCHING_UP)? else {
        return Ok(false);
    };
    let hashes = String::from_utf8_lossy(&hashes);
    Ok(active(view)?.is_some_and(|(hash, ..)| hashes.contains(&hash)))
}

/// The error for end users while a named partition runs the application that came with its data. That
/// may lack an access rule which the cluster's has.
///
/// # Errors
/// If the state cannot be read.
pub fn outdated_rules(view: &dyn View) -> Result<Option<Problem>, ViewError> {
    let is_outdated = view.is_named_partition()
        && (view.get(Space::Meta, meta::IMPORTING)?.is_some() || is_catching_up(view)?);
    let detail = "the partition is being restored or imported, and serves end users once it runs \
                  the cluster's application; if this lasts, see `flower partition list`";
    Ok(is_outdated.then(|| errors::PARTITION_BUSY.problem(detail).retryable()))
}

/// Whether this bundle is active or is being backfilled.
///
/// # Errors
/// If the state cannot be read.
pub fn is_deployed(view: &dyn View, source: &str) -> Result<bool, ViewError> {
    let hash = record::hash(source);
    Ok(active(view)?.is_some_and(|(active, ..)| active == hash)
        || pending(view)?.is_some_and(|backfill| backfill.hash == hash))
}

/// Plans a deployment over the rows in `view`. The caller must check, with [`active`], whether it
/// may replace a managed application.
///
/// # Errors
/// `Refused` when the rows do not allow it, `Storage` when the state cannot be read.
pub fn plan_deployment(
    view: &dyn View,
    source: &str,
    manifest: Manifest,
    managed_by: Option<&str>,
    revision: Revision,
) -> Result<PlannedDeployment, DeployError> {
    plan::plan(view, source, manifest, managed_by, revision, None)
}

/// A patch that deletes up to `most` (at least 1) index entries and cells left by earlier
/// deployments and backfills; `None` if there are none. It is committed as a trim. It costs one
/// seek per index, and scans rows only if obsolete cells may be stored next to them.
///
/// # Errors
/// When the state cannot be read.
pub fn sweep(view: &dyn View, most: usize) -> Result<Option<Patch>, ViewError> {
    sweep::sweep(view, most, None)
}

/// Like [`sweep()`]. `loaded` is the active deployment, which then need not be decoded.
///
/// # Errors
/// When the state cannot be read.
pub fn sweep_with(
    view: &dyn View,
    most: usize,
    loaded: Option<Arc<Deployment>>,
) -> Result<Option<Patch>, ViewError> {
    sweep::sweep(view, most, loaded)
}

pub use record::hash;

mod active;
mod backfill;
mod batch;
mod compare;
mod diff;
mod dormant;
mod duplicates;
pub(crate) mod fill;
pub mod growth;
mod history;
mod injected_bugs;
mod jobs;
mod kept;
pub(crate) mod layout;
pub(crate) mod migrations;
mod plan;
mod record;
mod sample;
mod staging;
mod sweep;
#[cfg(test)]
mod tests;
pub(crate) mod tokenizers;
mod unlink;
pub(crate) mod walk;
