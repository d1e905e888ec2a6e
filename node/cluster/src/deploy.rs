//! Runs deployments. A worker inspects the bundle outside the sequencer, which then activates it in
//! order with mutations. The engine decides what a deployment may change.

pub mod canaries;
pub(crate) mod expiry;
pub(crate) mod exposure;
pub(crate) mod growth;
pub(crate) mod migrations;
pub(crate) mod rollout;
pub(crate) mod staging;
pub(crate) mod validation;
pub(crate) mod variables;

use std::{sync::Arc, time::Duration};

use flower_api::{
    admin::{Deploy, Deployed},
    errors,
    features::FeatureLevel,
    manifest::Manifest,
    partitions::WARNING,
    report::BuildInfo,
    staging::{ACCEPT_UNMIGRATED, Accepted, not_accepted},
    wire::Problem,
};
use flower_engine::{
    Deployment, View, ViewError, deploy, js,
    partition::catalog,
    sequencer::{Command, Reply},
};
use flower_group::{
    group::{Group, builds},
    workers::{Isolates, problems::unreadable},
    write::{
        prepare::{bad_bundle, not_to_deploy},
        route::unexpected_reply,
    },
};
use flower_runtime::env::Mono;
use parking_lot::Mutex;

use crate::coordinator::Coordinator;
use expiry::ExpiryCounter;
use migrations::migration_warnings;

/// How long a call waits for a backfill before it responds with the progress.
const BUILD_WAIT: Duration = Duration::from_secs(5);
/// Polling interval for a backfill.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Deploys, stages and activates bundles, in `_` and then in the named partitions of all groups.
pub struct Deployer {
    pub(crate) group: Arc<Group>,
    pub(crate) cluster: Arc<Coordinator>,
    /// The validation in progress: the bundle's hash, the attempt, and the time of the last request.
    pub(crate) validation: Mutex<Option<(String, u64, Mono)>>,
    pub(crate) expiry: ExpiryCounter,
}

impl Deployer {
    /// A deployer for the group of this node.
    pub fn new(cluster: &Arc<Coordinator>) -> Self {
        Self {
            group: cluster.group.clone(),
            cluster: cluster.clone(),
            validation: Mutex::default(),
            expiry: ExpiryCounter::new(cluster),
        }
    }

    /// Deploys a bundle. It becomes active immediately, or after its indexes and derived values are
    /// backfilled, for which this waits briefly.
    pub async fn deploy(
        &self,
        accepted: Accepted,
        call: Deploy,
        deadline: Mono,
    ) -> Result<Deployed, Box<Problem>> {
        self.admit_bundle(&call.source)?;
        self.group.act_for(&call.fence, deadline).await?;
        let source: Arc<str> = call.source.into();
        let (manifest, of_bundle) = self.inspect_bundle(&source, deadline).await?;
        let work = Command::Deploy {
            source,
            manifest,
            managed_by: call.managed_by,
            seen: call.fence.deployment,
        };
        let mut warnings = self.validate(accepted, &work, deadline).await?;
        warnings.extend(of_bundle);
        match self.group.lead_gated(work, deadline).await? {
            Reply::Deployed {
                hash,
                changed,
                changes,
                building,
            } => {
                let deployed = Deployed {
                    hash,
                    changed,
                    changes: [self.qualify_row_counts(changes), warnings].concat(),
                };
                if building {
                    self.group.builder.wake();
                    self.await_backfill(&deployed, deadline).await?;
                }
                self.roll_out(&deployed, deadline).await?;
                info!(hash = deployed.hash, changed, "deployed");
                Ok(deployed)
            }
            other => Err(unexpected_reply("a deployment", &other)),
        }
    }

    /// The planner counts only the rows of `_`. Says so, if the cluster may have other partitions.
    pub(crate) fn qualify_row_counts(&self, changes: Vec<String>) -> Vec<String> {
        if let Ok(None) = catalog::config(&*self.group.consensus.view()) {
            return changes;
        }
        let qualify = |change: String| match change.strip_suffix(" rows)") {
            Some(count) => format!("{count} rows in the default partition)"),
            None => change,
        };
        changes.into_iter().map(qualify).collect()
    }

    /// Checks a deployment against the rows of all partitions, and returns warnings.
    pub(crate) async fn validate(
        &self,
        accepted: Accepted,
        work: &Command,
        deadline: Mono,
    ) -> Result<Vec<String>, Box<Problem>> {
        let Command::Deploy {
            source,
            manifest,
            managed_by,
            seen,
        } = work
        else {
            return Ok(Vec::new());
        };
        // The sequencer checks this again, but by then a long validation would have been wasted.
        let refusal = not_to_deploy(&*self.group.consensus.view(), managed_by.as_deref(), *seen);
        let refusal = self.group.stored(refusal)?;
        // A finished count is kept while the validation takes further requests, so it comes first.
        let (expiry, unmigrated) = match refusal {
            Some(problem) if !accepted.partial && self.group.router.leads() => {
                return Err(Box::new(problem));
            }
            Some(_) => (None, Vec::new()),
            None => (
                self.expiry
                    .warning(manifest, accepted.accept_expiry)
                    .await?,
                migration_warnings(&self.cluster, manifest).await?,
            ),
        };
        if !unmigrated.is_empty() && !accepted.accept_unmigrated {
            let lines = unmigrated
                .iter()
                .map(|line| line.trim_start_matches(WARNING));
            return Err(not_accepted(&Vec::from_iter(lines).join("; "), ACCEPT_UNMIGRATED).into());
        }
        let mut warnings = match accepted.partial {
            true => Vec::new(),
            false => self.validate_partitions(source, manifest, deadline).await?,
        };
        warnings.extend(unmigrated);
        warnings.extend(exposure::warnings(&self.group, manifest));
        warnings.extend(expiry);
        Ok(warnings)
    }

