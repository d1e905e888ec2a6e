//! Registers groups with group 0, and keeps out those with another history.

pub(crate) mod removal;
pub(crate) mod restored;

use std::sync::Arc;

use flower_api::{
    GroupId,
    admin::Done,
    partitions::{GroupAddresses, MAX_GROUPS, SetGroups, code},
};
use flower_engine::partition::{self, Command, catalog};
use flower_group::group::Group;
use flower_runtime::{env::Mono, net::problem::malformed};
use futures::future::join_all;
use http::uri::Authority;

use crate::{
    coordinator::{Coordinator, locate::SURVEY},
    deploy::migrations::send_migration_history,
    protocol::{
        Result, conflict,
        messages::GroupStatus,
        requests::{RUN, STATUS},
    },
};
use restored::{ACCEPT_LOSS_HINT, Loss};

const MAX_NODES: usize = 16;

/// Admits groups to the cluster, and sends them its settings.
pub struct Registrar<'a> {
    pub(crate) group: &'a Group,
    pub(crate) cluster: &'a Coordinator,
}

impl Coordinator {
    /// The operations on groups.
    pub fn registrar(&self) -> Registrar<'_> {
        Registrar {
            group: &self.group,
            cluster: self,
        }
    }
}

impl Registrar<'_> {
    /// Leader of group 0 only. A registered group may receive data at once, so all are checked first.
    pub async fn set_groups(&self, call: SetGroups, loss: Loss, deadline: Mono) -> Result<Done> {
        self.group.takes_part()?;
        check_addresses(&call.groups).map_err(malformed)?;
        let cluster = self.group.consensus.me().cluster();
        let cluster = cluster
            .filter(|_| self.group.id().0 == 0)
            .ok_or_else(|| conflict("register groups through a node of group 0".into()))?;
        let _alone = self.cluster.registering.lock().await;
        self.group.act_for(&call.fence, deadline).await?;
        let known = self.cluster.groups.addresses()?;
        let statuses = self.statuses(&call.groups, &known).await?;
        let (mut replaced, mut rejoining, mut source_groups) = (Vec::new(), Vec::new(), 0);
        for (group, status) in &statuses {
            let is_new = group.0 as usize >= known.len();
            if status.standalone && (is_new || status.version == 0) {
                return Err(conflict(format!(
                    "group {group} has its own application and data; only an empty group can join"
                )));
            }
            match self.check_history(*group, status) {
                Err(_) if loss == Loss::Accepted && status.counts.partitions == 0 => {
                    replaced.push(*group);
                }
                result => result?,
            }
            if known.is_empty() && loss == Loss::Refused {
                self.check_unregistered(*group, status)?;
            }
            rejoining.extend(status.rejoining.then_some(*group));
            source_groups = status.source_groups.max(source_groups);
        }
        rejoining.extend(
            self.cluster
                .groups
                .is_rejoining()
                .then_some(self.group.id()),
        );
        if source_groups > 0 || !rejoining.is_empty() || !replaced.is_empty() {
            let all = call.groups.len() >= source_groups;
            let behind = [&rejoining[..], &replaced].concat();
            self.check_restored(&call.groups, all, &behind, loss, deadline)
                .await?;
        }
        self.succeed_removed(&call.groups, known.len(), deadline)
            .await?;
        let set = Command::SetGroups(cluster, call.groups.clone());
        self.cluster.run_here(Arc::new(set), deadline).await?;
        for group in replaced {
            self.cluster
                .run_here(Arc::new(Command::Enroll(group, None)), deadline)
                .await?;
        }
        for (group, status) in statuses {
            if group.0 as usize >= known.len() || status.version == 0 {
                self.configure(group, deadline).await?;
                // The first call has given the group an id, which this one records.
                self.configure(group, deadline).await?;
            }
        }
        Ok(self.group.done())
    }

    /// Lets the groups after the `known` ones take the place of removed groups, which they may be.
    async fn succeed_removed(
        &self,
        groups: &[GroupAddresses],
        known: usize,
        deadline: Mono,
    ) -> Result<()> {
        let view = self.group.consensus.view();
        if !self.group.stored(partition::removal::has_shrunk(&*view))? {
            return Ok(());
        }
        let request = RUN.of(Arc::new(Command::Succeed(self.cluster.history(&*view)?)));
        drop(view);
        for new in groups.iter().skip(known.max(1)) {
            self.cluster
                .ask_at(new.group, groups, &request, deadline)
                .await?;
        }
        Ok(())
    }

    /// The status of the other groups. One that keeps some of its addresses may be down while
    /// addresses change. A request that changes none is meant to readmit a group, so all must respond.
    async fn statuses(
        &self,
        groups: &[GroupAddresses],
        known: &[GroupAddresses],
    ) -> Result<Vec<(GroupId, GroupStatus)>> {
        let deadline = self.group.now() + SURVEY;
        let ask = |at: usize| async move {
            let GroupAddresses { group, nodes } = &groups[at];
            let old = known.get(at).map_or(&[][..], |old| &old.nodes);
            match self
                .cluster
                .ask_at(*group, groups, &STATUS.of(()), deadline)
                .await
            {
                Err(problem)
                    if problem.code == code::GROUP_UNAVAILABLE
                        && groups != known
                        && nodes.iter().any(|node| old.contains(node)) =>
                {
                    None
                }
                status => Some(status.map(|status| (*group, status))),
            }
        };
        let statuses = join_all((1..groups.len()).map(ask)).await;
        statuses.into_iter().flatten().collect()
    }

    fn enrolled(&self, group: GroupId) -> Result<Option<String>> {
        self.group
            .stored(catalog::enrolled(&*self.group.consensus.view(), group))
    }

    /// Fails unless the group is the one that was registered, or was restored from it.
    fn check_history(&self, group: GroupId, status: &GroupStatus) -> Result<()> {
        match (self.enrolled(group)?, &status.history) {
            (Some(enrolled), Some(history)) if enrolled != *history => Err(conflict(format!(
                "the nodes given for group {group} do not hold that group's data, but an empty \
                 group or another cluster's. Restore the group with `flower restore --rejoin`. \
                 {ACCEPT_LOSS_HINT}"
            ))),
            _ => Ok(()),
        }
    }

    /// Fails if this group 0 has taken the place of the one that `group` is registered with.
    fn check_unregistered(&self, group: GroupId, status: &GroupStatus) -> Result<()> {
        let is_successor =
            self.group.consensus.me().recovery().is_some() || self.cluster.groups.is_stranded();
        match is_successor || status.counts.groups.is_empty() {
            true => Ok(()),
            false => Err(conflict(format!(
                "group {group} is registered with another group 0. Restore that one with `flower \
                 restore --rejoin`. {ACCEPT_LOSS_HINT}"
            ))),
        }
    }

    /// Sends the current settings to a group unless it has them.
    pub(crate) async fn configure(&self, group: GroupId, deadline: Mono) -> Result<()> {
        let status = self
            .cluster
            .ask(
                group,
                &STATUS.of(()),
                deadline.min(self.group.now() + SURVEY),
            )
            .await?;
        self.admit(group, &status, deadline).await?;
        let view = self.group.consensus.view();
        let config = self.group.stored(catalog::config(&*view))?;
        let config = config.filter(|config| config.version > status.version);
        let bundles = config
            .as_ref()
            .map(|config| partition::shared_bundles(&*view, config));
        let bundles = self.group.stored(bundles.transpose())?;
        drop(view);
        // The history is read after the settings, so it has all migrations of their bundle.
        send_migration_history(self.cluster, group, deadline).await?;
        let Some((config, bundles)) = config.zip(bundles) else {
            return Ok(());
        };
        self.cluster.share_level(group, deadline).await?;
        self.cluster
            .run_in(group, Command::Configure(config, bundles), deadline)
            .await
    }

    /// Checks a group before it gets the cluster's settings, and records its id on first sight.
    async fn admit(&self, group: GroupId, status: &GroupStatus, deadline: Mono) -> Result<()> {
        self.check_history(group, status)?;
        if status.rejoining {
            let groups = self.cluster.groups.addresses()?;
            self.check_restored(&groups, true, &[group], Loss::Refused, deadline)
                .await?;
        }
        let history = status.history.clone().filter(|id| !id.is_empty());
        if history.is_some() && self.enrolled(group)?.is_none() {
            self.cluster
                .run_here(Arc::new(Command::Enroll(group, history)), deadline)
                .await?;
        }
        Ok(())
    }
}

fn check_addresses(groups: &[GroupAddresses]) -> std::result::Result<(), String> {
    let in_order = groups
        .iter()
        .zip(0..)
        .all(|(addresses, number)| addresses.group.0 == number);
    if !in_order || !(1..=MAX_GROUPS as usize).contains(&groups.len()) {
        return Err(format!(
            "list 1 to {MAX_GROUPS} groups, numbered in order from 0"
        ));
    }
    let valid = |address: &str| {
        !address.contains('@')
            && address
                .parse()
                .is_ok_and(|at: Authority| at.port().is_some())
    };
    for GroupAddresses { group, nodes } in groups {
        if !(1..=MAX_NODES).contains(&nodes.len())
            || !nodes
                .iter()
                .all(|node| valid(&node.client) && valid(&node.admin))
        {
            return Err(format!(
                "group {group} needs 1 to {MAX_NODES} nodes, with addresses of the form host:port"
            ));
        }
    }
    Ok(())
}
