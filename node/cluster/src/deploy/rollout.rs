//! Rolls a deployment out to the named partitions of all groups, and reports the progress.

use std::{sync::Arc, time::Duration};

use flower_api::{
    GroupId, admin::Deployed, errors, partitions::Partitioning, staging::Deployments,
};
use flower_engine::partition::{Command, Partition};
use flower_runtime::env::Mono;
use futures::future::join_all;

use crate::{
    coordinator::locate::SURVEY,
    deploy::Deployer,
    protocol::{Result, requests::STATUS},
};

/// How long a deployment request waits for the partitions before it reports its progress.
const ROLLOUT_WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

/// The state of a rollout across all groups.
#[derive(Default)]
struct Progress {
    counts: Partitioning,
    failure: Option<(Partition, String)>,
    /// Groups that are unavailable or do not have the bundle yet.
    waiting: Vec<String>,
}

impl Deployer {
    /// Waits until every partition has accepted or rejected the bundle that `_` now runs.
    /// Deploying it again afterwards retries those that rejected it.
    pub(crate) async fn roll_out(&self, deployed: &Deployed, deadline: Mono) -> Result<()> {
        if self.cluster.config()?.is_none() {
            return Ok(());
        }
        let until = deadline.min(self.group.now() + ROLLOUT_WAIT);
        let again = !deployed.changed && {
            let before = self.progress().await?;
            before.is_settled() && before.counts.failed > 0
        };
        self.cluster
            .run_here(Arc::new(Command::RollOut { again }), deadline)
            .await?;
        loop {
            let progress = self.progress().await?;
            if progress.is_settled() || self.group.now() + POLL >= until {
                return progress.outcome(deployed);
            }
            self.group.env.sleep(POLL).await;
        }
    }

    /// Starts a rollout without waiting for it. Partitions that rejected the last one try again.
    pub(crate) async fn restart_rollout(&self, deadline: Mono) -> Result<()> {
        match self.cluster.config()? {
            Some(_) => {
                self.cluster
                    .run_here(Arc::new(Command::RollOut { again: true }), deadline)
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
    pub async fn has_named_partitions(&self) -> Result<bool> {
        if self.cluster.config()?.is_none() {
            return Ok(false);
        }
        let all = self.progress().await?;
        Ok(all.counts.partitions > 0 || !all.waiting.is_empty())
    }

    async fn progress(&self) -> Result<Progress> {
        let (groups, deadline) = (self.cluster.all_groups()?, self.group.now() + SURVEY);
        let rollout = self.cluster.config()?.map_or(0, |config| config.rollout);
        let request = STATUS.of(());
        let ask = |group: &GroupId| self.cluster.ask(*group, &request, deadline);
        let statuses = join_all(groups.iter().map(ask)).await;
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
                errors::BUILDING.problem(detail).retryable()
            }
            None => return Ok(()),
            Some((partition, why)) => {
                let detail = format!(
                    "{hash:.12} is deployed, but {failed} of {partitions} named partitions rejected it and keep \
                     their previous version; `flower partition list` shows them. Partition '{partition}': {why}"
                );
                errors::PARTITIONS_REJECTED
                    .titled("Deployment incomplete")
                    .problem(detail)
            }
        };
        problem.data = serde_json::to_value(deployed).ok();
        Err(Box::new(problem))
    }
}
