//! Deletes partitions, for an administrator or for the application.

use std::collections::BTreeSet;

use flower_api::{
    GroupId,
    access::forbidden,
    partitions::{Delete, Placement},
};
use flower_engine::partition::{Change, Command, Partition};
use flower_runtime::{env::Mono, net::problem::malformed};

use super::{Placements, named, placement};
use crate::protocol::{Result, conflict, requests::INSPECT};

/// A partition that is about to be deleted.
pub struct Target {
    partition: Partition,
    group: GroupId,
    epoch: u64,
    /// Tells it from other partitions of its name, also across moves.
    pub generation: u64,
}

impl Placements<'_> {
    pub async fn delete(&self, call: Delete, deadline: Mono) -> Result<Placement> {
        let partition = named(&call.name)?;
        if call.confirm != call.name {
            return Err(malformed(format!(
                "deleting partition '{partition}' destroys its data; repeat its name in 'confirm'"
            )));
        }
        let (group, epoch) = self.find(&partition, deadline).await?;
        self.delete_at(&partition, group, epoch, deadline).await?;
        Ok(placement(partition, group, true))
    }

    /// Finds a partition, and fails unless the application may delete it.
    pub async fn target(&self, name: &str, deadline: Mono) -> Result<Target> {
        let partition = named(name)?;
        let (group, epoch) = self.find(&partition, deadline).await?;
        let inspect = INSPECT.of(partition.clone());
        let root = self.cluster.root_group()?;
        let found = self.cluster.ask(root, &inspect, deadline).await?;
        let records = found.name.ok_or_else(|| {
            conflict(format!(
                "group {root} runs a version in which applications cannot delete partitions; upgrade it"
            ))
        })?;
        if records.is_declared {
            return Err(Box::new(forbidden(format!(
                "a FlowerPartition declares partition '{partition}'; delete that object first"
            ))));
        }
        let generation = found.reservation.map_or(0, |reservation| reservation.epoch);
        if generation > epoch {
            // It has just been replaced.
            return Err(partition.unknown());
        }
        Ok(Target {
            partition,
            group,
            epoch,
            generation,
        })
    }

    /// Fails if the partition has been moved or replaced since it was found.
    pub async fn delete_target(&self, target: &Target, deadline: Mono) -> Result<()> {
        self.delete_at(&target.partition, target.group, target.epoch, deadline)
            .await
    }

    /// Replaces the names that the application cannot delete.
    pub async fn set_declared(&self, mut names: BTreeSet<Partition>, deadline: Mono) -> Result<()> {
        names.remove(&Partition::ROOT);
        let root = self.cluster.root_group()?;
        self.cluster
            .run_in(root, Command::SetDeclared(names), deadline)
            .await
    }

    async fn find(&self, partition: &Partition, deadline: Mono) -> Result<(GroupId, u64)> {
        let inspect = INSPECT.of(partition.clone());
        let survey = self.cluster.survey(&inspect, deadline).await?;
        let (group, tenancy) = survey.holder(partition)?;
        Ok((group, tenancy.epoch))
    }

    async fn delete_at(
        &self,
        partition: &Partition,
        group: GroupId,
        epoch: u64,
        deadline: Mono,
    ) -> Result<()> {
        let command = Command::Change(partition.clone(), epoch, Change::Delete);
        self.cluster.run_in(group, command, deadline).await?;
        info!(%partition, %group, "partition deleted");
        Ok(())
    }
}
