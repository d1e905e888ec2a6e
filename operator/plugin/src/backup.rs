//! `backup`: creates a FlowerBackup and waits for it.

use anyhow::{Result, bail, ensure};
use flower_api::backup::periods::minutes_warning;
use serde_json::json;

use crate::{cluster::Cluster, kubectl::text, status, wait::Wait};

/// Backs up every group.
pub async fn run(
    cluster: &Cluster,
    name: Option<String>,
    keep_for: Option<String>,
    wait: Wait,
) -> Result<String> {
    cluster.ensure_not(&["hibernated"])?;
    ensure!(
        cluster.object["spec"]["backup"].is_object(),
        "{} has no backup store; set spec.backup first",
        cluster.name
    );
    let metadata = match name {
        Some(name) => json!({ "name": name }),
        None => json!({ "generateName": format!("{}-", cluster.name) }),
    };
    let mut manifest = json!({
        "apiVersion": "flowerdb.dev/v1alpha1",
        "kind": "FlowerBackup",
        "metadata": metadata,
        "spec": { "clusterName": cluster.name },
    });
    if let Some(period) = keep_for {
        if let Some(warning) = minutes_warning(&period) {
            eprintln!("warning: {warning}");
        }
        manifest["spec"]["keepFor"] = json!(period);
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, manifest.to_string())?;
    let flag = format!("--filename={}", file.path().display());
    let created = cluster
        .kubectl
        .run(&["create", "--output=name", &flag])
        .await?;
    let backup = created.trim();
    let pending = async || {
        let status = cluster.kubectl.get(&[backup]).await?["status"].take();
        let message = text(&status["message"]);
        match status["phase"].as_str().unwrap_or("Pending") {
            "Completed" => Ok(None),
            "Failed" => bail!("{backup} failed: {message}"),
            phase => Ok(Some(status::join(&[backup, phase, message], ": "))),
        }
    };
    Ok(format!("{backup} {}", wait.until(pending).await?))
}
