//! Asks the groups about the files of their partitions. Every answer comes from a fresh read.

use std::{collections::BTreeMap, time::Duration};

use flower_api::GroupId;
use flower_engine::{
    View,
    admin::files::{self, Page, Unused},
    partition::{
        Partition,
        catalog::{State, Tenancy},
    },
};

use super::{
    Coordinator, Result,
    rpc::{GroupRequest, conflict},
};
use crate::env::Mono;

/// The time limit of one request.
const LIMIT: Duration = Duration::from_secs(30);

/// Where the rows of a partition are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowLocation {
    Group(GroupId),
    /// No group lists it, so it may have been deleted.
    Unlisted,
}

impl Coordinator {
    fn file_deadline(&self) -> Mono {
        self.group.now() + LIMIT
    }

    pub(crate) fn live_groups(&self) -> Result<Vec<GroupId>> {
        self.all_groups()
    }

    /// Adds the partitions that a group holds.
    pub(crate) async fn list_places(
        &self,
        group: GroupId,
        places: &mut BTreeMap<Partition, RowLocation>,
    ) -> Result<()> {
        if group == self.root_group()? {
            places.insert(Partition::ROOT, RowLocation::Group(group));
        }
        let mut next = Some(String::new());
        while let Some(after) = next {
            let request = GroupRequest::Tenancies(after);
            let page: Vec<(Partition, Tenancy)> =
                self.ask(group, &request, self.file_deadline()).await?;
            next = page.last().map(|(partition, _)| partition.to_string());
            for (partition, Tenancy { state, .. }) in page {
                if !state.is_tombstone() && !matches!(state, State::Incoming(_)) {
                    places.insert(partition, RowLocation::Group(group));
                }
            }
        }
        Ok(())
    }

    /// The place of a partition that exists.
    pub(crate) async fn place_of(&self, partition: &Partition) -> Result<RowLocation> {
        Ok(RowLocation::Group(match partition.is_root() {
            true => self.root_group()?,
            false => self.holder(partition, self.file_deadline()).await?,
        }))
    }

    pub(crate) async fn file_page(
        &self,
        group: GroupId,
        partition: &Partition,
        after: Vec<u8>,
    ) -> Result<Page> {
        let request = GroupRequest::Files(partition.clone(), after);
        self.ask(group, &request, self.file_deadline()).await
    }

    /// Those of `objects` that no row refers to. Fails with `conflict` if that cannot be told now.
    pub(crate) async fn unused_files(
        &self,
        place: RowLocation,
        partition: &Partition,
        objects: Vec<String>,
    ) -> Result<Unused> {
        let deadline = self.file_deadline();
        if let RowLocation::Group(group) = place {
            let request = GroupRequest::UnusedFiles(partition.clone(), objects);
            return self.ask(group, &request, deadline).await;
        }
        // Only a tombstone proves a deletion. A partition is also unlisted if its group was lost.
        let request = GroupRequest::Inspect(partition.clone());
        let survey = self.survey(&request, deadline).await?;
        let is_gone = survey.holder(partition).err() == Some(partition.unknown());
        match survey.newest() {
            Some((_, tenancy)) if is_gone && tenancy.state == State::Deleted => Ok(Unused {
                generation: format!("deleted-{}", tenancy.epoch),
                objects,
            }),
            _ => Err(conflict(
                "no group lists it, and none has deleted it".to_owned(),
            )),
        }
    }

    pub(super) fn own_file_page(
        &self,
        group: &dyn View,
        partition: &Partition,
        after: &[u8],
    ) -> Result<Page> {
        if let Some(problem) = self.group.stored(partition.refusal(group))? {
            return Err(problem);
        }
        let page = files::page(&partition.within(group), after);
        self.group.stored(page)
    }

    pub(super) fn own_unused_files(
        &self,
        group: &dyn View,
        partition: &Partition,
        objects: &[String],
    ) -> Result<Unused> {
        if !self.serves(partition)? {
            return Err(partition.moving());
        }
        let found = self
            .group
            .stored(files::unused(group, partition, objects))?;
        let mut unused = found.map_err(|why| conflict(why.to_owned()))?;
        // A recovery can lose the deletion of a row.
        let recovery = self.group.consensus.me().recovery();
        unused.generation += &format!("-{}", recovery.map_or(0, |last| last.number));
        Ok(unused)
    }
}
