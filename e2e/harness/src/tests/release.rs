//! The files of a release, copied out of the checkout, install Flower and serve their example.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::deploy::{self, CRDS, OPERATOR, OPERATOR_NAMESPACE, helm, install};
use crate::dist::{MANIFEST, binaries_name, chart_name, image_name};
use crate::flavor::Flavor;
use crate::flower::Flower;
use crate::image::IMAGES;
use crate::paths::Paths;
use crate::programs;
use crate::run::{run, run_in};
use crate::workload::Caller;

/// Installation with Helm.
pub const CHARTS: Test = Test {
    name: "release-charts",
    description: "a release's images and charts serve its orders example, also through its kubectl plugin",
    run: |fixture| Box::pin(charts(fixture)),
};

/// Installation without Helm.
pub const PLAIN: Test = Test {
    name: "release-manifest",
    description: "a release's images and install.yaml serve its orders example, also through its kubectl plugin",
    run: |fixture| Box::pin(manifest(fixture)),
};

fn folder(paths: &Paths) -> PathBuf {
    paths.state().join("release")
}

/// Copies a release into the state folder, unpacks its binaries and imports its images.
pub async fn stage(paths: &Paths, release: &Path) -> Result<()> {
    let folder = folder(paths);
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    run("cp", &[Path::new("-RH"), release, &folder]).await?;
    let binaries = format!("{}.tar.gz", binaries_name());
    run_in(&folder, &[], "tar", &["-xzf", &binaries]).await?;
    let images = IMAGES.map(|image| folder.join(image_name(image.name)));
    deploy::import(paths, &images).await
}

async fn charts(fixture: Fixture) -> Result<String> {
    let paths = &fixture.cluster.paths;
    uninstall_operator(paths).await?;
    for chart in [CRDS, OPERATOR] {
        install(paths, chart, &folder(paths).join(chart_name(chart)), &[]).await?;
    }
    serve_example(&fixture).await
}

async fn manifest(fixture: Fixture) -> Result<String> {
    let cluster = &fixture.cluster;
    uninstall_operator(&cluster.paths).await?;
    let file = folder(&cluster.paths).join(MANIFEST).display().to_string();
    let applied = cluster.kubectl(&["apply", "-f", &file, "-oname"]).await?;
    // The CRDs stay installed, because removing them would delete the example cluster of `up`.
    for crd in [
        "flowerclusters",
        "flowerbackups",
        "flowerpartitions",
        "flowerrestores",
    ] {
        let name = format!("customresourcedefinition.apiextensions.k8s.io/{crd}.flowerdb.dev");
        ensure!(applied.contains(&name), "{MANIFEST} lacks {name}");
    }
    let rollout =
        format!("-n {OPERATOR_NAMESPACE} rollout status deployment/{OPERATOR} --timeout=10m");
    cluster.kubectl(&Vec::from_iter(rollout.split(' '))).await?;
    serve_example(&fixture).await
}

async fn uninstall_operator(paths: &Paths) -> Result<()> {
    let mut args = vec!["uninstall", OPERATOR, "--namespace", OPERATOR_NAMESPACE];
    args.extend(["--wait", "--cascade=foreground"]);
    helm(paths, &args).await.map(drop)
}

async fn serve_example(fixture: &Fixture) -> Result<String> {
    let unpacked = folder(&fixture.cluster.paths).join(binaries_name());
    let example = unpacked.join("examples/orders.yaml").display().to_string();
    fixture
        .cluster
        .kubectl(&["-n", &fixture.namespace, "apply", "-f", &example])
        .await?;
    let flower = Flower::new(fixture, "orders");
    flower.ready().await?;
    let image = Flavor::Release.image("flower");
    for pod in flower.pods().await? {
        let running = &pod["spec"]["containers"][0]["image"];
        ensure!(*running == image, "a pod runs {running}");
    }
    let caller = Caller::of(&flower).await?;
    caller
        .query_with_retries("listCustomers", "fresh", &json!({}))
        .await?;
    let added = caller
        .mutate("addCustomer", "ada", &json!({"name": "Ada"}))
        .await?;
    ensure!(added.status == 200, "addCustomer returned {}", added.body);
    let listed = caller.query("listCustomers", "fresh", &json!({})).await?;
    ensure!(
        listed[0]["name"] == "Ada",
        "listCustomers returned {listed}"
    );
    let printed = query_with_plugin(fixture, &unpacked).await?;
    ensure!(printed.contains("Ada"), "the plugin printed {printed}");
    Ok(format!("{image} serves the example"))
}

/// Runs `kubectl flower` with only kubectl and the release's binaries on the `PATH`.
async fn query_with_plugin(fixture: &Fixture, binaries: &Path) -> Result<String> {
    let kubectl = programs::path("kubectl")?;
    let tools = kubectl.with_file_name("");
    let path = format!("{}:{}", binaries.display(), tools.display());
    let config = fixture.cluster.paths.kubeconfig("admin");
    let env = [("PATH", &*path), ("KUBECONFIG", &config.to_string_lossy())];
    let line = format!("flower -n {} query orders listCustomers", fixture.namespace);
    run_in(binaries, &env, kubectl, &Vec::from_iter(line.split(' '))).await
}
