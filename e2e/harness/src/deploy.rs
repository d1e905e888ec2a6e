//! Installs the images, charts, Prometheus and the example on the cluster. A part whose folder is
//! missing is skipped with a note.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::flavor::Flavor;
use crate::kube::{containerd, kubectl, kubectl_apply, prometheus};
use crate::net::{GATEWAY, Node, PROMETHEUS_PORT, no_proxy};
use crate::paths::{Paths, root, target};
use crate::progress::{note, step, wait_for};
use crate::run::run;
use crate::{image, programs};

/// The namespace of the operator.
pub const OPERATOR_NAMESPACE: &str = "flower-system";
/// The chart and release of the CRD.
pub const CRDS: &str = "flower-crds";
/// The release and Deployment of the operator.
pub const OPERATOR: &str = "flower-operator";

/// Installs everything on a running Kubernetes, and returns whether the example runs.
pub async fn up(paths: &Paths) -> Result<bool> {
    let archives = image::build_all(Flavor::Test).await?;
    import(paths, &archives).await?;
    step("Prometheus", async {
        kubectl_apply(
            paths,
            include_str!("../../kubernetes/manifests/monitoring.yaml"),
        )
        .await?;
        kubectl(
            paths,
            &[
                "wait",
                "--for=condition=Established",
                "crd",
                "--all",
                "--timeout=10m",
            ],
        )
        .await?;
        prometheus::up(paths).await
    })
    .await?;
    if chart_exists("flower-crds") && chart_exists("flower-operator") {
        step("charts", charts(paths)).await?;
    } else {
        note(
            "charts/flower-crds and charts/flower-operator are not both there: no operator is installed",
        );
    }
    restart_clusters(paths).await?;
    example(paths).await
}

/// Asks the operator to restart clusters whose image has changed under the same tag, because an
/// unchanged spec restarts nothing.
async fn restart_clusters(paths: &Paths) -> Result<()> {
    let now = digest("flower")?;
    let file = paths.at("running-image")?;
    let before = std::fs::read_to_string(&file).unwrap_or_default();
    if !before.is_empty() && before != now {
        let columns = "custom-columns=:metadata.namespace,:metadata.name";
        let label = "app.kubernetes.io/name=flower";
        let args = ["get", "statefulsets", "-A", "-l", label, "-o", columns];
        let sets = kubectl(paths, &args).await?;
        for line in sets.lines() {
            if let [namespace, name] = line.split_whitespace().collect::<Vec<_>>()[..] {
                let set = format!("statefulset/{name}");
                kubectl(paths, &["-n", namespace, "rollout", "restart", &set]).await?;
                note(&format!("restarting {namespace}/{name} for the new image"));
            }
        }
    }
    Ok(std::fs::write(file, now)?)
}

/// The digest of an image's archive.
fn digest(name: &str) -> Result<String> {
    let archive = Flavor::Test.archive(name);
    let content =
        std::fs::read(&archive).with_context(|| format!("reading {}", archive.display()))?;
    Ok(crate::hex(&Sha256::digest(&content))[..16].to_owned())
}

/// Imports the images into every node that has other versions.
pub async fn import(paths: &Paths, archives: &[std::path::PathBuf]) -> Result<()> {
    step("importing the images", async {
        for archive in archives {
            for node in Node::ALL {
                containerd::import(paths, node, archive).await?;
            }
        }
        Ok(())
    })
    .await
}

fn chart_exists(name: &str) -> bool {
    root().join("charts").join(name).join("Chart.yaml").exists()
}

/// Runs helm as the administrator.
pub async fn helm(paths: &Paths, args: &[&str]) -> Result<String> {
    let config = paths.kubeconfig("admin").display().to_string();
    let folder = target().join("helm").display().to_string();
    // A folder of our own isolates helm from the user's settings and caches.
    let own = [
        format!("HELM_CACHE_HOME={folder}"),
        format!("HELM_CONFIG_HOME={folder}"),
        format!("HELM_DATA_HOME={folder}"),
    ];
    let program = programs::path("helm")?.display().to_string();
    let mut all: Vec<&str> = own.iter().map(String::as_str).collect();
    all.extend([program.as_str(), "--kubeconfig", &config]);
    all.extend(args);
    run("env", &all).await
}

