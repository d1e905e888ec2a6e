//! Moving, restoring and listing partitions, and setting their quotas. Any node can do these.

mod creation;
mod deletion;
pub(crate) mod mover;
mod quota_change;
pub(crate) mod restorer;

use std::time::Duration;

use flower_api::{
    GroupId, PartitionId,
    files::SetFileQuota,
    partitions::{
        Move, Placement, Quota, QuotaSet, RestoreReport, SetQuota, TenantInfo, TenantList,
        check_restore_id, code,
    },
    wire::Problem,
};
use flower_engine::partition::{
    Change, Command, Partition,
    catalog::{State, Tenancy},
};
use flower_group::group::Group;
use flower_runtime::{env::Mono, net::problem::malformed};
use futures::future::join_all;

use crate::{
    RestoreAction,
    coordinator::{Coordinator, locate::SURVEY},
    protocol::{
        Result, conflict,
        messages::Loads,
        requests::{GROUP_LOADS, INSPECT, LIST, RESTORE},
    },
};

pub use quota_change::QuotaChange;

/// How long a request waits for a move before it reports that the move continues.
const MOVE_WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// Decides which group holds each partition.
pub struct Placements<'a> {
    pub(crate) group: &'a Group,
    pub(crate) cluster: &'a Coordinator,
}

/// The part of a quota that one request replaces.
#[derive(Clone, Copy)]
enum Limits {
    Files(Option<u64>),
    Others(Quota),
    /// Some of the others.
    Change(QuotaChange),
}

impl Limits {
    fn replace(self, old: Quota) -> Quota {
        let (file_bytes, others) = match self {
            Self::Files(bytes) => (bytes, old),
            Self::Others(quota) => (old.file_bytes, quota),
            Self::Change(change) => (old.file_bytes, change.apply(old)),
        };
        Quota {
            file_bytes,
            ..others
        }
    }
}

impl Coordinator {
    /// The operations on partitions.
    pub fn placements(&self) -> Placements<'_> {
        Placements {
            group: &self.group,
            cluster: self,
        }
    }
}

