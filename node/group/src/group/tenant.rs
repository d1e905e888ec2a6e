//! The handle for administering one partition. The sibling modules add exports, imports,
//! explanations and jobs.

use std::sync::Arc;

use flower_api::{
    Revision,
    admin::ActiveDeployment,
    features::FeatureLevel,
    report::{BuildInfo, FailedBuildInfo},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    View, ViewError,
    deploy::{self, Inputs, Layout},
    partition::{Partition, catalog::List},
};
use flower_runtime::env::Mono;

use super::Group;

/// The named partitions whose derived inputs are read.
const SAMPLE: usize = 500;

/// A partition of this node's group. It has no default, so a caller cannot forget to choose one.
pub struct Tenant<'a> {
    pub(super) group: &'a Group,
    pub(super) partition: Partition,
}

impl<'a> Tenant<'a> {
    /// The handle for a partition of `group`.
    pub fn new(group: &'a Group, partition: Partition) -> Self {
        Self { group, partition }
    }

    /// A view of the partition, and its revision.
    pub(super) async fn view(
        &self,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<(Arc<dyn View>, Revision), Box<Problem>> {
        let view = self
            .group
            .reader
            .view_of(&self.partition, class, deadline)
            .await?;
        Ok((self.partition.view(view.clone()), view.revision()))
    }

    /// The active deployment, as this node has applied it.
    pub fn active_deployment(&self) -> Result<Option<ActiveDeployment>, Box<Problem>> {
        let view = self.partition.view(self.group.consensus.view());
        let keeps_fields = self.group.level()? >= FeatureLevel::SUPPORTED;
        let read = || {
            let Some((hash, revision, managed_by)) = deploy::active(&*view)? else {
                return Ok(None);
            };
            let loaded = deploy::load(&*view, &hash)?;
            let previous = deploy::previous(&*view)?.filter(|_| keeps_fields);
            let (build, failed_build) = builds(&*view)?;
            Ok(loaded.map(|loaded| ActiveDeployment {
                hash,
                revision,
                managed_by,
                manifest: loaded.manifest.clone(),
                dormant: loaded.all_dormant(),
                previous,
                build,
                failed_build,
            }))
        };
        self.group.stored(read())
    }

    /// The text of the active bundle.
    pub fn source(&self) -> Result<Option<String>, Box<Problem>> {
        let group = self.group.consensus.view();
        let deployment = self
            .group
            .stored(deploy::current(&self.partition.within(&*group)))?;
        Ok(deployment.map(|deployment| deployment.source.to_string()))
    }

    /// The inputs of the versioned derived values. For `_`, this includes a sample of the group's
    /// named partitions that run the same bundle.
    pub fn derived_inputs(&self) -> Result<Inputs, Box<Problem>> {
        let group = self.group.consensus.view();
        let read = || {
            let view = self.partition.within(&*group);
            let Some(deployment) = deploy::current(&view)? else {
                return Ok(Inputs::new());
            };
            let mut all = deploy::inputs(&view, &deployment)?;
            if !self.partition.is_root() {
                return Ok(all);
            }
            let mut deployment = Arc::unwrap_or_clone(deployment);
            let hash = deployment.hash.clone();
            for partition in List::Users(hash.as_bytes()).first(&*group, SAMPLE)? {
                let view = partition.within(&*group);
                Layout::read(&view, &hash)?.apply(&mut deployment)?;
                for (name, inputs) in deploy::inputs(&view, &deployment)? {
                    all.entry(name).or_default().extend(inputs);
                }
            }
            Ok(all)
        };
        self.group.stored(read())
    }
}

/// The current backfill, and the last one if it failed.
pub fn builds(view: &dyn View) -> Result<(Option<BuildInfo>, Option<FailedBuildInfo>), ViewError> {
    let build = deploy::pending(view)?.map(|build| BuildInfo {
        hash: build.hash,
        since: build.since,
        done: build.done,
        total: build.total,
        stage: build.stage,
    });
    let failed = deploy::failed(view)?.map(|failed| FailedBuildInfo {
        hash: failed.hash,
        revision: failed.revision,
        why: failed.why,
    });
    Ok((build, failed))
}
