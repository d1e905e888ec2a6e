//! `cargo e2e fleet`: measures the operator beside many stopped clusters and declared partitions.
//! See docs/operator/scale.md#measurements.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};

use crate::audit;
use crate::cluster::{Cluster, Fixture};
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE, install};
use crate::flavor::Flavor;
use crate::flower::Flower;
use crate::paths::{Paths, root};
use crate::progress::{heading, note, step};

/// The command's options.
#[derive(clap::Args)]
pub struct Options {
    /// Stopped FlowerClusters; every second one is hibernated, and the others are unschedulable
    #[arg(long, default_value_t = 1_000)]
    clusters: usize,
    /// FlowerPartitions of the running cluster
    #[arg(long, default_value_t = 10_000)]
    partitions: usize,
    /// Format of the results
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    output: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Results {
    requests_per_second: f64,
    /// Without the renewals of the Lease.
    writes: usize,
    peak_memory_mib: u64,
    reaction_alone_ms: u128,
    reaction_in_fleet_ms: u128,
}

const SETUP_LIMIT: Duration = Duration::from_secs(3_600);
/// The time before the measurement at rest, and its duration.
const REST: Duration = Duration::from_secs(60);
const CHANGES: usize = 9;

/// Runs the benchmark on a new local Kubernetes, which it takes down afterwards, because deleting
/// the objects would take longer.
pub async fn execute(paths: &Paths, options: &Options) -> Result<()> {
    ensure!(
        !paths.state().exists(),
        "the benchmark needs a cluster of its own; run `cargo e2e down` first"
    );
    crate::up(paths, false).await?;
    let results = measure(paths, options).await;
    crate::down::down(paths).await?;
    let results = serde_json::to_value(results?)?;
    if options.output == "json" {
        println!("{results:#}");
    } else {
        for (name, value) in results.as_object().into_iter().flatten() {
            println!("{name:<20}{value}");
        }
    }
    Ok(())
}

async fn measure(paths: &Paths, options: &Options) -> Result<Results> {
    heading("Measuring the operator");
    let cluster = Cluster::connect(paths).await?;
    cluster
        .kubectl(&["delete", "flowerclusters", "--all", "--all-namespaces"])
        .await?;
    // A high limit shows the demand, where the default might only show an OOM kill.
    let values = format!("{},resources.limits.memory=1Gi", Flavor::Test.helm_values());
    install(
        paths,
        OPERATOR,
        &root().join("charts").join(OPERATOR),
        &[&values],
    )
    .await?;
    let running = Flower::new(&Fixture::open(&cluster, "running").await?, "db");
    running.apply(json!({"storage": {"size": "1Gi"}})).await?;
    running.ready_within(SETUP_LIMIT).await?;
    let reaction_alone_ms = step("changes alone", reaction(&running)).await?;

    let stopped = Fixture::open(&cluster, "stopped").await?;
    let clusters = create(&stopped, "FlowerCluster", options.clusters, |n| {
        json!({
            "replicas": 1,
            "hibernated": n % 2 == 0,
            "pod": {"nodeSelector": {"example.com/absent": "true"}},
            "monitoring": {"podMonitor": false},
        })
    });
    step("creating clusters", clusters).await?;
    let partitions = create(
        &running.fixture,
        "FlowerPartition",
        options.partitions,
        |_| json!({"clusterName": "db"}),
    );
    step("creating partitions", partitions).await?;
    settle(
        &stopped,
        "flowerclusters",
        "{.status.replicas}",
        "1",
        options.clusters / 2,
    )
    .await?;
    settle(
        &running.fixture,
        "flowerpartitions",
        "{.status.state}",
        "Active",
        options.partitions,
    )
    .await?;
    step(
        "waiting for the controllers to rest",
        wait_for_rest(&cluster),
    )
    .await?;

    let from = Timestamp::now();
    tokio::time::sleep(REST).await;
    let requests = requests(&cluster, from).await?;
    let writes = requests.iter().filter(|event| is_write(event)).count();
    let reaction_in_fleet_ms = step("changes in the fleet", reaction(&running)).await?;
    Ok(Results {
        requests_per_second: (requests.len() as f64 / REST.as_secs_f64() * 100.0).round() / 100.0,
        writes,
        peak_memory_mib: peak_memory_mib(&cluster).await?,
        reaction_alone_ms,
        reaction_in_fleet_ms,
    })
}

async fn create(
    fixture: &Fixture,
    kind: &str,
    count: usize,
    spec: impl Fn(usize) -> Value,
) -> Result<()> {
    let objects = stream::iter(0..count).map(|n| {
        let object = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": kind,
            "metadata": {"name": format!("n{n}")}, "spec": spec(n),
        });
        async move { fixture.apply(&object).await.map(drop) }
    });
    objects.buffer_unordered(4).try_collect().await
}

