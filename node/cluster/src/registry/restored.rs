//! Checks that groups restored from separate backups agree on where each partition is.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{
    GroupId,
    partitions::{GroupAddresses, code},
};
use flower_engine::partition::{
    Change, Command, Partition,
    catalog::{State, Tenancy},
};
use flower_runtime::env::Mono;

use crate::{
    coordinator::locate::Survey,
    protocol::{
        Result, conflict,
        messages::Inspection,
        requests::{RUN, TENANCIES},
    },
    registry::Registrar,
};

pub(crate) const ACCEPT_LOSS_HINT: &str =
    "To give up what is missing, send the same request to /v1/admin/groups/accept-loss";

/// Whether a registration may give up data that a replaced group lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The registration fails instead.
    Refused,
    /// An administrator has agreed to the loss.
    Accepted,
}

/// How the groups disagree on a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Disagreement {
    TwoGroups,
    NoGroup,
}

impl Survey {
    /// The groups that have a complete copy. A source that had not committed its move resumes
    /// serving.
    fn copies(&self) -> impl Iterator<Item = (GroupId, &Tenancy)> {
        let records = self.responses.iter();
        records
            .filter_map(|(group, found)| Some((*group, found.tenancy.as_ref()?)))
            .filter(|(_, tenancy)| {
                tenancy.state.serves()
                    || matches!(tenancy.state, State::Frozen(_) | State::Swapping)
            })
    }

    fn disagreement(&self, partition: &Partition, all: bool) -> Option<Disagreement> {
        let holder = self.holder(partition);
        if self.copies().count() > 1 {
            Some(Disagreement::TwoGroups)
        } else {
            (all && holder.is_err_and(|problem| problem.code == code::MOVING))
                .then_some(Disagreement::NoGroup)
        }
    }
}

impl Registrar<'_> {
    /// Fails if two groups serve a partition or, if these are `all` the groups, none holds it.
    /// `behind` are the groups that replace lost ones in a running cluster.
    pub(crate) async fn check_restored(
        &self,
        groups: &[GroupAddresses],
        all: bool,
        behind: &[GroupId],
        loss: Loss,
        deadline: Mono,
    ) -> Result<()> {
        let mut problems = Vec::new();
        let mut first = self.survey_all(groups, deadline).await?;
        first.retain(|partition, survey| survey.disagreement(partition, all).is_some());
        if first.is_empty() {
            return Ok(());
        }
        // A partition may have moved between two running groups during the first survey.
        let mut second = self.survey_all(groups, deadline).await?;
        second.retain(|partition, _| first.contains_key(partition));
        for (partition, survey) in second {
            let Some(disagreement) = survey.disagreement(&partition, all) else {
                continue;
            };
            let repair = repair(&survey, disagreement, behind).filter(|_| loss == Loss::Accepted);
            let Some((group, changes)) = repair else {
                problems.push(match disagreement {
                    Disagreement::TwoGroups => format!("partition '{partition}' is in two groups"),
                    Disagreement::NoGroup => format!("partition '{partition}' is in no group"),
                });
                continue;
            };
            for (epoch, change) in changes {
                let run = RUN.of(Arc::new(Command::Change(partition.clone(), epoch, change)));
                self.cluster.ask_at(group, groups, &run, deadline).await?;
            }
            warn!(%partition, %group, "gave up a lost or outdated copy of a partition");
        }
        let problems = problems.join(", and ");
        match (problems.is_empty(), behind.is_empty(), loss) {
            (true, ..) => Ok(()),
            (_, true, _) => Err(conflict(format!(
                "{problems:.1000}, because it moved between the points that the groups were \
                 restored to; restore all groups to the same time"
            ))),
            (_, _, Loss::Refused) => Err(conflict(format!(
                "{problems:.1000}, because it moved after the point that the lost group was \
                 restored to. {ACCEPT_LOSS_HINT}"
            ))),
            (_, _, Loss::Accepted) => Err(conflict(format!(
                "{problems:.1000}, because it was moving at the point that the lost group was \
                 restored to; restore that group to another time, or all groups as a new cluster"
            ))),
        }
    }

    async fn survey_all(
        &self,
        groups: &[GroupAddresses],
        deadline: Mono,
    ) -> Result<BTreeMap<Partition, Survey>> {
        let mut surveys = BTreeMap::<Partition, Survey>::new();
        for GroupAddresses { group, .. } in groups {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = self
                    .cluster
                    .ask_at(*group, groups, &TENANCIES.of(after), deadline)
                    .await?;
                next = page.last().map(|(partition, _)| partition.to_string());
                for (partition, tenancy) in page {
                    let found = Inspection {
                        tenancy: Some(tenancy),
                        reservation: None,
                        partitions: 0,
                        quota: Default::default(),
                        closed: false,
                        retired: Vec::new(),
                        restores: Default::default(),
                        name: None,
                    };
                    let survey = surveys.entry(partition).or_default();
                    survey.responses.push((*group, found));
                }
            }
        }
        Ok(surveys)
    }
}

/// The changes to a group that is behind which delete its outdated copy of a partition, or record
/// that a partition without any copy is deleted.
fn repair(
    survey: &Survey,
    disagreement: Disagreement,
    behind: &[GroupId],
) -> Option<(GroupId, Vec<(u64, Change)>)> {
    let newest = survey.newest()?.1;
    if disagreement == Disagreement::TwoGroups {
        let (group, outdated) = survey.copies().find(|(group, tenancy)| {
            behind.contains(group)
                && tenancy.epoch < newest.epoch
                && matches!(tenancy.state, State::Active(_))
        })?;
        return Some((group, vec![(outdated.epoch, Change::Delete)]));
    }
    let create = Change::Create {
        above: newest.revision,
        deploy: false,
    };
    let changes = vec![
        (newest.epoch, Change::Discard),
        (newest.epoch + 1, create),
        (newest.epoch + 1, Change::Delete),
    ];
    let group = behind.first().filter(|_| survey.copies().count() == 0)?;
    Some((*group, changes))
}
