//! Distributes the groups' addresses and the application from group 0.

use std::{sync::Arc, time::Duration};

use flower_api::{
    GroupId,
    admin::{self, Deployed},
    partitions::{Partitioning, code},
    staging::Deployments,
    wire::Problem,
};
use flower_engine::{
    View, deploy,
    partition::{
        self, Command, Partition,
        catalog::{self, Config, List},
    },
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Result, locate::SURVEY, rpc::Request};
use crate::{env::Mono, group::service::Service};

/// How long a deployment request waits for the partitions before it reports its progress.
const ROLLOUT_WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

#[derive(Serialize, Deserialize)]
pub(super) struct GroupStatus {
    /// The version of the settings that the group has; 0 for those of another cluster.
    pub version: u64,
    pub counts: Partitioning,
    /// One of the failed partitions, and its reason.
    failure: Option<(Partition, String)>,
    /// Whether the group has an application in its own `_`.
    pub standalone: bool,
    /// For a restored group that is not registered yet, how many groups its source had.
    pub source_groups: usize,
    /// The id of its history; empty if it has none yet. Older releases omit it.
    #[serde(default)]
    pub history: Option<String>,
    /// Whether it replaces a lost group and has yet to be registered again.
    #[serde(default)]
    pub rejoining: bool,
}

/// The state of a rollout across all groups.
#[derive(Default)]
struct Progress {
    counts: Partitioning,
    failure: Option<(Partition, String)>,
    /// Groups that are unavailable or do not have the bundle yet.
    waiting: Vec<String>,
}

impl Service {
    pub(crate) fn partitioning(&self, view: &dyn View) -> Result<Partitioning> {
        let count = |list: List| self.stored(list.count(view));
        let partitions = self.stored(catalog::count(view))?;
        Ok(Partitioning {
            groups: self.groups.addresses()?.to_vec(),
            partitions,
            deploying: partitions.min(count(List::Outdated)? + count(List::Backfilling)?),
            failed: count(List::Failed)?,
        })
    }

    pub(super) fn group_status(&self, view: &dyn View) -> Result<GroupStatus> {
        let mut failure = None;
        for partition in self.stored(List::Failed.first(view, 1))? {
            failure = self
                .stored(deploy::failed(&partition.within(view)))?
                .map(|failed| (partition, failed.why));
        }
        let config = self.stored(catalog::config(view))?.unwrap_or_default();
        let stranded = self.groups.is_stranded();
        Ok(GroupStatus {
            version: if stranded { 0 } else { config.version },
            source_groups: if stranded { config.groups.len() } else { 0 },
            counts: self.partitioning(view)?,
            failure,
            history: Some(self.history(view)?),
            rejoining: self.groups.is_rejoining(),
            standalone: self.stored(deploy::active(view))?.is_some(),
        })
    }

    pub(super) fn config(&self) -> Result<Option<Config>> {
        self.stored(catalog::config(&*self.consensus.view()))
    }

    /// Sends the current settings to a group unless it has them.
    pub(super) async fn configure(&self, group: GroupId, deadline: Mono) -> Result<()> {
        let status: GroupStatus = self
            .ask(
                group,
                &Request::Status,
                deadline.min(self.env.clock.mono() + SURVEY),
            )
            .await?;
        self.admit(group, &status, deadline).await?;
        let view = self.consensus.view();
        let Some(config) = self
            .stored(catalog::config(&*view))?
            .filter(|config| config.version > status.version)
        else {
            return Ok(());
        };
        let bundles = self.stored(partition::shared_bundles(&*view, &config))?;
        drop(view);
        self.run_in(group, Command::Configure(config, bundles), deadline)
            .await
    }

