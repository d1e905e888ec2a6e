//! `promote`: transfers leadership.

use anyhow::{Context, Result};
use flower_api::admin::{AdminApi, OfMember, Preconditions};

use crate::{args::Member, cluster::Cluster, kubectl::text, tunnel::Admin};

/// Exempts a leader from the operator's spreading of leaders over nodes.
const KEEP_LEADER: &str = "flowerdb.dev/keep-leader";

/// Transfers leadership, and waits until the operator has seen it.
pub async fn run(cluster: &Cluster, Member { pod, wait, .. }: &Member) -> Result<String> {
    cluster.ensure_not(&["hibernated", "paused"])?;
    let group = cluster.pod(pod)?.group;
    let member = text(&cluster.member(pod)["member"]).parse().ok();
    let member = member.with_context(|| format!("{pod} has not joined its group yet"))?;
    let (leader, report) = Admin::leader(cluster, &cluster.tokens().await?, group).await?;
    let annotate = async |pod: &str, change: &str| {
        cluster
            .kubectl
            .run(&[
                "annotate",
                "--overwrite",
                "pod",
                pod,
                &format!("{KEEP_LEADER}{change}"),
            ])
            .await
    };
    annotate(pod, "=true").await?;
    if report.identity.member == Some(member) {
        return Ok(format!("{pod} is already the leader of group {group}"));
    }
    let fence = Preconditions {
        configuration: report
            .configuration
            .map(|configuration| configuration.version),
        deployment: None,
        uid: String::new(),
        generation: 0,
        adopt: false,
    };
    let transferred = leader
        .transfer(&leader.endpoint, &OfMember { fence, member })
        .await;
    let follower = if transferred.is_ok() {
        &report.identity.name
    } else {
        pod
    };
    annotate(follower, "-").await?;
    transferred.with_context(|| format!("cannot transfer leadership to {pod}"))?;
    let pending = |now: &Cluster| {
        (now.member(pod)["role"] != "Leader")
            .then(|| "waiting for the status to show the new leader".into())
    };
    Ok(format!(
        "promotion of {pod} {}",
        wait.for_cluster(cluster, pending).await?
    ))
}
