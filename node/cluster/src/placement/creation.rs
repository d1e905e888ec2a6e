//! Creates partitions.

use std::time::Duration;

use flower_api::{
    GroupId, Revision,
    partitions::{Create, PlacementReport, Quota, code},
    wire,
};
use flower_engine::partition::{
    Command, Partition, Provision, catalog::Reservation, removal, restore::Recreation,
};
use flower_runtime::{env::Mono, net::problem::malformed};

use super::{Placements, named, placement};
use crate::{
    coordinator::locate::Survey,
    protocol::{Result, conflict, requests::INSPECT},
};

impl Placements<'_> {
    /// A partition that exists keeps its own quota.
    pub async fn create(
        &self,
        call: Create,
        quota: Quota,
        deadline: Mono,
    ) -> Result<PlacementReport> {
        quota.check().map_err(malformed)?;
        // Concurrent creations would all find the same group emptiest.
        let turn = match call.group.is_none() && self.cluster.all_groups()?.len() > 1 {
            true => Some(self.cluster.placing.lock().await),
            false => None,
        };
        let report = match self.try_create(&call, quota, deadline).await {
            // The name was reserved in a group that has been closed since.
            Err(problem) if problem.code == code::GROUP_CLOSED => {
                self.try_create(&call, quota, deadline).await
            }
            result => result,
        }?;
        drop(turn);
        if let Some(warning) = &report.warning {
            warn!("{warning}");
            // A token's issue time has whole seconds, so one from the second of the deletion is refused.
            let rest_ms = 1_000 - self.group.env.clock.wall_ms() % 1_000;
            self.group.env.sleep(Duration::from_millis(rest_ms)).await;
        }
        Ok(report)
    }

    async fn try_create(
        &self,
        call: &Create,
        quota: Quota,
        deadline: Mono,
    ) -> Result<PlacementReport> {
        let partition = named(&call.name)?;
        call.group
            .map(|group| self.check_group(group))
            .transpose()?;
        let survey = self
            .cluster
            .survey(&INSPECT.of(partition.clone()), deadline)
            .await?;
        let mut warning = None;
        let (group, changed) = match survey.holder(&partition) {
            Ok((group, _)) => (group, false),
            Err(problem) if problem.code == wire::code::UNKNOWN_PARTITION => {
                let reserved = self
                    .reserve(&partition, call.group, &survey, deadline)
                    .await?;
                let provision = provision(&reserved, !call.for_import, quota, &survey);
                warning = provision.predecessor_ms.map(|_| reuse_warning(&partition));
                let creation = Command::Provision(partition.clone(), provision);
                let created = self
                    .cluster
                    .run_in(reserved.group, creation, deadline)
                    .await;
                if created
                    .as_ref()
                    .is_err_and(|problem| problem.code == code::GROUP_CLOSED)
                {
                    let release = Command::Inherit(vec![(partition.clone(), reserved.tombstone())]);
                    self.cluster
                        .run_in(reserved.group, release, deadline)
                        .await?;
                }
                created?;
                (reserved.group, true)
            }
            Err(problem) => return Err(problem),
        };
        if call.group.is_some_and(|wanted| wanted != group) {
            return Err(conflict(format!(
                "partition '{partition}' already exists in group {group}; use `flower partition move`"
            )));
        }
        let placement = placement(partition, group, changed);
        Ok(PlacementReport { placement, warning })
    }

    /// Reserves a name, or returns the reservation of an interrupted or concurrent creation.
    async fn reserve(
        &self,
        partition: &Partition,
        group: Option<GroupId>,
        survey: &Survey,
        deadline: Mono,
    ) -> Result<Reservation> {
        let root = self.cluster.root_group()?;
        let emptiest = survey
            .responses
            .iter()
            .filter(|(_, found)| !found.closed)
            .min_by_key(|(group, found)| (found.partitions, *group));
        let group = group.or(emptiest.map(|(group, _)| *group)).unwrap_or(root);
        if survey
            .responses
            .iter()
            .any(|(from, found)| *from == group && found.closed)
        {
            return Err(Box::new(removal::closed()));
        }
        if survey
            .responses
            .iter()
            .all(|(responded, _)| *responded != group)
        {
            // Fail before the name is tied to a group that is down.
            self.cluster
                .ask(group, &INSPECT.of(partition.clone()), deadline)
                .await?;
        }
        let (epoch, above) = survey.newest().map_or((0, Revision(0)), |(_, deleted)| {
            (deleted.epoch, deleted.revision)
        });
        let wanted = Reservation {
            epoch: epoch + 1,
            group,
            above,
        };
        self.cluster
            .run_in(root, Command::Reserve(partition.clone(), wanted), deadline)
            .await?;
        let stored = self
            .cluster
            .ask(root, &INSPECT.of(partition.clone()), deadline)
            .await?;
        stored.reservation.ok_or_else(|| partition.unknown())
    }
}

fn provision(at: &Reservation, deploy: bool, quota: Quota, survey: &Survey) -> Provision {
    let responses = survey.responses.iter();
    let retired = responses.flat_map(|(_, found)| found.retired.clone());
    let is_reused = at.above > Revision(0);
    Provision {
        creation: Recreation {
            epoch: at.epoch,
            above: at.above,
            migrated: deploy.then(|| retired.collect()),
            history: survey.restores(),
        },
        quota: quota.into(),
        file_bytes: quota.file_bytes,
        predecessor_ms: is_reused.then(|| survey.deleted_ms().unwrap_or(u64::MAX)),
    }
}

fn reuse_warning(partition: &Partition) -> String {
    format!(
        "the name '{partition}' belonged to a deleted partition. If this is another tenant, make sure \
         that the former users get no new tokens for it, and that all tokens have an 'iat' claim"
    )
}
