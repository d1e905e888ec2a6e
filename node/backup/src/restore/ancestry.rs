//! The clusters that this one descends from, and how far their histories are also its own.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use flower_api::{
    ClusterId, GroupId, Revision,
    backup::{Source, Target},
};
use flower_runtime::env::Clock;

use crate::{
    archive::{catalog::format_time, store::Folder},
    restore::plan::Plan,
};

/// A request for a state that the cluster's own history does not have.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct OtherHistory(String);

/// This cluster, or one that it descends from.
pub(crate) struct Generation {
    pub cluster: ClusterId,
    /// The state of each group that the next generation was restored from; empty for this cluster.
    forks: BTreeMap<GroupId, Source>,
    /// Whether the user has asked for this cluster's history, including what follows the forks.
    pub is_named: bool,
}

impl Generation {
    pub fn own(cluster: ClusterId) -> Self {
        Self {
            cluster,
            forks: BTreeMap::new(),
            is_named: false,
        }
    }

    /// The source of a cluster whose groups have recorded these origins, if it has one.
    pub fn source(mut forks: BTreeMap<GroupId, Source>) -> Option<Self> {
        let cluster = forks.values().next()?.cluster.clone();
        forks.retain(|_, fork| fork.cluster == cluster);
        Some(Self {
            cluster,
            forks,
            is_named: false,
        })
    }

    /// When the next generation began; `None` for this cluster.
    pub fn restored_at_ms(&self) -> Option<u64> {
        self.forks.values().map(|fork| fork.restored_at_ms).min()
    }

    fn is_limited(&self) -> bool {
        !self.is_named && !self.forks.is_empty()
    }

    /// Finds a group's state at a time. [`Self::check`] must accept the result.
    pub async fn plan(
        &self,
        root: &Folder,
        group: GroupId,
        at_ms: u64,
        clock: &dyn Clock,
    ) -> Result<Plan> {
        let plan = |target| Plan::new(root, self.cluster.clone(), group, target, clock);
        let Some(fork) = self.forks.get(&group).filter(|_| self.is_limited()) else {
            // Such a group was removed before the restore, or added after the restored point.
            let last_ms = self.forks.values().map(|fork| fork.time_ms).max();
            ensure!(
                !self.is_limited() || Some(at_ms) <= last_ms,
                "no restore of that group of cluster {} is recorded",
                self.cluster
            );
            return plan(Target::TimeMs(at_ms)).await;
        };
        // Writes that were not restored can have the same timestamp.
        if at_ms == fork.time_ms {
            return plan(Target::Revision(fork.revision)).await;
        }
        let error = match plan(Target::TimeMs(at_ms)).await {
            Err(error) if at_ms > fork.time_ms => error,
            other => return other,
        };
        // The time may lie between the end of the source and the restore.
        match plan(Target::Latest).await {
            Ok(mut last) if last.end.time_ms() < at_ms && last.end.revision >= fork.revision => {
                self.check(group, at_ms, last.end.revision)?;
                last.warnings.push(format!(
                    "the archive of cluster {} ends at {}, so the data is that of this earlier time",
                    self.cluster,
                    format_time(last.end.time_ms())
                ));
                Ok(last)
            }
            _ => Err(error),
        }
    }

    /// Fails unless a group's state at this revision may replace data of this cluster.
    pub fn check(&self, group: GroupId, at_ms: u64, revision: Revision) -> Result<()> {
        let (cluster, time) = (&self.cluster, format_time(at_ms));
        if let Some(fork) = self.forks.get(&group)
            && self.is_limited()
            && revision > fork.revision
        {
            let fork_time = format_time(fork.time_ms);
            bail!(OtherHistory(format!(
                "cluster {cluster} was restored to its state of {fork_time}, and this cluster \
                 lacks the writes that followed there until {time}. Choose {fork_time} or an \
                 earlier time; to get those writes, name {cluster} with --source \
                 (spec.sourceClusterId)"
            )));
        }
        // A restored cluster starts at the time in microseconds. Receipts and jobs tell rolled-back
        // writes by revision, so the restored data must precede all of this cluster's writes.
        let first = self.restored_at_ms().map(|ms| ms.saturating_mul(1_000));
        ensure!(
            !self.is_named || first.is_none_or(|first| revision.0 < first),
            OtherHistory(format!(
                "by {time}, the revisions of cluster {cluster} had overtaken those of this \
                 cluster; copy the partition with `flower restore --export` and `flower import`"
            ))
        );
        Ok(())
    }
}
