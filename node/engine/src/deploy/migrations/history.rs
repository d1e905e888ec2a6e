//! The cluster's migrations, grouped by the deployment that added them.
//!
//! A partition that starts the migrations of several deployments at once needs this to get the result
//! that the others got. `_` records it, and group 0 sends it to the other groups. When a deployment
//! narrows the schema, the bundle that it replaces is kept too, because older rows may fit only that.

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::{manifest::Manifest, migrations::Migration};
use serde::{Deserialize, Serialize};

use super::{Rename, declares, is_rename, names, only_in};
use crate::{
    Deployment, PatchBuilder, Space, View, ViewError,
    data::key::meta,
    deploy::{
        self,
        diff::{Change, diff},
        record::{damaged, decode_bundle},
    },
};

/// The prefix of the keys of kept bundles.
const KEPT: &[u8] = b">";
/// Beyond either limit, the oldest kept bundles are dropped.
const MAX_KEPT_BUNDLES: usize = 32;
const MAX_KEPT_BYTES: u64 = 16 << 20;

/// The migrations that a cluster has deployed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MigrationHistory {
    /// In groups other than 0, the version of the cluster's settings that it came with.
    version: u64,
    /// The hash of the cluster's bundle.
    active: Option<String>,
    /// Oldest first.
    deployments: Vec<PastDeployment>,
    #[serde(skip)]
    is_stored: bool,
}

/// The migrations that one deployment added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PastDeployment {
    /// A table's name is empty if it is unknown.
    pub migrations: Vec<Migration>,
    /// Whether a release without a history added them, perhaps in several deployments.
    pub inferred: bool,
    /// The last bundle before the schema was narrowed.
    bundle: Option<KeptBundle>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct KeptBundle {
    hash: String,
    bytes: u64,
}

fn kept_key(hash: &str) -> Vec<u8> {
    [KEPT, hash.as_bytes()].concat()
}

/// Whether a change towards `new` can reject rows that were valid.
fn narrows(change: &Change, new: &Manifest) -> bool {
    match change {
        Change::AddIndex { table, index, .. } => new.tables[table].indexes[index].unique,
        _ => matches!(change, Change::Breaks { .. } | Change::DropTable(_)),
    }
}

impl PastDeployment {
    /// The kept bundle, if there is one and the group has it.
    pub fn bundle(&self, group: &dyn View) -> Result<Option<Deployment>, ViewError> {
        let Some(KeptBundle { hash, .. }) = &self.bundle else {
            return Ok(None);
        };
        let record = group.get(Space::Deploy, &kept_key(hash))?;
        record
            .map(|record| decode_bundle(hash, &record))
            .transpose()
    }
}

impl MigrationHistory {
    /// The stored record, which the view of any partition shows.
    pub(crate) fn stored(view: &dyn View) -> Result<Self, ViewError> {
        let record = view.get(Space::Meta, meta::MIGRATION_HISTORY)?;
        let Some(json) = record else {
            return Ok(Self::default());
        };
        let history = serde_json::from_slice(&json);
        Ok(Self {
            is_stored: true,
            ..history.map_err(|why| damaged("the history of migrations", why))?
        })
    }

