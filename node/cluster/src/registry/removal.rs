//! Removes the highest groups from the cluster once they are empty. Leader of group 0 only.

use std::sync::Arc;

use flower_api::{
    GroupId,
    partitions::{MAX_GROUPS, Shrink, Shrunk},
};
use flower_engine::partition::Command;
use flower_runtime::{env::Mono, net::problem::malformed};
use futures::future::join_all;

use crate::{
    coordinator::locate::SURVEY,
    protocol::{
        Result, conflict,
        messages::RemovalState,
        requests::{HISTORIES, TENANCIES, TIES},
    },
    registry::Registrar,
};

/// Why the last of these groups cannot be unregistered yet.
fn obstacle(all: &[RemovalState]) -> Option<String> {
    let (last, others) = all.split_last()?;
    let group = GroupId(others.len() as u32);
    let is_target = others
        .iter()
        .any(|other| other.destinations.contains(&group));
    let why = match last.partitions {
        1 => "still holds 1 partition".to_owned(),
        count @ 2.. => format!("still holds {count} partitions"),
        _ if is_target || !last.destinations.is_empty() => "is finishing a move".to_owned(),
        _ if last.purging => "is deleting the data that has left it".to_owned(),
        _ if !last.closed => "is not closed yet".to_owned(),
        _ => return None,
    };
    Some(format!("group {group} {why}"))
}

impl Registrar<'_> {
    pub async fn shrink(&self, call: Shrink, deadline: Mono) -> Result<Shrunk> {
        if !(1..=MAX_GROUPS).contains(&call.groups) {
            return Err(malformed(format!("keep 1 to {MAX_GROUPS} groups")));
        }
        if self.group.id().0 != 0 {
            return Err(conflict("remove groups through a node of group 0".into()));
        }
        let _alone = self.cluster.registering.lock().await;
        self.group.act_for(&call.fence, deadline).await?;
        self.set_closed(call.groups, deadline).await?;
        // Read again: only a closed group is certain to stay empty.
        let mut ties = self.ties().await?.into_iter().collect::<Result<Vec<_>>>()?;
        let mut waiting = None;
        while ties.len() > call.groups as usize {
            waiting = obstacle(&ties);
            if waiting.is_some() {
                break;
            }
            ties.pop();
            self.unregister(GroupId(ties.len() as u32), deadline)
                .await?;
        }
        let groups = ties.len() as u32;
        // A group that was never registered may have left an archive too.
        self.cluster
            .run_here(Arc::new(Command::Shrink(groups)), deadline)
            .await?;
        for group in (1..groups).map(GroupId) {
            self.configure(group, deadline).await?;
        }
        Ok(Shrunk { groups, waiting })
    }

    /// Closes the groups from `first` on, and opens the others, as far as they respond.
    async fn set_closed(&self, first: u32, deadline: Mono) -> Result<()> {
        let mut result = Ok(());
        for (group, ties) in (0..).zip(self.ties().await?) {
            let closed = group >= first;
            match ties {
                Ok(ties) if ties.closed == closed => {}
                Ok(_) => {
                    let set = Command::SetClosed(closed);
                    self.cluster.run_in(GroupId(group), set, deadline).await?;
                }
                Err(problem) => result = Err(problem),
            }
        }
        result
    }

    async fn ties(&self) -> Result<Vec<Result<RemovalState>>> {
        let request = TIES.of(());
        let (mut requests, deadline) = (Vec::new(), self.group.now() + SURVEY);
        for group in self.cluster.all_groups()? {
            requests.push(self.cluster.ask(group, &request, deadline));
        }
        Ok(join_all(requests).await)
    }

    async fn unregister(&self, group: GroupId, deadline: Mono) -> Result<()> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = self
                .cluster
                .ask(group, &TENANCIES.of(after), deadline)
                .await?;
            next = page.last().map(|(partition, _)| partition.to_string());
            self.cluster
                .run_here(Arc::new(Command::Inherit(page)), deadline)
                .await?;
        }
        self.inherit_histories(group, deadline).await?;
        self.cluster
            .run_here(Arc::new(Command::Shrink(group.0)), deadline)
            .await?;
        info!(%group, "group unregistered");
        Ok(())
    }

    /// Takes over the restores of the partitions that were deleted in a group.
    async fn inherit_histories(&self, group: GroupId, deadline: Mono) -> Result<()> {
        let mut after = String::new();
        loop {
            let request = HISTORIES.of(after);
            let page = self.cluster.ask(group, &request, deadline).await?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            after = last.to_string();
            self.cluster
                .run_here(Arc::new(Command::InheritHistories(page)), deadline)
                .await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_a_closed_group_that_nothing_refers_to_can_go() {
        type Change = fn(&mut [RemovalState; 2]);
        let cases: [(Change, Option<&str>); 6] = [
            (|_| {}, None),
            (
                |all| all[1].partitions = 2,
                Some("still holds 2 partitions"),
            ),
            (
                |all| all[0].destinations = [GroupId(1)].into(),
                Some("is finishing a move"),
            ),
            (
                |all| all[1].destinations = [GroupId(0)].into(),
                Some("is finishing a move"),
            ),
            (
                |all| all[1].purging = true,
                Some("is deleting the data that has left it"),
            ),
            (|all| all[1].closed = false, Some("is not closed yet")),
        ];
        for (change, why) in cases {
            let mut all = [false, true].map(|closed| RemovalState {
                closed,
                partitions: u64::from(!closed),
                purging: !closed,
                destinations: BTreeSet::new(),
            });
            change(&mut all);
            assert_eq!(obstacle(&all), why.map(|why| format!("group 1 {why}")));
        }
    }
}
