//! The plan of a restore into a new cluster, which its source may have outlived.

use anyhow::{Result, bail};
use flower_api::{
    ClusterId, GroupId,
    backup::{Archive, Target, hold::JobHold},
};
use flower_runtime::env::Clock;

use crate::{
    archive::{catalog::format_time, lineage, store::Folder},
    restore::plan::Plan,
};

impl Plan {
    /// Like [`Plan::new`], with the hold that the restored group needs. The latest state is refused if
    /// the source is known to have later writes. `new` is the cluster that is being restored.
    pub async fn for_copy(
        root: &Folder,
        (source, new): (&ClusterId, Option<&ClusterId>),
        group: GroupId,
        target: Target,
        clock: &dyn Clock,
    ) -> Result<(Self, Option<JobHold>)> {
        let plan = Self::new(root, source.clone(), group, target, clock);
        if target != Target::Latest {
            return Ok((plan.await?, Some(JobHold::EarlierState)));
        }
        // First, so that a write that the plan misses counts as a sign of life.
        let archive = lineage::describe(root, source.clone(), clock.wall_ms()).await?;
        let plan = plan.await?;
        let why = match plan.is_cut_short {
            true => plan
                .warnings
                .iter()
                .rfind(|why| why.starts_with("writes after"))
                .cloned(),
            false => continuation(root, &archive, new, clock).await,
        };
        let Some(why) = why else {
            return Ok((plan, JobHold::of_restore(&archive)));
        };
        let mut end_ms = plan.end.time_ms();
        for other in (0..archive.groups).map(GroupId).filter(|one| *one != group) {
            let plan = Self::in_window(root, source.clone(), other, target, clock).await;
            end_ms = plan.map_or(end_ms, |plan| end_ms.min(plan.end.time_ms()));
        }
        let time = format_time(end_ms);
        bail!(
            "the archive lacks the latest state: {why}. To give up the later writes, restore with \
             --time {time} (spec.restore.time)"
        )
    }
}

/// Where the data of an archive has gone on without it.
async fn continuation(
    root: &Folder,
    archive: &Archive,
    new: Option<&ClusterId>,
    clock: &dyn Clock,
) -> Option<String> {
    let source = &archive.cluster;
    if let Some(standby) = &archive.superseded_by {
        return Some(format!(
            "the standby cluster {standby} was promoted in place of {source}; restore from its archive"
        ));
    }
    if let Some(moved) = &archive.moved {
        return Some(format!(
            "cluster {source} {moved}; restore from its last store"
        ));
    }
    // Other clusters' archives may be unreadable, which must not prevent the restore.
    let mut all = lineage::read(root, clock.wall_ms()).await.ok()?;
    all.archives.retain(|one| Some(&one.cluster) != new);
    let successor = &all.successor(source)?.cluster;
    Some(format!(
        "cluster {successor} was restored from {source} and has gone on; name it with --source \
         (spec.restore.clusterId)"
    ))
}
