//! `promote`: transfers leadership.

use anyhow::{Context, Result, ensure};
use flower_api::{
    admin::{OfMember, Preconditions},
    report::Report,
    request::Request,
    requests,
};

use crate::{args::Member, cluster::Cluster, kubectl::text, tunnel::Admin};

/// Exempts a leader from the operator's spreading of leaders over nodes.
const KEEP_LEADER: &str = "flowerdb.dev/keep-leader";

/// Transfers leadership, and waits until the operator has seen it.
pub async fn run(cluster: &Cluster, Member { pod, wait, .. }: &Member) -> Result<String> {
    cluster.ensure_not(&["hibernated", "paused"])?;
    let group = cluster.pod(pod)?.group;
    let member = text(&cluster.member(pod)["member"]).parse().ok();
    let member = member.with_context(|| format!("{pod} has not joined its group yet"))?;
    let tokens = cluster.tokens().await?;
    let (leader, report) = Admin::leader(cluster, &tokens, group).await?;
    // The leader may reach a pod that kubectl cannot, so only a report can stop the transfer.
    if let Ok(target) = Admin::open(cluster, &tokens, pod).await
        && let Ok(target) = target.report().await
    {
        check_clock(&target)?;
    }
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
    let transferred = requests::Transfer
        .send(&leader, &leader.endpoint, &OfMember { fence, member })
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

/// Refuses a member that would hand leadership back at once.
fn check_clock(target: &Report) -> Result<()> {
    ensure!(
        !(target.health.as_ref()).is_some_and(|health| health.has_wrong_clock),
        "{} cannot lead, because its clock disagrees with the other voters; correct it on the pod's host",
        target.identity.name
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use flower_api::report::health::Health;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_member_that_reports_a_wrong_clock_is_refused() {
        let identity =
            json!({ "group": 0, "lifecycle": "member", "version": "", "name": "db-g0-1" });
        let mut report = Report::bare(serde_json::from_value(identity).unwrap(), String::new());
        check_clock(&report).unwrap();
        report.health = Some(Health::default());
        check_clock(&report).unwrap();
        report.health = Some(Health {
            has_wrong_clock: true,
            ..Health::default()
        });
        let refusal = check_clock(&report).unwrap_err().to_string();
        assert!(refusal.starts_with("db-g0-1 cannot lead"), "{refusal}");
    }
}
