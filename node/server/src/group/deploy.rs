//! Runs deployments. A worker inspects the bundle outside the sequencer, which then activates it in
//! order with mutations. The engine decides what a deployment may change.

use std::{sync::Arc, time::Duration};

use flower_api::{
    admin::{self, ActiveDeployment, Deploy, Deployed},
    manifest::Manifest,
    report::{BuildInfo, FailedBuildInfo},
    wire::{Problem, code},
};
use flower_engine::{
    View, ViewError, deploy,
    sequencer::{Command, Reply},
};

use crate::{
    env::Mono,
    partition::{
        read::shared::evaluation::unreadable,
        write::{
            prepare::{bad_bundle, not_to_deploy},
            route::unexpected_reply,
        },
    },
    workers::Isolates,
};

use super::service::Service;

/// How long a call waits for a backfill before it responds with the progress.
const BUILD_WAIT: Duration = Duration::from_secs(5);
/// Polling interval for a backfill.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The partitions that must accept a deployment.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    /// All of them, or none switches.
    All,
    /// Only `_`. Named partitions that reject it keep their version.
    Partial,
}

impl Service {
    /// The active deployment, as this node has applied it.
    ///
    /// # Errors
    /// `internal` when the state cannot be read; the node stops then.
    pub fn active_deployment(&self) -> Result<Option<ActiveDeployment>, Box<Problem>> {
        let view = self.partition.view(self.consensus.view());
        let read = || {
            let Some((hash, revision, managed_by)) = deploy::active(&*view)? else {
                return Ok(None);
            };
            let loaded = deploy::load(&*view, &hash)?;
            let (build, failed_build) = builds(&*view)?;
            Ok(loaded.map(|loaded| ActiveDeployment {
                hash,
                revision,
                managed_by,
                manifest: loaded.manifest.clone(),
                build,
                failed_build,
            }))
        };
        read().map_err(|error: ViewError| unreadable(&self.env.tasks, &error))
    }

    /// Deploys a bundle. It becomes active immediately, or after its indexes and derived values are
    /// backfilled, for which this waits briefly.
    ///
    /// # Errors
    /// `too-large`, `storage-full`, `bad-bundle`, `app-managed`, `stale-spec`, `stale-deployment`,
    /// `partitions-rejected`, `not-leader`, `timeout`; `building` when it is not active yet.
    pub async fn deploy(&self, call: Deploy, deadline: Mono) -> Result<Deployed, Box<Problem>> {
        self.deploy_to(Reach::All, call, deadline).await
    }

    pub(crate) async fn deploy_to(
        &self,
        reach: Reach,
        call: Deploy,
        deadline: Mono,
    ) -> Result<Deployed, Box<Problem>> {
        self.admit_bundle(&call.source)?;
        self.act_for(&call.fence, deadline).await?;
        let source: Arc<str> = call.source.into();
        let manifest = self.inspect_bundle(&source, deadline).await?;
        let work = Command::Deploy {
            source,
            manifest,
            managed_by: call.managed_by,
            seen: call.fence.deployment,
        };
        let warnings = self.validate(reach, &work, deadline).await?;
        match self.lead_gated(work, deadline).await? {
            Reply::Deployed {
                hash,
                changed,
                changes,
                building,
            } => {
                let deployed = Deployed {
                    hash,
                    changed,
                    changes: [changes, warnings].concat(),
                };
                if building {
                    self.builder.wake();
                    self.built(&deployed, deadline).await?;
                }
                self.roll_out(&deployed, deadline).await?;
                info!(hash = deployed.hash, changed, "deployed");
                Ok(deployed)
            }
            other => Err(unexpected_reply("a deployment", &other)),
        }
    }

    /// Checks a deployment against the named partitions, and returns warnings.
    pub(super) async fn validate(
        &self,
        reach: Reach,
        work: &Command,
        deadline: Mono,
    ) -> Result<Vec<String>, Box<Problem>> {
        let (
            Reach::All,
            Command::Deploy {
                source,
                manifest,
                managed_by,
                seen,
            },
        ) = (reach, work)
        else {
            return Ok(Vec::new());
        };
        // The sequencer checks this again, but by then a long validation would have been wasted.
        let refusal = not_to_deploy(&*self.consensus.view(), managed_by.as_deref(), *seen);
        match self.stored(refusal)? {
            Some(problem) if self.router.leads() => Err(Box::new(problem)),
            _ => self.validate_partitions(source, manifest, deadline).await,
        }
    }

