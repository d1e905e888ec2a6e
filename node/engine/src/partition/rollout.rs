//! Cluster-wide settings, and the rollout of the bundle of `_` to the named partitions.

use std::collections::BTreeMap;

use std::ops::Bound;

use bytes::Bytes;
use flower_api::{ClusterId, Revision, partitions::GroupAddresses};

use super::{
    catalog::{self, Config, List, Tenancy},
    catch_up::CatchUp,
    command::{Execution, conflict},
    flag::Flag,
};
use crate::{
    CallError, DeployError, Deployment, Direction, Patch, PatchBuilder, Space, View, ViewError,
    data::{key::meta, partition::Partition},
    deploy::{self, FailedBackfill, layout},
};

/// Bundle bytes that one step may parse. Mutations wait while it runs.
const STEP_BUNDLE_BYTES: usize = 1 << 20;
/// Keys that one step sweeps.
const STEP_KEYS: usize = 2_048;
/// Partitions on other bundles that [`is_bundle_in_use`] examines, for each cause.
const LAGGING_PARTITIONS: usize = 1_000;

/// Whether `_` runs or stages a bundle that has not been rolled out yet.
///
/// # Errors
/// If the state cannot be read.
pub fn is_outdated(view: &dyn View, config: &Config) -> Result<bool, ViewError> {
    let staged = staged(view, config)?;
    Ok(deploy::active(view)?
        .is_some_and(|(hash, ..)| Some(hash) != config.bundle || staged != config.staged))
}

/// The hashes of the bundles that are active or being backfilled in a group, each with a partition
/// that has it. Of the partitions that lag behind the cluster's bundle, it examines `limit` per cause.
///
/// # Errors
/// If the state cannot be read.
pub fn bundles_in_use(
    group: &dyn View,
    limit: usize,
) -> Result<BTreeMap<String, Partition>, ViewError> {
    let mut partitions = vec![Partition::ROOT];
    partitions.extend(super::flag::Flag::Canaries.first(group, limit)?);
    for list in [List::Failed, List::Outdated, List::Backfilling] {
        partitions.extend(list.first(group, limit)?);
    }
    let mut bundles = BTreeMap::new();
    for partition in partitions {
        let view = partition.within(group);
        let active = deploy::active(&view)?.map(|(hash, ..)| hash);
        let pending = deploy::pending(&view)?.filter(|backfill| backfill.stage.is_none());
        for hash in active
            .into_iter()
            .chain(pending.map(|backfill| backfill.hash))
        {
            bundles.entry(hash).or_insert_with(|| partition.clone());
        }
    }
    Ok(bundles)
}

/// Whether a partition of the group runs, backfills or stages the bundle with this hash, or is due to.
///
/// # Errors
/// If the state cannot be read.
pub fn is_bundle_in_use(group: &dyn View, hash: &str) -> Result<bool, ViewError> {
    let is_wanted = |config: Config| config.hashes().any(|wanted| wanted == hash.as_bytes());
    Ok(
        deploy::active(group)?.is_some_and(|(active, ..)| active == hash)
            || deploy::pending(group)?.is_some_and(|backfill| backfill.hash == hash)
            || catalog::config(group)?.is_some_and(is_wanted)
            || bundles_in_use(group, LAGGING_PARTITIONS)?.contains_key(hash),
    )
}

/// The bundle that partitions should stage. They keep it while `_` is activating it.
fn staged(view: &dyn View, config: &Config) -> Result<Option<String>, ViewError> {
    Ok(deploy::pending(view)?
        .filter(|backfill| {
            backfill.stage.is_some() || config.staged.as_ref() == Some(&backfill.hash)
        })
        .map(|backfill| backfill.hash))
}

/// The records of the cluster's bundles, for [`Command::Configure`](super::Command::Configure).
///
/// # Errors
/// If the state cannot be read.
pub fn shared_bundles(view: &dyn View, config: &Config) -> Result<Vec<Bytes>, ViewError> {
    config
        .hashes()
        .map(|hash| bundle(view, &layout::shared_key(hash)))
        .collect()
}

fn bundle(view: &dyn View, key: &[u8]) -> Result<Bytes, ViewError> {
    view.get(Space::Deploy, key)?
        .ok_or_else(|| ViewError("a deployed bundle is missing from storage".into()))
}

/// Records that a partition has rejected the bundle `hash`.
pub(super) fn record_failure(
    patch: &mut PatchBuilder,
    hash: &str,
    revision: Revision,
    why: String,
) {
    let failed = FailedBackfill {
        hash: hash.to_owned(),
        since: revision,
        revision,
        why,
    };
    let json = serde_json::to_vec(&failed).unwrap_or_default();
    patch.put(Space::Meta, meta::BUILD_FAILED, json);
}

