//! `restart`: asks the operator for a rolling restart.

use anyhow::{Result, ensure};

use crate::{
    cluster::{Cluster, Pod},
    wait::Wait,
};

/// Marks the pod templates as changed, and waits until every pod is new and ready.
pub async fn run(cluster: &Cluster, group: Option<u32>, wait: Wait) -> Result<String> {
    cluster.ensure_not(&["hibernated", "paused"])?;
    let pods: Vec<_> = cluster
        .pods
        .iter()
        .filter(|pod| group.is_none_or(|group| group == pod.group))
        .collect();
    ensure!(
        !pods.is_empty(),
        "no pods match; `kubectl flower status {}` lists the groups",
        cluster.name
    );
    cluster
        .kubectl
        .run(&[
            "rollout",
            "restart",
            "statefulset",
            &cluster.selector(group),
        ])
        .await?;
    let pending = |now: &Cluster| {
        let restarted = |old: &Pod| {
            now.pod(&old.name)
                .is_ok_and(|new| new.uid != old.uid && new.ready)
        };
        let done = pods.iter().filter(|old| restarted(old)).count();
        (done < pods.len()).then(|| format!("{done} of {} pods restarted", pods.len()))
    };
    Ok(format!(
        "restart of {} {}",
        cluster.name,
        wait.for_cluster(cluster, pending).await?
    ))
}