/// Installs or updates both charts. The image digest on the pods restarts an operator whose image
/// changed under the same tag. Helm adopts any objects that a test installed without it.
pub async fn charts(paths: &Paths) -> Result<()> {
    let charts = root().join("charts");
    install(paths, CRDS, &charts.join(CRDS), &[]).await?;
    let label = format!(
        "label --overwrite namespace {OPERATOR_NAMESPACE} pod-security.kubernetes.io/enforce=restricted"
    );
    kubectl(paths, &label.split(' ').collect::<Vec<_>>()).await?;
    let image = format!(
        "podAnnotations.e2e\\.flowerdb\\.dev/image={}",
        digest(OPERATOR)?
    );
    let values = [&*image, &Flavor::Test.helm_values()];
    let chart = charts.join(OPERATOR);
    upgrade(paths, OPERATOR, &chart, &values, &["--take-ownership"]).await
}

/// Installs or upgrades a release with exactly these values, and waits for it.
pub async fn install(paths: &Paths, release: &str, chart: &Path, values: &[&str]) -> Result<()> {
    upgrade(paths, release, chart, values, &[]).await
}

async fn upgrade(
    paths: &Paths,
    release: &str,
    chart: &Path,
    values: &[&str],
    flags: &[&str],
) -> Result<()> {
    let chart = chart.display().to_string();
    let mut args = vec!["upgrade", "--install", release, &chart, "--reset-values"];
    args.extend(["--namespace", OPERATOR_NAMESPACE, "--create-namespace"]);
    // Helm applies on the server, and tests change the operator's objects with kubectl.
    args.extend(["--force-conflicts", "--wait", "--timeout", "10m"]);
    args.extend(flags);
    args.extend(values.iter().flat_map(|value| ["--set-string", value]));
    helm(paths, &args).await.map(drop)
}

/// Fails unless the operator is installed.
pub async fn installed(paths: &Paths) -> Result<()> {
    let args = [
        "-n",
        OPERATOR_NAMESPACE,
        "get",
        "deployment",
        OPERATOR,
        "-o",
        "name",
    ];
    kubectl(paths, &args)
        .await
        .map(drop)
        .context("the operator is not installed")
}

/// Applies the example and waits until it is Available.
async fn example(paths: &Paths) -> Result<bool> {
    let file = root().join("docs/examples/orders.yaml");
    if !file.exists() || !chart_exists("flower-operator") {
        note(
            "docs/examples/orders.yaml or the operator's chart is not there: no example is running",
        );
        return Ok(false);
    }
    step("example: docs/examples/orders.yaml", async {
        kubectl(
            paths,
            &["apply", "--server-side", "-f", &file.display().to_string()],
        )
        .await?;
        wait_for("the example is Available", || async {
            let list = kubectl(paths, &["get", "flowerclusters", "-o", "json"]).await?;
            let list: Value = serde_json::from_str(&list)?;
            let clusters = list["items"].as_array().cloned().unwrap_or_default();
            ensure!(!clusters.is_empty(), "there is no FlowerCluster");
            for cluster in clusters {
                let conditions = cluster["status"]["conditions"]
                    .as_array()
                    .cloned()
                    .unwrap_or_default();
                let available = conditions
                    .iter()
                    .find(|condition| condition["type"] == "Available");
                ensure!(
                    available.is_some_and(|condition| condition["status"] == "True"),
                    "{}: {}",
                    cluster["metadata"]["name"],
                    available.map_or("no condition Available yet".to_owned(), |condition| {
                        condition["message"].to_string()
                    })
                );
            }
            Ok(())
        })
        .await
    })
    .await?;
    Ok(true)
}

/// Suggests commands to try next. Each line works when pasted.
pub fn print_next_steps(paths: &Paths, example: bool) {
    println!("\nTo try:\n");
    println!(
        "export KUBECONFIG={} PATH={}:$PATH",
        paths.kubeconfig("admin").display(),
        paths.tools().display()
    );
    let proxies = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];
    if proxies.iter().any(|name| std::env::var_os(name).is_some()) {
        println!("export NO_PROXY='{0}' no_proxy='{0}'", no_proxy());
    }
    println!("kubectl get nodes");
    if example {
        println!("kubectl get flower orders");
        println!("kubectl get pods -l flowerdb.dev/cluster=orders -o wide");
        println!("kubectl flower call orders addCustomer '{{\"name\": \"Ada\"}}'");
        println!("kubectl flower query orders listCustomers");
        println!("kubectl get flower orders -o yaml");
        println!("curl -s 'http://{GATEWAY}:{PROMETHEUS_PORT}/api/v1/query?query=up'");
    }
    println!("cargo e2e status");
    println!("cargo e2e down");
}
