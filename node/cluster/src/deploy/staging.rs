//! Stages bundles and activates stored ones. Requests return once the change has started.

use std::sync::Arc;

use flower_api::{
    admin::Deployed,
    errors,
    expiry::{Candidate, CountExpired, ExpiredRows},
    staging::{Accepted, Activate, Deployments, Stage},
    wire::ReadClass,
};
use flower_engine::{
    Deployment, deploy,
    partition::{self, catalog},
    sequencer::{Command, Reply},
};
use flower_group::{group::builds, write::route::unexpected_reply};
use flower_runtime::env::Mono;

use crate::{deploy::Deployer, protocol::Result};

impl Deployer {
    /// The active, staged and earlier bundles.
    pub async fn deployments(&self, deadline: Mono) -> Result<Deployments> {
        let view = self.group.reader.view(ReadClass::Fresh, deadline).await?;
        let (pending, failed) = self.group.stored(builds(&*view))?;
        let mut deployments = Deployments {
            revision: self.group.stored(deploy::newest(&*view))?,
            active: self
                .group
                .stored(deploy::active(&*view))?
                .map(|(hash, ..)| hash),
            previous: self.group.stored(deploy::previous(&*view))?,
            pending,
            failed,
            rollout: None,
            rejection: None,
        };
        if let Some(config) = self.group.stored(catalog::config(&*view))? {
            let outdated = self.group.stored(partition::is_outdated(&*view, &config))?;
            drop(view);
            self.describe_rollout(&mut deployments, outdated).await?;
        }
        Ok(deployments)
    }

    /// Starts the backfills of a bundle without activating it.
    pub async fn stage(&self, call: Stage, deadline: Mono) -> Result<Deployed> {
        self.admit_bundle(&call.source)?;
        let source = call.source.into();
        let (manifest, of_bundle) = self.inspect_bundle(&source, deadline).await?;
        let work = Command::Stage(source, manifest);
        let mut deployed = self.start_deployment(work, deadline).await?;
        deployed.changes.extend(of_bundle);
        Ok(deployed)
    }

    /// Makes a stored bundle active.
    pub async fn activate(
        &self,
        accepted: Accepted,
        call: Activate,
        deadline: Mono,
    ) -> Result<Deployed> {
        let stored = self.stored_bundle(&call.hash, deadline).await?;
        self.check_variables(&stored.hash, &stored.manifest, deadline)
            .await?;
        let work = Command::Deploy {
            source: stored.source.clone(),
            manifest: self.for_rollback(&stored.hash, stored.manifest.clone())?,
            managed_by: None,
            seen: call.revision,
        };
        let warnings = self.validate(accepted, &work, deadline).await?;
        let mut deployed = self.start_deployment(work, deadline).await?;
        deployed.changes.extend(warnings);
        Ok(deployed)
    }

    /// Counts the rows that a bundle would let expire at once.
    pub async fn count_expired(&self, call: CountExpired, deadline: Mono) -> Result<ExpiredRows> {
        match call.bundle {
            Candidate::Source(source) => {
                self.admit_bundle(&source)?;
                let (manifest, _) = self.inspect_bundle(&source.into(), deadline).await?;
                self.expiry.preview(&call.id, &manifest).await
            }
            Candidate::Hash(hash) => {
                let stored = self.stored_bundle(&hash, deadline).await?;
                self.expiry.preview(&call.id, &stored.manifest).await
            }
        }
    }

    async fn stored_bundle(&self, hash: &str, deadline: Mono) -> Result<Arc<Deployment>> {
        let view = self.group.reader.view(ReadClass::Fresh, deadline).await?;
        // Other keys in the same space belong to named partitions.
        let stored = match hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => self.group.stored(deploy::load(&*view, hash))?,
            false => None,
        };
        stored.ok_or_else(|| {
            let detail = format!("bundle {hash:.64} is not stored; deploy it from its source");
            errors::STALE_DEPLOYMENT
                .titled("Unknown bundle")
                .problem(detail)
                .into()
        })
    }

    async fn start_deployment(&self, work: Command, deadline: Mono) -> Result<Deployed> {
        match self.group.lead_gated(work, deadline).await? {
            Reply::Deployed {
                hash,
                changed,
                changes,
                ..
            } => {
                self.group.builder.wake();
                self.restart_rollout(deadline).await?;
                Ok(Deployed {
                    hash,
                    changed,
                    changes: self.qualify_row_counts(changes),
                })
            }
            other => Err(unexpected_reply("a deployment", &other)),
        }
    }
}