/// Waits until `count` objects have `value` in a field. Polls rarely, because the lists are large.
async fn settle(
    fixture: &Fixture,
    resource: &str,
    field: &str,
    value: &str,
    count: usize,
) -> Result<()> {
    let format = format!("--output=jsonpath={{range .items[*]}}{field} {{end}}");
    let start = Instant::now();
    loop {
        let values = fixture
            .cluster
            .kubectl(&["get", resource, "-n", &fixture.namespace, &format])
            .await?;
        let done = values
            .split_whitespace()
            .filter(|one| *one == value)
            .count();
        note(&format!("{resource}: {done} of {count}"));
        if done >= count {
            return Ok(());
        }
        ensure!(
            start.elapsed() < SETUP_LIMIT,
            "the {resource} did not settle"
        );
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
}

/// Waits until the operator has sent no write for a while, or for at most ten such periods.
async fn wait_for_rest(cluster: &Cluster) -> Result<()> {
    for _ in 0..10 {
        let from = Timestamp::now();
        tokio::time::sleep(REST).await;
        let requests = requests(cluster, from).await?;
        let writes = requests.iter().filter(|event| is_write(event)).count();
        note(&format!("{} requests, {writes} writes", requests.len()));
        if writes == 0 {
            break;
        }
    }
    Ok(())
}

/// The operator's requests in the period of [`REST`] that began at `from`.
async fn requests(cluster: &Cluster, from: Timestamp) -> Result<Vec<Value>> {
    let mut events = audit::requests(cluster, from).await?;
    let end = from.checked_add(REST)?;
    events.retain(|event| audit::time(event).is_ok_and(|at| at < end));
    Ok(events)
}

fn is_write(event: &Value) -> bool {
    let verb = event["verb"].as_str().unwrap_or_default();
    !["get", "list", "watch"].contains(&verb) && event["objectRef"]["resource"] != "leases"
}

/// The median time from a change of the spec until the client Service shows it.
async fn reaction(flower: &Flower) -> Result<u128> {
    let mut times = Vec::new();
    for _ in 0..CHANGES {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let (value, start) = (uuid::Uuid::new_v4().to_string(), Instant::now());
        flower
            .change(json!({"service": {"annotations": {"change": value}}}))
            .await?;
        while flower.fixture.get("Service", &flower.name).await?["metadata"]["annotations"]["change"]
            != value
        {
            ensure!(
                start.elapsed() < SETUP_LIMIT,
                "the operator ignored a change"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        times.push(start.elapsed().as_millis());
    }
    times.sort_unstable();
    Ok(times[CHANGES / 2])
}

/// The highest resident memory that an operator pod has had.
async fn peak_memory_mib(cluster: &Cluster) -> Result<u64> {
    let system = Fixture {
        cluster: cluster.clone(),
        namespace: OPERATOR_NAMESPACE.to_owned(),
    };
    let (operator, mut highest) = (Flower::new(&system, OPERATOR), None);
    for pod in system
        .list("Pod", "app.kubernetes.io/component=operator")
        .await?
    {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        ensure!(operator.restarts(name).await? == 0, "{name} restarted");
        for pid in operator.processes(name).await? {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
            let peak = status
                .lines()
                .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
            highest = highest.max(peak.map(str::parse::<u64>).transpose()?);
        }
    }
    Ok(highest.context("the operator has no process")? / 1_024)
}
