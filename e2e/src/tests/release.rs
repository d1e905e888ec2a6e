//! Release images, installed from packaged charts with default values, serve the example.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Scene;
use crate::deploy::{CRDS, OPERATOR, OPERATOR_NAMESPACE, helm, install};
use crate::flavor::Flavor;
use crate::flower::Flower;
use crate::paths::root;
use crate::workload::Caller;

/// The test.
pub const TEST: Test = Test {
    name: "release-install",
    in_ci: false,
    what: "release images installed from `helm package` archives serve the orders example",
    run: |scene| Box::pin(run(scene)),
};

async fn run(scene: Scene) -> Result<String> {
    let paths = &scene.cluster.paths;
    let uninstall = ["uninstall", OPERATOR, "--namespace", OPERATOR_NAMESPACE];
    helm(
        paths,
        &[&uninstall[..], &["--wait", "--cascade=foreground"]].concat(),
    )
    .await?;
    let folder = tempfile::tempdir()?;
    for chart in [CRDS, OPERATOR] {
        let source = root().join("charts").join(chart).display().to_string();
        let destination = folder.path().display().to_string();
        helm(paths, &["package", &source, "--destination", &destination]).await?;
        let package = format!("{chart}-{}.tgz", env!("CARGO_PKG_VERSION"));
        install(paths, chart, &folder.path().join(package), &[]).await?;
    }
    let example = root()
        .join("docs/examples/orders.yaml")
        .display()
        .to_string();
    scene
        .cluster
        .kubectl(&["-n", &scene.namespace, "apply", "-f", &example])
        .await?;
    let flower = Flower::new(&scene, "orders");
    flower.ready(Duration::from_secs(180)).await?;
    let image = Flavor::Release.image("flower");
    for pod in flower.pods().await? {
        let running = &pod["spec"]["containers"][0]["image"];
        ensure!(*running == image, "a pod runs {running}");
    }
    let caller = Caller::of(&flower).await?;
    caller
        .query_patiently("listCustomers", "fresh", &json!({}))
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
    Ok(format!("{image} serves the example"))
}
