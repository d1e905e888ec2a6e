//! Finds the group that holds a partition, by asking all groups.

use std::time::Duration;

use flower_api::{
    GroupId,
    wire::{Problem, ReadClass},
};
use flower_engine::{
    View, deploy,
    partition::{
        Deletion, Partition,
        catalog::{self, List, Reservation, State, Tenancy},
        is_declared, quota, removal,
        restore::History,
    },
};
use flower_runtime::env::Mono;
use futures::{StreamExt, stream::FuturesUnordered};

use crate::{
    coordinator::Coordinator,
    groups::unavailable,
    protocol::{
        Message, Result,
        messages::{Inspection, NameRecords},
        requests::{INSPECT, LOCATE},
    },
};

/// How long to wait for one group when asking all of them. An election fits.
pub(crate) const SURVEY: Duration = Duration::from_secs(4);

/// The responses of all groups.
#[derive(Default)]
pub(crate) struct Survey {
    pub responses: Vec<(GroupId, Inspection)>,
    /// The error of a group that did not respond.
    failure: Option<Box<Problem>>,
}

impl Survey {
    /// The most recent record. Within an epoch, the destination's supersedes the source's.
    pub fn newest(&self) -> Option<(GroupId, &Tenancy)> {
        let records = self
            .responses
            .iter()
            .filter_map(|(group, found)| Some((*group, found.tenancy.as_ref()?)));
        records.max_by_key(|(_, Tenancy { epoch, state, .. })| {
            (
                *epoch,
                *state == State::Deleted,
                state.serves(),
                state.destination().is_some(),
            )
        })
    }

    pub fn reservation(&self) -> Option<Reservation> {
        self.responses
            .iter()
            .find_map(|(_, found)| found.reservation)
    }

    /// When the most recent partition with this name was deleted, if that was recorded.
    pub fn deleted_ms(&self) -> Option<u64> {
        let (_, tombstone) = self.newest()?;
        let responses = self.responses.iter();
        let mut deletions = responses.filter_map(|(_, found)| found.name?.deletion);
        let last = deletions.find(|deletion| deletion.epoch == tombstone.epoch)?;
        Some(last.at_ms)
    }

    /// The restores of the deleted partitions with this name, in all groups.
    pub fn restores(&self) -> History {
        let mut found = Vec::from_iter(self.responses.iter().map(|(_, found)| found));
        found.sort_by_key(|found| found.tenancy.as_ref().map(|tenancy| tenancy.epoch));
        let mut history = History::default();
        for found in found {
            history.extend(&found.restores);
        }
        history
    }

    /// The group that serves the partition or is moving it away.
    pub fn holder(&self, partition: &Partition) -> Result<(GroupId, &Tenancy)> {
        let deleted = match self.newest() {
            None => 0,
            Some((_, tenancy)) if tenancy.state == State::Deleted => tenancy.epoch,
            Some((
                _,
                Tenancy {
                    state: State::Elsewhere | State::Incoming(_),
                    ..
                },
            )) => {
                return Err(self.failure.clone().unwrap_or_else(|| partition.moving()));
            }
            Some(holder) => return Ok(holder),
        };
        let unreserved = self.responses.iter().any(|(group, _)| group.0 == 0)
            && self
                .reservation()
                .is_none_or(|reserved| reserved.epoch <= deleted);
        Err(self
            .failure
            .clone()
            .filter(|_| !unreserved)
            .unwrap_or_else(|| partition.unknown()))
    }
}

impl Coordinator {
    /// The group that holds `_`: group 0, unless this one runs on its own.
    pub(crate) fn root_group(&self) -> Result<GroupId> {
        let alone = self.group.id().0 != 0
            && !self.group.settings.join_cluster
            && !self.groups.is_stranded()
            && self.groups.addresses()?.is_empty();
        Ok(if alone { self.group.id() } else { GroupId(0) })
    }

    /// Whether this node cannot route yet.
    pub fn awaits_addresses(&self) -> bool {
        self.root_group() != Ok(self.group.id())
            && self.groups.addresses().is_ok_and(|all| all.is_empty())
    }

