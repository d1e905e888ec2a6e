//! Canaries: partitions that run another bundle until the cluster's changes.
//!
//! The mark is one of the partition's own metadata records, so it moves with them.

use std::sync::Arc;

use flower_api::{features::FeatureLevel, manifest::Manifest};
use serde::{Deserialize, Serialize};

use super::{
    catalog::{self, List},
    command::{Execution, conflict},
    flag::Flag,
};
use crate::{
    CallError, Deployment, Space, View, ViewError, Write, data::partition::Partition,
    data::view::feature_level, deploy,
};

/// The key of the [`Mark`] in a partition's metadata.
pub(super) const KEY: &[u8] = b"canary";

/// A bundle in a form that postcard can encode.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Bundle {
    source: Arc<str>,
    /// JSON.
    manifest: String,
}

impl Bundle {
    /// A bundle that has been inspected.
    pub fn new(source: Arc<str>, manifest: &Manifest) -> Self {
        let manifest = serde_json::to_string(manifest).unwrap_or_default();
        Self { source, manifest }
    }

    pub(super) fn manifest(&self) -> serde_json::Result<Manifest> {
        serde_json::from_str(&self.manifest)
    }
}

#[derive(Serialize, Deserialize)]
struct Mark {
    hash: String,
    /// The cluster's bundle when the canary began.
    base: Option<String>,
}

fn mark(group: &dyn View, partition: &Partition) -> Result<Option<Mark>, ViewError> {
    catalog::read(group, &partition.prefixed(Space::Meta, KEY))
}

/// The hash of the bundle that a partition was given as a canary.
///
/// # Errors
/// If the state cannot be read.
pub fn of(group: &dyn View, partition: &Partition) -> Result<Option<String>, ViewError> {
    Ok(mark(group, partition)?.map(|mark| mark.hash))
}

impl Execution<'_> {
    pub(crate) fn start_canary(
        &mut self,
        partition: &Partition,
        bundle: &Bundle,
    ) -> Result<(), CallError> {
        if let Some(problem) = partition.refusal(self.view)? {
            return Err(CallError::Refused(*problem));
        }
        let manifest = bundle.manifest().map_err(|why| {
            conflict(format!(
                "cannot read the bundle's declarations ({why}); run the same release in all groups"
            ))
        })?;
        let target = Deployment::fresh(&bundle.source, manifest);
        if self.is_canary(partition)? && of(self.view, partition)?.as_ref() == Some(&target.hash) {
            return Ok(());
        }
        let mark = Mark {
            hash: target.hash.clone(),
            base: self.config()?.bundle,
        };
        self.put_mark(partition, Some(&mark))?;
        Ok(self.deploy(partition, &target, None)?)
    }

    /// Returns the canaries that this group serves to the cluster's bundle.
    pub fn stop_canaries(&mut self) -> Result<(), ViewError> {
        for partition in Flag::Canaries.first(self.view, usize::MAX)? {
            if partition.refusal(self.view)?.is_none() {
                self.put_mark(&partition, None)?;
                self.roll_back(&partition)?;
                List::Outdated.set(&mut self.patch, &partition, true);
            }
        }
        Ok(())
    }

    /// Deploys the cluster's bundle now if a canary has added fields, which a rollout would not keep.
    fn roll_back(&mut self, partition: &Partition) -> Result<(), ViewError> {
        let active = deploy::current(&partition.within(self.view))?;
        let Some((active, mut target)) = active.zip(self.target()?) else {
            return Ok(());
        };
        target.manifest.dormant = deploy::dormant_after_rollback(&active, &target.manifest);
        let is_enabled = feature_level(self.view)? >= FeatureLevel::SUPPORTED;
        match is_enabled && active.hash != target.hash && !target.manifest.dormant.is_empty() {
            true => self.deploy(partition, &target, None),
            false => Ok(()),
        }
    }

    /// Whether a rollout must leave the partition alone.
    pub fn is_canary(&self, partition: &Partition) -> Result<bool, ViewError> {
        match mark(self.view, partition)? {
            Some(mark) => Ok(mark.base == self.config()?.bundle),
            None => Ok(false),
        }
    }

    pub(crate) fn end_canary(&mut self, partition: &Partition) -> Result<(), ViewError> {
        match mark(self.view, partition)? {
            Some(_) => self.put_mark(partition, None),
            None => Ok(()),
        }
    }

    fn put_mark(&mut self, partition: &Partition, mark: Option<&Mark>) -> Result<(), ViewError> {
        let write = Write {
            space: Space::Meta,
            key: KEY.into(),
            value: mark.map(|mark| catalog::encode(mark).into()),
        };
        self.write(partition, write)
    }
}