    /// Waits until every partition has accepted or rejected the bundle that `_` now runs.
    /// Deploying it again afterwards retries those that rejected it.
    pub(crate) async fn roll_out(&self, deployed: &Deployed, deadline: Mono) -> Result<()> {
        if self.config()?.is_none() {
            return Ok(());
        }
        let until = deadline.min(self.env.clock.mono() + ROLLOUT_WAIT);
        let again = !deployed.changed && {
            let before = self.progress().await?;
            before.is_settled() && before.counts.failed > 0
        };
        self.run_here(Arc::new(Command::RollOut { again }), deadline)
            .await?;
        loop {
            let progress = self.progress().await?;
            if progress.is_settled() || self.env.clock.mono() + POLL >= until {
                return progress.outcome(deployed);
            }
            self.env.sleep(POLL).await;
        }
    }

    /// Starts a rollout without waiting for it. Partitions that rejected the last one try again.
    pub(crate) async fn restart_rollout(&self, deadline: Mono) -> Result<()> {
        match self.config()? {
            Some(_) => {
                self.run_here(Arc::new(Command::RollOut { again: true }), deadline)
                    .await
            }
            None => Ok(()),
        }
    }

    /// Adds the state of the named partitions. `outdated` is whether a rollout has yet to start.
    pub(crate) async fn describe_rollout(
        &self,
        deployments: &mut Deployments,
        outdated: bool,
    ) -> Result<()> {
        let progress = self.progress().await?;
        let Partitioning {
            partitions, failed, ..
        } = progress.counts;
        deployments.rollout = (outdated || !progress.is_settled()).then(|| progress.summary());
        deployments.rejection = progress.failure.map(|(partition, why)| {
            format!("{failed} of {partitions} named partitions rejected the bundle; `flower partition list` shows them. Partition '{partition}': {why}")
        });
        Ok(())
    }

    /// Whether any group has named partitions, or cannot say.
    pub(crate) async fn has_named_partitions(&self) -> Result<bool> {
        if self.config()?.is_none() {
            return Ok(false);
        }
        let all = self.progress().await?;
        Ok(all.counts.partitions > 0 || !all.waiting.is_empty())
    }

    async fn progress(&self) -> Result<Progress> {
        let (groups, deadline) = (self.all_groups()?, self.env.clock.mono() + SURVEY);
        let rollout = self.config()?.map_or(0, |config| config.rollout);
        let statuses = join_all(
            groups
                .iter()
                .map(|group| self.ask::<GroupStatus>(*group, &Request::Status, deadline)),
        )
        .await;
        let mut progress = Progress::default();
        for (group, status) in groups.into_iter().zip(statuses) {
            let Some(status) = status.ok().filter(|status| status.version >= rollout) else {
                progress.waiting.push(group.to_string());
                continue;
            };
            progress.counts.partitions += status.counts.partitions;
            progress.counts.deploying += status.counts.deploying;
            progress.counts.failed += status.counts.failed;
            progress.failure = progress.failure.or(status.failure);
        }
        Ok(progress)
    }
}

impl Progress {
    fn is_settled(&self) -> bool {
        self.counts.deploying == 0 && self.waiting.is_empty()
    }

    fn summary(&self) -> String {
        let total = self.counts.partitions;
        let done = format!("{} of {total} partitions", total - self.counts.deploying);
        match self.waiting.is_empty() {
            true => done,
            false => format!("{done}, waiting for group {}", self.waiting.join(", ")),
        }
    }

    fn outcome(&self, deployed: &Deployed) -> Result<()> {
        let Partitioning {
            partitions, failed, ..
        } = self.counts;
        let hash = &deployed.hash;
        let mut problem = match &self.failure {
            _ if !self.is_settled() => {
                let mut detail = format!(
                    "deploying {hash:.12}, which is already active in `_`: {}",
                    self.summary()
                );
                detail += "; deploy the same bundle again to wait for it, or check `flower partition list`";
                Problem::new(503, admin::code::BUILDING, "Build in progress", detail).retryable()
            }
            None => return Ok(()),
            Some((partition, why)) => {
                let detail = format!(
                    "{hash:.12} is deployed, but {failed} of {partitions} named partitions rejected it and keep \
                     their previous version; `flower partition list` shows them. Partition '{partition}': {why}"
                );
                Problem::new(409, code::REJECTED, "Deployment incomplete", detail)
            }
        };
        problem.data = serde_json::to_value(deployed).ok();
        Err(Box::new(problem))
    }
}