    pub(crate) fn all_groups(&self) -> Result<Vec<GroupId>> {
        self.group.takes_part()?;
        if self.awaits_addresses() || self.groups.is_stranded() {
            return Err(unavailable(
                self.group.id(),
                "the cluster's groups have not been registered yet",
            ));
        }
        Ok(match &*self.groups.addresses()? {
            [] => vec![self.group.id()],
            all => all.iter().map(|addresses| addresses.group).collect(),
        })
    }

    /// Whether this group serves the partition, as far as this node has applied the log.
    pub fn serves(&self, partition: &Partition) -> Result<bool> {
        if partition.is_root() {
            return Ok(self.root_group()? == self.group.id());
        }
        let tenancy = self
            .group
            .stored(partition.tenancy(&*self.group.consensus.view()))?;
        Ok(tenancy.is_some_and(|tenancy| tenancy.state.serves()) && !self.groups.is_rejoining())
    }

    pub(super) fn inspect(&self, view: &dyn View, partition: &Partition) -> Result<Inspection> {
        Ok(Inspection {
            tenancy: self.group.stored(partition.tenancy(view))?,
            reservation: self.group.stored(List::Reservations.get(view, partition))?,
            partitions: self.group.stored(catalog::count(view))?,
            quota: self.group.stored(quota::of(view, partition.name()))?,
            closed: self.group.stored(removal::is_closed(view))?,
            retired: Vec::new(),
            restores: History::default(),
            name: None,
        })
    }

    pub(crate) async fn inspect_quickly(
        &self,
        partition: &Partition,
        deadline: Mono,
    ) -> Result<Inspection> {
        let view = match self.serves(partition)? {
            true => self.group.consensus.view(),
            false => self.group.reader.view(ReadClass::Fresh, deadline).await?,
        };
        self.inspect(&*view, partition)
    }

    /// Adds what the creation or deletion of a partition with this name needs.
    pub(crate) fn inspect_fully(
        &self,
        view: &dyn View,
        partition: &Partition,
    ) -> Result<Inspection> {
        Ok(Inspection {
            retired: self.group.stored(deploy::retired_migrations(view))?,
            restores: self.group.stored(History::of(view, partition))?,
            name: Some(NameRecords {
                deletion: self.group.stored(Deletion::of(view, partition))?,
                is_declared: self.group.stored(is_declared(view, partition))?,
            }),
            ..self.inspect(view, partition)?
        })
    }

    /// Asks all groups, but stops at the first that serves the partition.
    pub(crate) async fn survey(
        &self,
        request: &Message<Inspection>,
        deadline: Mono,
    ) -> Result<Survey> {
        let deadline = deadline.min(self.group.now() + SURVEY);
        let ask = |group| async move { (group, self.ask(group, request, deadline).await) };
        let mut responses: FuturesUnordered<_> = self.all_groups()?.into_iter().map(ask).collect();
        let mut survey = Survey::default();
        while !survey
            .newest()
            .is_some_and(|(_, tenancy)| tenancy.state.serves())
            && let Some((group, response)) = responses.next().await
        {
            match response {
                Ok(found) => survey.responses.push((group, found)),
                Err(problem) => survey.failure = Some(problem),
            }
        }
        Ok(survey)
    }

    /// The group that holds a named partition now.
    pub(crate) async fn holder(&self, partition: &Partition, deadline: Mono) -> Result<GroupId> {
        let survey = self
            .survey(&INSPECT.of(partition.clone()), deadline)
            .await?;
        Ok(survey.holder(partition)?.0)
    }

    /// The group to send a request to. This is only a hint: that group checks its own records.
    pub async fn locate(&self, partition: &Partition, deadline: Mono) -> Result<GroupId> {
        if partition.is_root() {
            return self.root_group();
        }
        if let Some(group) = self.groups.route(partition) {
            return Ok(group);
        }
        let survey = Box::pin(self.survey(&LOCATE.of(partition.clone()), deadline)).await?;
        let (group, _) = survey.holder(partition)?;
        self.groups.set_route(
            partition,
            Some(group).filter(|group| *group != self.group.id()),
        );
        Ok(group)
    }
}