impl Placements<'_> {
    pub async fn relocate(&self, call: Move, deadline: Mono) -> Result<Placement> {
        let (partition, to) = (named(&call.name)?, call.group);
        self.check_group(to)?;
        let inspect = INSPECT.of(partition.clone());
        let survey = self.cluster.survey(&inspect, deadline).await?;
        let (from, tenancy) = survey.holder(&partition)?;
        match tenancy.state.destination() {
            None if from == to => return Ok(placement(partition, to, false)),
            None => {
                let start = Command::Change(partition.clone(), tenancy.epoch, Change::Move(to));
                self.cluster.run_in(from, start, deadline).await?;
            }
            Some(other) if other != to => {
                return Err(conflict(format!(
                    "partition '{partition}' is already moving to group {other}; wait for that move to finish"
                )));
            }
            Some(_) => {}
        }
        let until = deadline.min(self.group.now() + MOVE_WAIT);
        while self.group.now() + POLL < until {
            self.group.env.sleep(POLL).await;
            let source = self.cluster.ask(from, &inspect, deadline).await?;
            match source.tenancy.map(|tenancy| tenancy.state) {
                Some(State::Elsewhere) => return Ok(placement(partition, to, true)),
                Some(State::Active(Some(why))) => {
                    return Err(mover::failure(&partition, from, &why));
                }
                _ => {}
            }
        }
        Err(self.move_progress(&partition, to, deadline).await)
    }

    async fn move_progress(
        &self,
        partition: &Partition,
        to: GroupId,
        deadline: Mono,
    ) -> Box<Problem> {
        let found = self
            .cluster
            .ask(to, &INSPECT.of(partition.clone()), deadline)
            .await;
        let mut problem = partition.moving();
        if let Ok(Some(Tenancy {
            state: State::Incoming(batches),
            ..
        })) = found.map(|found| found.tenancy)
        {
            problem.detail =
                format!("moving partition '{partition}' to group {to}: {batches} batches copied");
        }
        problem
    }

    pub async fn restore(
        &self,
        name: &str,
        action: RestoreAction,
        deadline: Mono,
    ) -> Result<RestoreReport> {
        let partition = Partition::new(name).map_err(malformed)?;
        if partition.is_root() {
            return Err(malformed(
                "the default partition '_' cannot be restored in place; restore the cluster, or export it with `flower restore --export`",
            ));
        }
        match &action {
            RestoreAction::Run(call) | RestoreAction::RunFrom(call, _) => {
                call.check().map_err(malformed)?;
            }
            RestoreAction::Cancel(id) => check_restore_id(id).map_err(malformed)?,
            RestoreAction::Undo(_) | RestoreAction::Discard(_) => {}
        }
        let group = self.cluster.holder(&partition, deadline).await?;
        self.cluster
            .ask(group, &RESTORE.of((partition, action)), deadline)
            .await
    }

    pub async fn set_quota(&self, call: SetQuota, deadline: Mono) -> Result<QuotaSet> {
        let limits = Limits::Others(call.quota());
        self.set_limits(call.name, limits, deadline).await
    }

    pub async fn set_file_quota(&self, call: SetFileQuota, deadline: Mono) -> Result<QuotaSet> {
        let limits = Limits::Files(call.file_bytes);
        self.set_limits(call.name, limits, deadline).await
    }

    /// Waits out the pause of a move.
    async fn set_limits(&self, name: String, limits: Limits, deadline: Mono) -> Result<QuotaSet> {
        let partition = Partition::new(&name).map_err(malformed)?;
        if partition.is_root() {
            return Err(malformed(
                "the default partition '_' cannot have a quota; use a named partition",
            ));
        }
        limits
            .replace(Quota::default())
            .check()
            .map_err(malformed)?;
        let until = deadline.min(self.group.now() + MOVE_WAIT);
        loop {
            match self.replace_quota(&partition, limits, deadline).await {
                Err(problem) if problem.code == code::MOVING && self.group.now() + POLL < until => {
                    self.group.env.sleep(POLL).await;
                }
                changed => {
                    return Ok(QuotaSet {
                        name: PartitionId(name),
                        changed: changed?,
                    });
                }
            }
        }
    }

    /// Returns whether the partition had another quota.
    async fn replace_quota(
        &self,
        partition: &Partition,
        limits: Limits,
        deadline: Mono,
    ) -> Result<bool> {
        let inspect = INSPECT.of(partition.clone());
        let survey = self.cluster.survey(&inspect, deadline).await?;
        let (group, tenancy) = survey.holder(partition)?;
        if !tenancy.state.serves() {
            return Err(partition.moving());
        }
        let mut responses = survey.responses.iter();
        let found = responses.find(|(from, _)| *from == group);
        let old = found.map(|(_, found)| found.quota).unwrap_or_default();
        let quota = limits.replace(old);
        if quota == old {
            return Ok(false);
        }
        let command = match limits {
            Limits::Files(bytes) => Command::SetFileQuota(partition.clone(), bytes),
            Limits::Others(_) | Limits::Change(_) => {
                Command::SetQuota(partition.clone(), quota.without_files().into())
            }
        };
        self.cluster.run_in(group, command, deadline).await?;
        info!(%partition, ?quota, "quota set");
        Ok(true)
    }

    fn check_group(&self, group: GroupId) -> Result<()> {
        let all = self.cluster.all_groups()?;
        let names: Vec<_> = all.iter().map(ToString::to_string).collect();
        match all.contains(&group) {
            true => Ok(()),
            false => Err(malformed(format!(
                "group {group} does not exist; the cluster's groups are: {}",
                names.join(", ")
            ))),
        }
    }

    pub async fn list(&self) -> Result<TenantList> {
        let groups = self.cluster.all_groups()?;
        let responses = join_all(groups.iter().map(|group| self.list_group(*group))).await;
        let mut list = TenantList::default();
        for (group, response) in groups.into_iter().zip(responses) {
            match response {
                Ok(partitions) => list.partitions.extend(partitions),
                Err(_) => list.unavailable.push(group),
            }
        }
        list.partitions
            .sort_by_cached_key(|TenantInfo { partition, .. }| {
                (
                    partition.name.0 != PartitionId::ROOT,
                    partition.name.clone(),
                )
            });
        Ok(list)
    }

    async fn list_group(&self, group: GroupId) -> Result<Vec<TenantInfo>> {
        let (mut all, mut next) = (Vec::<TenantInfo>::new(), Some(String::new()));
        while let Some(after) = next {
            let page = self
                .cluster
                .ask(group, &LIST.of(after), self.group.now() + SURVEY)
                .await?;
            all.extend(page.0);
            next = page.1;
        }
        // The list is still of use without the loads.
        let deadline = self.group.now() + SURVEY;
        let request = GROUP_LOADS.of(());
        let loads = self.cluster.ask(group, &request, deadline);
        let loads: Loads = loads.await.unwrap_or_default();
        for tenant in &mut all {
            if let Some((usage, load)) = tenant
                .usage
                .as_mut()
                .zip(loads.get(&tenant.partition.name.0))
            {
                load.add_to(usage);
            }
        }
        Ok(all)
    }
}

fn named(name: &str) -> Result<Partition> {
    if name == PartitionId::ROOT {
        return Err(malformed(
            "the default partition '_' cannot be created, deleted or moved",
        ));
    }
    Partition::new(name).map_err(malformed)
}

fn placement(partition: Partition, group: GroupId, changed: bool) -> Placement {
    Placement {
        name: PartitionId(partition.into()),
        group,
        changed,
    }
}