impl Execution<'_> {
    pub fn config(&self) -> Result<Config, ViewError> {
        Ok(catalog::config(self.view)?.unwrap_or_default())
    }

    pub fn set_groups(
        &mut self,
        cluster: &ClusterId,
        groups: &[GroupAddresses],
    ) -> Result<(), CallError> {
        let mut config = self.config()?;
        if config.cluster.as_ref() == Some(cluster) && groups.len() < config.groups.len() {
            let count = config.groups.len();
            return Err(conflict(format!(
                "list all {count} registered groups; to remove some, use /v1/admin/groups/shrink"
            )));
        }
        (config.cluster, config.groups) = (Some(cluster.clone()), groups.to_vec());
        Ok(self.roll_out(config, false)?)
    }

    /// Stores `config` with the bundle of `_` as the next version, if anything has changed.
    pub fn roll_out(&mut self, mut config: Config, again: bool) -> Result<(), ViewError> {
        // The clock keeps versions increasing after a recovery that lost entries.
        let version = (config.version + 1).max(self.assigned.now_ms);
        let mut bundles = Vec::new();
        if let Some((hash, ..)) = deploy::active(self.view)?
            && (again || is_outdated(self.view, &config)?)
        {
            config.staged = staged(self.view, &config)?;
            (config.bundle, config.rollout) = (Some(hash), version);
            bundles = config
                .hashes()
                .map(|hash| bundle(self.view, hash))
                .collect::<Result<_, _>>()?;
        }
        if catalog::config(self.view)?.as_ref() == Some(&config) {
            return Ok(());
        }
        self.store_config(&Config { version, ..config }, &bundles)
    }

    pub fn configure(&mut self, config: &Config, bundles: &[Bytes]) -> Result<(), ViewError> {
        let old = self.config()?;
        match old.cluster != config.cluster || old.version < config.version {
            true => self.store_config(config, bundles),
            false => Ok(()),
        }
    }

    fn store_config(&mut self, config: &Config, bundles: &[Bytes]) -> Result<(), ViewError> {
        self.patch
            .put(Space::Meta, catalog::CONFIG, catalog::encode(config));
        if !bundles.is_empty() && config.rollout != self.config()?.rollout {
            for (hash, bundle) in config.hashes().zip(bundles) {
                // It replaces an earlier record, which may have other dormant fields.
                self.patch
                    .put(Space::Deploy, layout::shared_key(hash), bundle.clone());
            }
            self.drop_unused_bundles(config)?;
            for (partition, tenancy) in
                List::Tenancies.page::<Tenancy>(self.view, "", usize::MAX)?
            {
                if tenancy.state.serves() {
                    List::Outdated.set(&mut self.patch, &partition, true);
                }
            }
        }
        Ok(())
    }

    fn drop_unused_bundles(&mut self, config: &Config) -> Result<(), ViewError> {
        let (mut hashes, from) = (Vec::new(), Bound::Included(layout::SHARED));
        self.view.scan(
            Space::Deploy,
            from,
            Bound::Unbounded,
            Direction::Forward,
            &mut |key, _| {
                hashes.extend(key.strip_prefix(layout::SHARED).map(<[u8]>::to_vec));
                key.starts_with(layout::SHARED)
            },
        )?;
        for hash in hashes {
            if config.hashes().all(|keep| hash != keep)
                && List::Users(&hash).first(self.view, 1)?.is_empty()
            {
                self.patch.delete(Space::Deploy, layout::shared_key(&hash));
            }
        }
        Ok(())
    }

    pub fn target(&self) -> Result<Option<Deployment>, ViewError> {
        let hash = self.config()?.bundle;
        hash.map(|hash| layout::load_shared(self.view, &hash))
            .transpose()
    }

    pub(crate) fn deploy_first(&mut self, partition: &Partition) -> Result<(), ViewError> {
        if let Some(target) = self.target()? {
            self.deploy(partition, &target, None)?;
            List::Unswept.set(&mut self.patch, partition, false);
        }
        Ok(())
    }

    /// Does one kind of work, the most urgent first, so that no partition is changed twice.
    pub fn maintain(&mut self, limit: usize) -> Result<(), ViewError> {
        if let Some(partition) = Flag::Restoring.first(self.view, 1)?.first() {
            return self.continue_restore(partition);
        }
        let outdated = List::Outdated.first(self.view, limit)?;
        if outdated.is_empty()
            && let Some(partition) = List::Unpurged.first(self.view, 1)?.first()
        {
            return self.purge(partition);
        }
        let target = self.target()?;
        let bytes = target.as_ref().map_or(0, |target| target.source.len());
        let limit = limit.min(1 + STEP_BUNDLE_BYTES / bytes.max(1));
        if outdated.is_empty() {
            let unswept = List::Unswept.first(self.view, limit)?;
            return self.sweep(&unswept);
        }
        let mut due = Vec::new();
        for partition in outdated.into_iter().take(limit) {
            List::Outdated.set(&mut self.patch, &partition, false);
            if partition.refusal(self.view)?.is_none() && !self.is_canary(&partition)? {
                self.end_canary(&partition)?;
                due.push(partition);
            }
        }
        self.update(&due, target.as_ref())
    }

    /// Deploys the cluster's bundle, which is `target`, and stages its staged one.
    pub fn update(
        &mut self,
        partitions: &[Partition],
        target: Option<&Deployment>,
    ) -> Result<(), ViewError> {
        let Some(target) = target else {
            return Ok(());
        };
        let staged = self.config()?.staged;
        let staged = staged.map(|hash| layout::load_shared(self.view, &hash));
        let staged = staged.transpose()?;
        for partition in partitions {
            let is_behind = deploy::is_catching_up(&partition.within(self.view))?;
            if !(is_behind && self.catch_up(partition, target)?) {
                self.deploy(partition, target, staged.as_ref())?;
            }
        }
        Ok(())
    }

    /// Like [`Self::update`], for a partition whose data has just been replaced.
    pub(crate) fn update_restored(&mut self, partition: &Partition) -> Result<(), ViewError> {
        match self.target()? {
            Some(target) if !self.catch_up(partition, &target)? => {
                self.update(std::slice::from_ref(partition), Some(&target))
            }
            _ => Ok(()),
        }
    }

    /// Takes a step towards `target`. Returns false if the partition has nothing to catch up on.
    fn catch_up(&mut self, partition: &Partition, target: &Deployment) -> Result<bool, ViewError> {
        let view = partition.within(self.view);
        let is_importing = view.get(Space::Meta, meta::IMPORTING)?.is_some();
        let active = deploy::current(&view)?.filter(|one| one.hash != target.hash);
        let Some(active) = active.filter(|_| !is_importing) else {
            return Ok(false);
        };
        let catch_up = CatchUp {
            group: self.view,
            view: &view,
            active: &active,
            target,
            revision: self.assigned.revision,
        };
        let patch = catch_up.advance()?.seal();
        self.add(partition, &patch).map(|()| true)
    }

    pub fn deploy(
        &mut self,
        partition: &Partition,
        target: &Deployment,
        staged: Option<&Deployment>,
    ) -> Result<(), ViewError> {
        let (view, revision) = (partition.within(self.view), self.assigned.revision);
        // The end of an import marks the partition as outdated again.
        if view.get(Space::Meta, meta::IMPORTING)?.is_some() {
            return Ok(());
        }
        let mut patch = PatchBuilder::new();
        patch.delete(Space::Meta, meta::BUILD_FAILED);
        // A partition that is behind must catch up first, and backfills at activation instead.
        let current = deploy::active(&view)?.is_some_and(|(hash, ..)| hash == target.hash);
        if current && view.get(Space::Meta, meta::CATCHING_UP)?.is_some() {
            patch.delete(Space::Meta, meta::CATCHING_UP);
        }
        let (target, planned) = match staged.filter(|_| current) {
            Some(staged) => (
                staged,
                deploy::plan_staging(&view, &staged.source, staged.manifest.clone(), revision),
            ),
            None => (
                target,
                deploy::plan_deployment(
                    &view,
                    &target.source,
                    target.manifest.clone(),
                    None,
                    revision,
                ),
            ),
        };
        match planned {
            Ok(planned) => patch.add(PatchBuilder::from(&planned.patch)),
            Err(DeployError::Storage(error)) => return Err(error),
            Err(DeployError::Refused(why)) => {
                record_failure(&mut patch, &target.hash, revision, why.join("; "));
            }
        }
        self.add(partition, &patch.seal())
    }

    fn sweep(&mut self, partitions: &[Partition]) -> Result<(), ViewError> {
        for partition in partitions {
            if partition.refusal(self.view)?.is_none()
                && let Some(patch) = deploy::sweep(&partition.within(self.view), STEP_KEYS)?
            {
                return self.add(partition, &patch);
            }
            List::Unswept.set(&mut self.patch, partition, false);
        }
        Ok(())
    }

    fn add(&mut self, partition: &Partition, patch: &Patch) -> Result<(), ViewError> {
        self.patch
            .add(PatchBuilder::from(&partition.patch(self.view, patch)?));
        Ok(())
    }
}
