//! Asks the groups about the files of their partitions. Every answer comes from a fresh read.

use std::{collections::BTreeMap, time::Duration};

use flower_api::{GroupId, wire::code};
use flower_engine::{
    Space, View, ViewError,
    admin::files::{self, Page, Unused},
    internal::{FileInventory, FilePosition},
    key::meta,
    partition::{
        Command, Partition,
        catalog::{State, Tenancy},
    },
};
use serde_json::{Value, json};

use super::{
    Coordinator, Result,
    rpc::{GroupRequest, conflict},
};
use crate::{env::Mono, net::problem::malformed};

/// The time limit of one request.
const LIMIT: Duration = Duration::from_secs(30);
/// The same for one that an upload may wait for.
const OWNER_LIMIT: Duration = Duration::from_secs(10);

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

    /// A page of a partition's files, and whether it is whole. Release 0.3.0 lists only the live rows,
    /// without their hashes.
    pub(crate) async fn file_inventory(
        &self,
        group: GroupId,
        partition: &Partition,
        position: FilePosition,
    ) -> Result<(FileInventory, bool)> {
        let deadline = self.file_deadline();
        let request = GroupRequest::FileInventory(partition.clone(), position.clone());
        match (self.ask(group, &request, deadline).await, position) {
            (Err(problem), FilePosition::Live(after)) if problem.code == code::MALFORMED => {
                let request = GroupRequest::Files(partition.clone(), after);
                let page: Page = self.ask(group, &request, deadline).await?;
                Ok((page.into(), false))
            }
            (inventory, _) => Ok((inventory?, true)),
        }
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

    /// What tells this cluster from others with the same id, which people choose and reuse. `None`
    /// while the group of `_` runs a release that does not say.
    pub(crate) async fn folder_owner(&self) -> Result<Option<String>> {
        let root = self.root_group()?;
        let deadline = self.group.now() + OWNER_LIMIT;
        loop {
            match self.ask(root, &GroupRequest::FolderOwner, deadline).await {
                Ok(None) => self.run_in(root, Command::Identify, deadline).await?,
                Err(problem) if problem.code == code::MALFORMED => return Ok(None),
                result => return result,
            }
        }
    }

    /// Serves a request about files from a fresh view of this node's group.
    pub(super) fn respond_on_files(
        &self,
        view: &dyn View,
        request: &GroupRequest,
    ) -> Result<Value> {
        let group = &self.group;
        if let GroupRequest::Files(partition, _) | GroupRequest::FileInventory(partition, _) =
            request
            && let Some(problem) = group.stored(partition.refusal(view))?
        {
            return Err(problem);
        }
        Ok(match request {
            GroupRequest::Files(partition, after) => {
                json!(group.stored(files::page(&partition.within(view), after))?)
            }
            GroupRequest::FileInventory(partition, position) => {
                json!(group.stored(FileInventory::read(view, partition, position))?)
            }
            GroupRequest::UnusedFiles(partition, objects) => {
                json!(self.own_unused_files(view, partition, objects)?)
            }
            GroupRequest::FolderOwner => json!(group.stored(owner_of(view))?),
            _ => return Err(malformed("the request is not about files")),
        })
    }

    fn own_unused_files(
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

/// The random id of the group's history, and the restore that has continued it.
fn owner_of(group: &dyn View) -> std::result::Result<Option<String>, ViewError> {
    let source = group
        .get(Space::Meta, meta::RESTORED_FROM)?
        .unwrap_or_default();
    let source = String::from_utf8_lossy(&source);
    let history = group.get(Space::Meta, meta::HISTORY)?;
    Ok(history.map(|history| format!("{} {source}", hex::encode(history))))
}
