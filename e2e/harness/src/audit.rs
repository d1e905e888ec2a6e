//! The operator's requests, from the API server's audit log.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};

/// An API group, a resource and a verb.
pub type Permission = (String, String, String);

/// The operator's service account.
pub async fn account(cluster: &Cluster) -> Result<String> {
    let deployment = cluster
        .api(OPERATOR_NAMESPACE, "Deployment")
        .get(OPERATOR)
        .await?;
    let name = &deployment.data["spec"]["template"]["spec"]["serviceAccountName"];
    Ok(name
        .as_str()
        .context("the Deployment names no service account")?
        .to_owned())
}

/// The operator's requests from a time on, oldest first.
pub async fn requests(cluster: &Cluster, from: Timestamp) -> Result<Vec<Value>> {
    matching(cluster, "", from).await
}

/// Fails if the operator lacked a permission from a time on.
pub async fn ensure_no_refusals(cluster: &Cluster, from: Timestamp) -> Result<()> {
    let forbidden = r#""authorization.k8s.io/decision":"forbid""#;
    let events = matching(cluster, forbidden, from).await?;
    let refused: BTreeSet<_> = events.iter().map(permission).collect();
    ensure!(
        refused.is_empty(),
        "the operator lacks permissions: {refused:?}"
    );
    Ok(())
}

/// The permission that a request needed.
pub fn permission(event: &Value) -> Permission {
    let object = &event["objectRef"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let resource = match object["subresource"].as_str() {
        Some(sub) => format!("{}/{sub}", text(&object["resource"])),
        None => text(&object["resource"]),
    };
    (text(&object["apiGroup"]), resource, text(&event["verb"]))
}

/// When the API server received a request.
pub fn time(event: &Value) -> Result<Timestamp> {
    let text = event["requestReceivedTimestamp"].as_str();
    Ok(text.context("an event without a time")?.parse()?)
}

/// Like [`requests`], but only those whose line contains `text`.
async fn matching(cluster: &Cluster, text: &'static str, from: Timestamp) -> Result<Vec<Value>> {
    let account = account(cluster).await?;
    let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{account}");
    let folder = cluster.paths.dir("audit")?;
    // The log can be large, and these times sort as text, so older lines are not parsed.
    let from = format!("{from:.6}");
    let is_recent = move |line: &str| {
        let time = line.rsplit_once(r#""requestReceivedTimestamp":""#);
        time.is_some_and(|(_, time)| time >= from.as_str())
    };
    let read = move || {
        let mut events = Vec::new();
        for file in std::fs::read_dir(folder)?
            .flatten()
            .filter(|file| file.path().extension().is_some_and(|e| e == "log"))
        {
            let log = std::fs::read_to_string(file.path())?;
            let lines = log
                .lines()
                .filter(|line| is_recent(line) && line.contains(text));
            events.extend(lines.filter_map(|line| serde_json::from_str::<Value>(line).ok()));
        }
        events.retain(|event| event["user"]["username"] == user);
        events.sort_by_cached_key(|event| event["requestReceivedTimestamp"].to_string());
        Ok(events)
    };
    tokio::task::spawn_blocking(read).await?
}
