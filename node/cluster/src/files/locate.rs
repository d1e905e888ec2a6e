//! Asks the groups about the files of their partitions. Every answer comes from a fresh read.

use std::{collections::BTreeMap, time::Duration};

use flower_api::GroupId;
use flower_engine::{
    Space, View, ViewError,
    admin::files::{
        self, Unused,
        inventory::{FileInventory, FilePosition},
    },
    data::key::meta,
    partition::{
        Command, Partition,
        catalog::{State, Tenancy},
    },
};
use flower_runtime::env::Mono;

use crate::{
    coordinator::Coordinator,
    protocol::{
        Result, conflict,
        requests::{FILE_INVENTORY, FOLDER_OWNER, INSPECT, TENANCIES, UNUSED_FILES},
    },
};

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

fn file_deadline(cluster: &Coordinator) -> Mono {
    cluster.group.now() + LIMIT
}

/// Adds the partitions that a group holds.
pub(crate) async fn list_places(
    cluster: &Coordinator,
    group: GroupId,
    places: &mut BTreeMap<Partition, RowLocation>,
) -> Result<()> {
    if group == cluster.root_group()? {
        places.insert(Partition::ROOT, RowLocation::Group(group));
    }
    let mut next = Some(String::new());
    while let Some(after) = next {
        let request = TENANCIES.of(after);
        let page = cluster.ask(group, &request, file_deadline(cluster)).await?;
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
pub(crate) async fn place_of(cluster: &Coordinator, partition: &Partition) -> Result<RowLocation> {
    Ok(RowLocation::Group(match partition.is_root() {
        true => cluster.root_group()?,
        false => cluster.holder(partition, file_deadline(cluster)).await?,
    }))
}

/// A page of a partition's files.
pub(crate) async fn file_inventory(
    cluster: &Coordinator,
    group: GroupId,
    partition: &Partition,
    position: FilePosition,
) -> Result<FileInventory> {
    let request = FILE_INVENTORY.of((partition.clone(), position));
    cluster.ask(group, &request, file_deadline(cluster)).await
}

/// Those of `objects` that no row refers to. Fails with `conflict` if that cannot be told now.
pub(crate) async fn unused_files(
    cluster: &Coordinator,
    place: RowLocation,
    partition: &Partition,
    objects: Vec<String>,
) -> Result<Unused> {
    let deadline = file_deadline(cluster);
    if let RowLocation::Group(group) = place {
        let request = UNUSED_FILES.of((partition.clone(), objects));
        return cluster.ask(group, &request, deadline).await;
    }
    // Only a tombstone proves a deletion. A partition is also unlisted if its group was lost.
    let request = INSPECT.of(partition.clone());
    let survey = cluster.survey(&request, deadline).await?;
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

/// What tells this cluster from others with the same id, which people choose and reuse.
pub(crate) async fn folder_owner(cluster: &Coordinator) -> Result<String> {
    let root = cluster.root_group()?;
    let deadline = cluster.group.now() + OWNER_LIMIT;
    loop {
        match cluster.ask(root, &FOLDER_OWNER.of(()), deadline).await? {
            None => cluster.run_in(root, Command::Identify, deadline).await?,
            Some(identity) => return Ok(identity),
        }
    }
}

pub(crate) fn check_served(
    cluster: &Coordinator,
    view: &dyn View,
    partition: &Partition,
) -> Result<()> {
    let refusal = cluster.group.stored(partition.refusal(view))?;
    refusal.map_or(Ok(()), Err)
}

pub(crate) fn own_unused_files(
    cluster: &Coordinator,
    group: &dyn View,
    partition: &Partition,
    objects: &[String],
) -> Result<Unused> {
    if !cluster.serves(partition)? {
        return Err(partition.moving());
    }
    let found = cluster
        .group
        .stored(files::unused(group, partition, objects))?;
    let mut unused = found.map_err(|why| conflict(why.to_owned()))?;
    // A recovery can lose the deletion of a row.
    let recovery = cluster.group.consensus.me().recovery();
    unused.generation += &format!("-{}", recovery.map_or(0, |last| last.number));
    Ok(unused)
}

/// The random id of the group's history, and the restore that has continued it.
pub(crate) fn owner_of(group: &dyn View) -> std::result::Result<Option<String>, ViewError> {
    let source = group
        .get(Space::Meta, meta::RESTORED_FROM)?
        .unwrap_or_default();
    let source = String::from_utf8_lossy(&source);
    let history = group.get(Space::Meta, meta::HISTORY)?;
    Ok(history.map(|history| format!("{} {source}", hex::encode(history))))
}