    /// Rejects a bundle that is too large for the limit or the volume.
    pub(crate) fn admit_bundle_size(&self, source: &str) -> Result<(), Box<Problem>> {
        let limit = self.group.settings.bundle_bytes;
        if source.len() as u64 > limit {
            return Err(Box::new(
                errors::TOO_LARGE
                    .problem(format!(
                        "the bundle is {} bytes; the limit is {limit}",
                        source.len()
                    ))
                    .setting("FLOWER_LIMIT_BUNDLE"),
            ));
        }
        Ok(())
    }

    pub(crate) fn admit_bundle(&self, source: &str) -> Result<(), Box<Problem>> {
        self.admit_bundle_size(source)?;
        if self.group.router.leads()
            && let Some(full) = self.group.storage_full()
        {
            return Err(Box::new(full));
        }
        Ok(())
    }

    /// A bundle's declarations, and the warnings about it.
    pub(crate) async fn inspect_bundle(
        &self,
        source: &Arc<str>,
        deadline: Mono,
    ) -> Result<(Arc<Manifest>, Vec<String>), Box<Problem>> {
        let inspected = source.clone();
        // The operator and `flower dev` send the stored bundle again, which must keep working.
        let stored = deploy::is_deployed(&*self.group.consensus.view(), source)
            .map_err(|e| unreadable(&self.group.env.tasks, &e))?;
        let limits = *self.group.workers.limits();
        let inspect = move |_: &mut Isolates, deadline: &_| {
            let origin = if stored {
                js::Origin::Stored
            } else {
                js::Origin::New
            };
            js::inspect(&inspected, &limits, deadline, origin).map(|found| {
                let mut warnings = found.group_warnings();
                warnings.extend(found.reload_warning());
                (found.manifest, warnings)
            })
        };
        let (manifest, warnings) = self
            .group
            .workers
            .load(deadline, inspect)
            .await?
            .map_err(|why| Box::new(bad_bundle(&why.problems.join("; "))))?;
        let hash = Deployment::fresh(source, manifest.clone()).hash;
        self.check_variables(&hash, &manifest, deadline).await?;
        for warning in &warnings {
            warn!(hash, "{warning}");
        }
        let warnings = warnings.iter().map(|warning| format!("{WARNING}{warning}"));
        Ok((self.for_rollback(&hash, manifest)?, warnings.collect()))
    }

    /// If this is the previous bundle, lets it keep the fields that the active one has added.
    pub(crate) fn for_rollback(
        &self,
        hash: &str,
        mut manifest: Manifest,
    ) -> Result<Arc<Manifest>, Box<Problem>> {
        let view = self.group.consensus.view();
        // Older members would show those fields to the bundle, and reject its writes.
        manifest.dormant = match self.group.level()? >= FeatureLevel::SUPPORTED {
            true => self
                .group
                .stored(deploy::dormant_after(&*view, hash, &manifest))?,
            false => Default::default(),
        };
        Ok(Arc::new(manifest))
    }

    /// Waits until the bundle is active.
    async fn await_backfill(
        &self,
        deployed: &Deployed,
        deadline: Mono,
    ) -> Result<(), Box<Problem>> {
        let hash = &deployed.hash[..];
        let deadline = deadline.min(self.group.now() + BUILD_WAIT);
        loop {
            let backfill_status = backfill_status(&*self.group.consensus.view(), hash);
            let backfill =
                match backfill_status.map_err(|error| unreadable(&self.group.env.tasks, &error))? {
                    BackfillStatus::Active => return Ok(()),
                    BackfillStatus::Failed(why) => return Err(Box::new(bad_bundle(&why))),
                    BackfillStatus::Gone => return Err(Box::new(replaced(hash))),
                    BackfillStatus::Building(backfill) => backfill,
                };
            let next = self.group.now() + POLL_INTERVAL;
            if next >= deadline {
                return Err(Box::new(still_building(&backfill, deployed)));
            }
            self.group.env.clock.sleep_until(next).await;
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

fn backfill_status(view: &dyn View, hash: &str) -> Result<BackfillStatus, ViewError> {
    if deploy::active(view)?.is_some_and(|(active, ..)| active == hash) {
        return Ok(BackfillStatus::Active);
    }
    Ok(match builds(view)? {
        (Some(backfill), _) if backfill.hash == hash => BackfillStatus::Building(backfill),
        (_, Some(failed)) if failed.hash == hash => BackfillStatus::Failed(failed.why),
        _ => BackfillStatus::Gone,
    })
}

/// The `building` error, which includes the eventual response for callers that keep waiting.
fn still_building(backfill: &BuildInfo, deployed: &Deployed) -> Problem {
    let detail = format!(
        "{backfill}; the current deployment stays active until the build finishes. Deploy the same \
         bundle again to wait for it, or check `flower status`"
    );
    let mut problem = errors::BUILDING.problem(detail).retryable();
    problem.data = serde_json::to_value(deployed).ok();
    problem
}

fn replaced(hash: &str) -> Problem {
    let hash = hash.get(..12).unwrap_or(hash);
    let detail = format!("deployment {hash} was superseded by another deployment during its build");
    errors::BUNDLE_REPLACED.problem(detail)
}