    /// Rejects a bundle that is too large for the limit or the volume.
    pub(super) fn admit_bundle(&self, source: &str) -> Result<(), Box<Problem>> {
        let limit = self.settings.bundle_bytes;
        if source.len() as u64 > limit {
            return Err(Box::new(
                Problem::new(
                    413,
                    code::TOO_LARGE,
                    "Too large",
                    format!("the bundle is {} bytes; the limit is {limit}", source.len()),
                )
                .setting("FLOWER_LIMIT_BUNDLE"),
            ));
        }
        if self.router.leads()
            && let Some(full) = self.storage_full()
        {
            return Err(Box::new(full));
        }
        Ok(())
    }

    pub(super) async fn inspect_bundle(
        &self,
        source: &Arc<str>,
        deadline: Mono,
    ) -> Result<Arc<Manifest>, Box<Problem>> {
        let inspected = source.clone();
        // The operator and `flower dev` send the stored bundle again, which must keep working.
        let stored = deploy::is_deployed(&*self.consensus.view(), source)
            .map_err(|e| unreadable(&self.env.tasks, &e))?;
        let inspect = move |isolates: &mut Isolates, deadline: &_| match stored {
            true => isolates.inspect_stored(&inspected, deadline),
            false => isolates.inspect(&inspected, deadline),
        };
        let manifest = self
            .workers
            .load(deadline, inspect)
            .await?
            .map_err(|why| Box::new(bad_bundle(&why.problems.join("; "))))?;
        Ok(Arc::new(manifest))
    }

    /// Waits until the bundle is active.
    async fn built(&self, deployed: &Deployed, deadline: Mono) -> Result<(), Box<Problem>> {
        let hash = &deployed.hash[..];
        let deadline = deadline.min(self.env.clock.mono() + BUILD_WAIT);
        loop {
            let stand = stand(&*self.consensus.view(), hash);
            let build = match stand.map_err(|error| unreadable(&self.env.tasks, &error))? {
                BackfillStatus::Active => return Ok(()),
                BackfillStatus::Failed(why) => return Err(Box::new(bad_bundle(&why))),
                BackfillStatus::Gone => return Err(Box::new(replaced(hash))),
                BackfillStatus::Building(build) => build,
            };
            let next = self.env.clock.mono() + POLL_INTERVAL;
            if next >= deadline {
                return Err(Box::new(still_built(&build, deployed)));
            }
            self.env.clock.sleep_until(next).await;
        }
    }
}

/// The status of a deployment that needed a backfill.
enum BackfillStatus {
    Active,
    Building(BuildInfo),
    Failed(String),
    /// Another deployment replaced it.
    Gone,
}

fn stand(view: &dyn View, hash: &str) -> Result<BackfillStatus, ViewError> {
    if deploy::active(view)?.is_some_and(|(active, ..)| active == hash) {
        return Ok(BackfillStatus::Active);
    }
    Ok(match builds(view)? {
        (Some(build), _) if build.hash == hash => BackfillStatus::Building(build),
        (_, Some(failed)) if failed.hash == hash => BackfillStatus::Failed(failed.why),
        _ => BackfillStatus::Gone,
    })
}

/// The current backfill, and the last one if it failed.
pub(crate) fn builds(
    view: &dyn View,
) -> Result<(Option<BuildInfo>, Option<FailedBuildInfo>), ViewError> {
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

/// The `building` error, which includes the eventual response for callers that keep waiting.
fn still_built(build: &BuildInfo, deployed: &Deployed) -> Problem {
    let detail = format!(
        "{build}; the current deployment stays active until the build finishes. Deploy the same \
         bundle again to wait for it, or check `flower status`"
    );
    let title = "Build in progress";
    let mut problem = Problem::new(503, admin::code::BUILDING, title, detail).retryable();
    problem.data = serde_json::to_value(deployed).ok();
    problem
}

fn replaced(hash: &str) -> Problem {
    let hash = hash.get(..12).unwrap_or(hash);
    let detail = format!("deployment {hash} was superseded by another deployment during its build");
    Problem::new(409, admin::code::BAD_BUNDLE, "Replaced", detail)
}