    /// A group's record. In group 0, it includes the migrations that an older release has deployed.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of_group(group: &dyn View) -> Result<Self, ViewError> {
        let mut history = Self::stored(group)?;
        if let Some(active) = deploy::current(group)? {
            history.complete(group, &active)?;
        }
        Ok(history)
    }

    /// Adds the migrations of `_` that were never recorded.
    fn complete(&mut self, root: &dyn View, active: &Deployment) -> Result<(), ViewError> {
        let mut removed = names(root)?;
        removed.retain(|name| self.position(name).is_none() && !declares(&active.manifest, name));
        let removed = removed.into_iter().map(|name| Migration {
            table: Rename::of(&name)
                .map_or("", |rename| rename.table)
                .to_owned(),
            name,
        });
        let mut declared = active.manifest.migrations.clone();
        declared.retain(|one| self.position(&one.name).is_none());
        let inferred = |migrations| PastDeployment {
            migrations,
            inferred: true,
            bundle: None,
        };
        self.deployments.insert(0, inferred(removed.collect()));
        self.deployments.push(inferred(declared));
        self.set_active(&active.hash, &active.manifest);
        Ok(())
    }

    /// Also forgets the renames that have been undone.
    fn set_active(&mut self, hash: &str, manifest: &Manifest) {
        self.active = Some(hash.to_owned());
        self.forget(|name| Rename::of(name).is_some_and(|rename| rename.applies_to(manifest)));
    }

    fn forget(&mut self, is_obsolete: impl Fn(&str) -> bool) {
        self.deployments.retain_mut(|past| {
            past.migrations.retain(|one| !is_obsolete(&one.name));
            !past.migrations.is_empty()
        });
    }

    /// Whether no migration was ever deployed.
    pub fn is_empty(&self) -> bool {
        self.deployments.is_empty() && !self.is_stored
    }

    /// The version of the cluster's settings that this copy came with.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether the bundle with this hash is the cluster's.
    pub(crate) fn ends_with(&self, hash: &str) -> bool {
        self.active.as_deref() == Some(hash)
    }

    /// All migrations, oldest first.
    pub(crate) fn migrations(&self) -> impl Iterator<Item = (&Migration, &PastDeployment)> {
        let all = self.deployments.iter();
        all.flat_map(|past| past.migrations.iter().map(move |one| (one, past)))
    }

    fn position(&self, name: &str) -> Option<usize> {
        let has = |past: &PastDeployment| past.migrations.iter().any(|one| one.name == name);
        self.deployments.iter().position(has)
    }

    /// Whether `earlier` must have finished for `later` to see all its rows. A migration that the
    /// cluster never had, such as a canary's, is the latest. Renames depend on no order.
    pub(crate) fn precedes(&self, earlier: &str, later: &str) -> bool {
        let rank = |name| self.position(name).unwrap_or(usize::MAX);
        !is_rename(earlier) && !is_rename(later) && rank(earlier) < rank(later)
    }

    /// Records that `_` replaces `old` with the bundle `hash`, and returns the result.
    pub(super) fn record(
        root: &dyn View,
        patch: &mut PatchBuilder,
        old: Option<&Deployment>,
        hash: &str,
        new: &Manifest,
    ) -> Result<Self, ViewError> {
        let mut history = Self::stored(root)?;
        let nothing = Manifest::default();
        let before = old.map_or(&nothing, |old| &old.manifest);
        let changes = diff(before, new);
        if let Some(old) = old {
            history.complete(root, old)?;
            if changes.iter().any(|change| narrows(change, new)) {
                history.keep(root, patch, old)?;
            }
        }
        let mut added = PastDeployment::default();
        for migration in only_in(new, before) {
            let Migration { name, table } = migration;
            let Some(at) = history.position(name).filter(|_| !is_rename(name)) else {
                history.forget(|other| other == name);
                added.migrations.push(migration.clone());
                continue;
            };
            let past = &mut history.deployments[at];
            for known in past.migrations.iter_mut().filter(|one| one.name == *name) {
                known.table.clone_from(table);
            }
            // It returns with a wide schema, as after a rollback, and its function may be corrected.
            let widens =
                |one: &Change| matches!(one, Change::Fits { table: other, .. } if other == table);
            past.bundle.take_if(|_| changes.iter().any(widens));
        }
        history.deployments.push(added);
        history.set_active(hash, new);
        history.limit_bundles();
        if !history.is_empty() {
            history.store(root, patch)?;
        }
        Ok(history)
    }

    /// Keeps `old` for the migrations that it declares, unless they have a bundle.
    fn keep(
        &mut self,
        root: &dyn View,
        patch: &mut PatchBuilder,
        old: &Deployment,
    ) -> Result<(), ViewError> {
        let Some(record) = root.get(Space::Deploy, old.hash.as_bytes())? else {
            return Ok(());
        };
        for past in self
            .deployments
            .iter_mut()
            .filter(|one| one.bundle.is_none())
        {
            let mut migrations = past.migrations.iter();
            if migrations.any(|one| declares(&old.manifest, &one.name)) {
                past.bundle = Some(KeptBundle {
                    hash: old.hash.clone(),
                    bytes: record.len() as u64,
                });
                patch.put(Space::Deploy, kept_key(&old.hash), record.clone());
            }
        }
        Ok(())
    }

    fn limit_bundles(&mut self) {
        let mut sizes = BTreeMap::new();
        for past in self.deployments.iter_mut().rev() {
            let Some(KeptBundle { hash, bytes }) = &past.bundle else {
                continue;
            };
            sizes.insert(hash.clone(), *bytes);
            let is_over =
                sizes.len() > MAX_KEPT_BUNDLES || sizes.values().sum::<u64>() > MAX_KEPT_BYTES;
            past.bundle.take_if(|_| is_over && sizes.len() > 1);
        }
    }

    fn kept_hashes(&self) -> impl Iterator<Item = &str> {
        let bundles = self.deployments.iter().flat_map(|past| &past.bundle);
        bundles.map(|bundle| bundle.hash.as_str())
    }

    /// Replaces the stored record, and deletes the bundles that only the old one keeps.
    fn store(&self, group: &dyn View, patch: &mut PatchBuilder) -> Result<(), ViewError> {
        for hash in Self::stored(group)?.kept_hashes() {
            if self.kept_hashes().all(|other| other != hash) {
                patch.delete(Space::Deploy, kept_key(hash));
            }
        }
        patch.put(
            Space::Meta,
            meta::MIGRATION_HISTORY,
            self.encode(self.version),
        );
        Ok(())
    }

    /// The record for another group, which gets this version of the cluster's settings.
    pub fn encode(&self, version: u64) -> Bytes {
        let copy = Self {
            version,
            ..self.clone()
        };
        // Serializing this type cannot fail.
        serde_json::to_vec(&copy).unwrap_or_default().into()
    }

    /// The records of the kept bundles that a group has, by hash.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn bundles(&self, group: &dyn View) -> Result<BTreeMap<String, Bytes>, ViewError> {
        let mut bundles = BTreeMap::new();
        for hash in self.kept_hashes() {
            let record = group.get(Space::Deploy, &kept_key(hash))?;
            bundles.extend(record.map(|record| (hash.to_owned(), record)));
        }
        Ok(bundles)
    }

    /// Stores this copy from group 0, unless the group has a later one.
    pub(crate) fn adopt(
        &self,
        group: &dyn View,
        patch: &mut PatchBuilder,
    ) -> Result<(), ViewError> {
        match Self::stored(group)?.version <= self.version {
            true => self.store(group, patch),
            false => Ok(()),
        }
    }

    /// Stores a bundle from group 0, if the group's history keeps it.
    pub(crate) fn adopt_bundle(
        group: &dyn View,
        patch: &mut PatchBuilder,
        hash: &str,
        record: &Bytes,
    ) -> Result<(), ViewError> {
        if Self::stored(group)?.kept_hashes().any(|kept| kept == hash) {
            patch.put(Space::Deploy, kept_key(hash), record.clone());
        }
        Ok(())
    }
}
