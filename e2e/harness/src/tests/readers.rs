//! A ServiceAccount with a reader's named token and the Role from the manual.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Test, plugin};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::target;
use crate::progress::wait_for;

/// The test.
pub const TEST: Test = Test {
    name: "readers",
    description: "a ServiceAccount with the documented Role opens the console, but can neither write nor read the shared Secret",
    run: |fixture| Box::pin(run(fixture)),
};

const MANUAL: &str = include_str!("../../../../docs/operator/tokens.md");

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 1})).await?;
    flower.ready().await?;
    let pods = flower.incarnations().await?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let add = r#"call db add {"client":1,"seq":1,"note":"kept"}"#;
    plugin::plugin(&fixture, folder, add).await?;

    let grant = ["grant", "ann", "--role=reader", "--output=json"];
    let grant = crate::run::run(target().join("debug/flower"), &grant).await?;
    let grant: Value = serde_json::from_str(&grant)?;
    let account = create_account(&fixture, folder, &grant["token"]).await?;
    let flags = [account.as_str(), "--token-secret=ann-token"];
    let as_ann = |line: &str| format!("{line} {}", flags.join(" "));
    set_grants(&flower, &grant["line"], "granted").await?;
    let query = as_ann(r#"query db page {"client":1,"after":0}"#);
    let rows = wait_for("the token works", || {
        plugin::plugin(&fixture, folder, &query)
    })
    .await?;
    ensure!(rows.contains("kept"), "{rows}");
    plugin::console(&fixture, &flags).await?;

    let cannot = "the reader token 'ann' cannot";
    refused(&fixture, folder, &as_ann(add), cannot).await?;
    refused(
        &fixture,
        folder,
        &as_ann("partition db create acme"),
        cannot,
    )
    .await?;
    let shared = format!("{add} {account}");
    refused(&fixture, folder, &shared, r#""db-auth" is forbidden"#).await?;
    let logs = ["-n", &fixture.namespace, "logs", "db-g0-0"];
    wait_for("the refusal is logged", || async {
        let log = fixture.cluster.kubectl(&logs).await?;
        let is_refusal = |line: &str| line.contains(r#""token":"ann""#) && line.contains("denied");
        ensure!(log.lines().any(is_refusal), "no line names the reader");
        Ok(())
    })
    .await?;

    set_grants(&flower, &json!(""), "revoked").await?;
    wait_for("the token is revoked", || {
        refused(&fixture, folder, &query, "invalid token")
    })
    .await?;
    ensure!(flower.incarnations().await? == pods, "a pod was restarted");
    Ok("granted, limited to reading, and revoked without a restart".into())
}

/// Returns the flag with which the plugin acts as the account.
async fn create_account(fixture: &Fixture, folder: &Path, token: &Value) -> Result<String> {
    let role = MANUAL
        .split("```")
        .find_map(|block| block.strip_prefix("yaml\n"));
    let role: Value = serde_saphyr::from_str(role.context("the manual has no Role")?)?;
    fixture.apply(&role).await?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "ann-token"}, "stringData": {"token": token}});
    fixture.apply(&secret).await?;
    let cluster = &fixture.cluster;
    let namespace = fixture.namespace.as_str();
    let subject = format!("--serviceaccount={namespace}:ann");
    cluster
        .kubectl(&["-n", namespace, "create", "serviceaccount", "ann"])
        .await?;
    let binding = [
        "-n",
        namespace,
        "create",
        "rolebinding",
        "ann",
        "--role=ann",
        &subject,
    ];
    cluster.kubectl(&binding).await?;
    let bearer = cluster
        .kubectl(&["-n", namespace, "create", "token", "ann"])
        .await?;
    let config = cluster
        .kubectl(&["config", "view", "--minify", "--flatten", "-o=json"])
        .await?;
    let mut config: Value = serde_json::from_str(&config)?;
    config["users"][0]["user"] = json!({"token": bearer.trim()});
    let file = folder.join("kubeconfig");
    std::fs::write(&file, config.to_string())?;
    Ok(format!("--kubeconfig={}", file.display()))
}

/// Also annotates the pod, which makes the kubelet refresh its volumes sooner.
async fn set_grants(flower: &Flower, grants: &Value, note: &str) -> Result<()> {
    let fixture = &flower.fixture;
    let change = json!({"stringData": {"grants": grants}});
    fixture.merge("Secret", "db-auth", &change).await?;
    let change = json!({"metadata": {"annotations": {"example.com/grants": note}}});
    fixture
        .merge("Pod", &flower.pod(0), &change)
        .await
        .map(drop)
}

async fn refused(fixture: &Fixture, folder: &Path, line: &str, why: &str) -> Result<()> {
    let error = plugin::plugin(fixture, folder, line).await.err();
    let error = error.with_context(|| format!("`{line}` succeeded"))?;
    ensure!(format!("{error:#}").contains(why), "{error:#}");
    Ok(())
}
