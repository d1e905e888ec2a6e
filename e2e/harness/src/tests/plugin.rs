//! Every `kubectl flower` command, against a cluster that requires TLS.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::Test;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::paths::target;
use crate::progress::step;
use crate::run::run_in;
use crate::{programs, s3::S3};

/// The test.
pub const TEST: Test = Test {
    name: "plugin",
    description: "kubectl flower finds pods, tokens and certificates for each of its commands; its report holds no secret",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let backup = json!({"store": server.store(&fixture).await?});
    flower
        .apply(json!({"app": null, "tls": {}, "backup": backup}))
        .await?;
    flower.ready().await?;
    let folder = tempfile::tempdir()?;
    let plugin = |line: &'static str| step(line, plugin(&fixture, folder.path(), line));
    std::fs::write(folder.path().join("app.js"), LEDGER)?;
    plugin("deploy db app.js").await?;
    plugin(r#"call db add {"client":1,"seq":1,"note":"kept"}"#).await?;
    let status = plugin("status db").await?;
    ensure!(
        (0..3).all(|ordinal| status.contains(&flower.pod(ordinal))),
        "{status}"
    );
    step("console", console(&fixture, &[])).await?;
    step("plan", plan(&flower, folder.path())).await?;

    plugin("promote db db-g0-2").await?;
    flower.shows("/leaders", "db-g0-2").await?;
    let member = flower.shows("/groups/0/members/1/member", "").await?;
    plugin("replace db db-g0-1 --yes").await?;
    ensure!(
        flower.shows("/groups/0/members/1/member", "").await? != member,
        "the member was not replaced"
    );
    let pods = flower.incarnations().await?;
    plugin("restart db").await?;
    ensure!(
        flower
            .incarnations()
            .await?
            .iter()
            .all(|pod| !pods.contains(pod)),
        "a pod was not restarted"
    );
    let rows = plugin(r#"query db page {"client":1,"after":0}"#).await?;
    ensure!(rows.contains("kept"), "{rows}");
    plugin("backup db --name manual").await?;
    let status = fixture.get("FlowerBackup", "manual").await?["status"].take();
    ensure!(status["phase"] == "Completed", "{status}");

    plugin("report db --file report.tgz").await?;
    let report = run_in(folder.path(), &[], "tar", &["-xOf", "report.tgz"]).await?;
    ensure!(
        report.contains(&flower.shows("/clusterId", "").await?),
        "the report lacks the status"
    );
    ensure!(
        !report.contains("PRIVATE KEY"),
        "the report holds a private key"
    );
    for kind in ["client", "admin", "peer"] {
        ensure!(
            !report.contains(&flower.token(kind).await?),
            "the report holds the {kind} token"
        );
    }
    Ok(format!(
        "eleven commands; a report of {} bytes without secrets",
        report.len()
    ))
}

/// Checks that a plan names the consequences of a file and applies none of it.
async fn plan(flower: &Flower, folder: &Path) -> Result<()> {
    let (fixture, before) = (&flower.fixture, flower.object().await?["spec"].take());
    let write = |spec| {
        let object = |kind, name, spec| json!({"apiVersion": "flowerdb.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let items = [
            object("FlowerCluster", "db", spec),
            object("FlowerPartition", "acme", json!({"clusterName": "db"})),
        ];
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        std::fs::write(folder.join("db.json"), list.to_string())
    };
    write(json!({"image": "flower:next", "replicas": 1}))?;
    let shown = plugin(fixture, folder, "plan -f db.json").await?;
    for expected in [
        "changes spec.image, spec.replicas",
        "deletes their volumes",
        "Restart:",
        "acme: new",
    ] {
        ensure!(shown.contains(expected), "{shown}");
    }
    write(json!({"resources": {"limits": {"memory": "80Mi"}}}))?;
    let refused = plugin(fixture, folder, "plan -f db.json").await;
    ensure!(refused.is_err(), "an invalid spec was planned: {refused:?}");
    ensure!(
        flower.object().await?["spec"] == before,
        "the plan changed the spec"
    );
    ensure!(
        fixture.list("FlowerPartition", "").await?.is_empty(),
        "the plan created a partition"
    );
    Ok(())
}

/// Checks that the printed address serves the console, and that its token opens the admin API.
pub async fn console(fixture: &Fixture, flags: &[&str]) -> Result<()> {
    let mut child = tokio::process::Command::new(target().join("debug/kubectl-flower"))
        .args(["-n", &fixture.namespace, "console", "db", "--no-open"])
        .args(flags)
        .env("PATH", programs::path("kubectl")?.with_file_name(""))
        .env("KUBECONFIG", fixture.cluster.paths.kubeconfig("admin"))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    let address = lines.next_line().await?.unwrap_or_default();
    let (origin, token) = address
        .split_once("/console/#token=")
        .context("no address was printed")?;
    let page = crate::http::get(&format!("{origin}/console/")).await?;
    ensure!(page.contains("<title>Flower"), "{page}");
    let token = token.replace("%2D", "-").replace("%5F", "_");
    crate::run::run(
        target().join("debug/flower"),
        &[
            "footprint",
            "--admin-url",
            origin,
            &format!("--admin-token={token}"),
        ],
    )
    .await?;
    kill(
        Pid::from_raw(child.id().context("the plugin has exited")? as i32),
        Signal::SIGINT,
    )?;
    child.wait().await?;
    Ok(())
}

/// Runs `kubectl flower` in `folder`, with arguments separated by spaces.
pub async fn plugin(fixture: &Fixture, folder: &Path, line: &str) -> Result<String> {
    let kubectl = programs::path("kubectl")?;
    let path = std::env::join_paths([target().join("debug"), kubectl.with_file_name("")])?;
    let config = fixture.cluster.paths.kubeconfig("admin");
    let (path, config) = (path.to_string_lossy(), config.to_string_lossy());
    let args: Vec<&str> = ["flower", "-n", &fixture.namespace]
        .into_iter()
        .chain(line.split(' '))
        .collect();
    run_in(
        folder,
        &[("PATH", &path), ("KUBECONFIG", &config)],
        kubectl,
        &args,
    )
    .await
}
