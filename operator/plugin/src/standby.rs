//! `promote-standby`, and the lag that it and `status` show.

use anyhow::{Context, Result, ensure};
use flower_api::backup::moved::Moved;
use serde_json::json;

use crate::{
    args::Promotion,
    cluster::Cluster,
    health,
    kubectl::{items, text},
    staleness,
    tunnel::Admin,
};

/// Whether the cluster is a standby that has not been promoted.
pub fn is_standby(cluster: &Cluster) -> bool {
    let phase = text(&cluster.status()["standby"]["phase"]);
    matches!(phase, "Following" | "Promoting")
}

/// A line for each group, as the operator last saw it.
pub fn lag(cluster: &Cluster) -> String {
    let standby = &cluster.status()["standby"];
    let lines = items(&cluster.status()["groups"]).iter().map(|group| {
        let number = &group["group"];
        let mut known = items(&standby["groups"]).iter();
        match known.find(|known| known["group"] == *number && known["lagSeconds"].is_u64()) {
            Some(known) => format!(
                "group {number}: {} s behind at {}, with revision {} and all writes before {}",
                known["lagSeconds"],
                text(&standby["observedAt"]),
                known["revision"],
                text(&known["time"])
            ),
            None => format!("group {number}: has not caught up, so its lag is unknown"),
        }
    });
    Vec::from_iter(lines).join("\n")
}

/// What a standby has of its source.
struct Progress {
    /// A line for each group.
    lag: String,
    moved: Option<Moved>,
}

/// Asks the first pod of each group. The status can be a minute old.
async fn current_progress(cluster: &Cluster) -> Result<Progress> {
    let tokens = cluster.tokens().await?;
    let mut lines = Vec::new();
    let mut moved = None;
    for group in items(&cluster.status()["groups"]) {
        let number = &group["group"];
        let pod = format!("{}-g{number}-0", cluster.name);
        let admin = Admin::open(cluster, &tokens, &pod).await?;
        let report = admin.report().await?;
        let backup = report.backup.unwrap_or_default();
        moved = moved.or(backup.source_moved);
        let (revision, lag_ms) = backup
            .follower
            .and_then(|follower| follower.revision.zip(follower.lag_ms))
            .with_context(|| format!("{pod} has not caught up"))?;
        let seconds = lag_ms / 1_000;
        lines.push(format!(
            "group {number}: {seconds} s behind now, with revision {revision}"
        ));
    }
    Ok(Progress {
        lag: lines.join("\n"),
        moved,
    })
}

/// Shows the consequences. With `--yes`, promotes the standby and waits until it serves.
pub async fn promote(cluster: &Cluster, args: &Promotion) -> Result<String> {
    let name = &cluster.name;
    cluster.ensure_not(&["hibernated", "paused"])?;
    ensure!(
        is_standby(cluster),
        "{name} is not a running standby, or has been promoted; see `kubectl flower status {name}`"
    );
    let (mode, loss) = match args.force {
        true => (
            "ForcePromote",
            "Later writes are lost unless the standby has read them since. The source may accept writes until it reads of the promotion, and never does so if it backs up elsewhere now: make sure that it has stopped.",
        ),
        false => (
            "Promote",
            "No acknowledged write is lost: the source stops accepting writes, and the standby waits for the last one.",
        ),
    };
    let outdated = |error| Progress {
        lag: format!("cannot read the current lag: {error:#}\n{}", lag(cluster)),
        moved: None,
    };
    let Progress { lag, moved } = current_progress(cluster).await.unwrap_or_else(outdated);
    if let Some(moved) = moved {
        let risk = format!(
            "the source {moved}, so a promotion lacks its later writes and leaves it running"
        );
        ensure!(
            args.accept_moved_source,
            "nothing was changed: {risk}. Set spec.restore.store to the store that it backs up to, or stop it and pass --force --accept-moved-source"
        );
        eprintln!("warning: {risk}");
    }
    let stale = staleness::find(cluster, &[]).await;
    eprintln!("{}\n{lag}\n{loss}", health::headline(cluster, &stale));
    ensure!(
        args.yes,
        "nothing was changed; pass --yes to promote {name}"
    );
    let object = format!("flowerclusters.flowerdb.dev/{name}");
    let mut restore = json!({ "standby": mode });
    if args.accept_moved_source {
        restore["acceptMovedSource"] = json!(true);
    }
    let patch = json!({ "spec": { "restore": restore } }).to_string();
    cluster
        .kubectl
        .run(&["patch", &object, "--type=merge", "--patch", &patch])
        .await?;
    eprintln!(
        "If the spec is in Git, commit `standby: {mode}` now; a sync to Follow cancels an unfinished promotion."
    );
    let pending = |now: &Cluster| {
        let serves = health::condition(&now.object, "Available")["status"] == "True";
        (!serves).then(|| format!("phase {}", text(&now.status()["standby"]["phase"])))
    };
    let outcome = args.wait.for_cluster(cluster, pending).await?;
    let promoted = Cluster::find(&cluster.kubectl, name).await?;
    for warning in items(&promoted.status()["standby"]["warnings"]) {
        eprintln!("warning: {}", text(warning));
    }
    Ok(format!("promotion of {name} {outcome}"))
}
