//! Startup and shutdown: the API client, health server, CRD check, Lease and controllers. Every
//! spawned task is joined, and the process exits when any of them ends, because a replica that
//! looks alive but does nothing is worse than none.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, bail};
use clap::Args;
use futures::future::join_all;
use k8s_controller::LeaderElection;
use kube::{Api, Client, Config, api::ListParams, client::ClientBuilder};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tower::timeout::TimeoutLayer;

use super::web::{self, Health};
use crate::{
    admin::HttpConnect,
    backoff::Backoff,
    context::{Ctx, Settings},
    controller::{self, resources::partitions},
    crd::FlowerCluster,
    events::Events,
    metrics::Metrics,
};

/// Time that running reconciliations get to finish after SIGTERM.
const DRAIN: Duration = Duration::from_secs(15);
/// Read timeout for the API server. Slightly longer than a watch, which may have no events.
const SILENCE: Duration = Duration::from_secs(300);
/// Timeout for the start of a response. Slightly longer than the API server's own
/// `--request-timeout` of 1 minute. A watch response starts immediately.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(65);
/// Interval between API server probes.
const PROBE: Duration = Duration::from_secs(30);

/// Settings of `flower-operator run`.
#[derive(Debug, Clone, Args)]
pub struct RunArgs {
    /// Namespaces to watch, separated by commas; all when empty.
    #[arg(long, env = "FLOWER_OPERATOR_WATCH_NAMESPACES", value_delimiter = ',')]
    pub watch_namespaces: Vec<String>,
    /// The operator's own namespace, for the leader election Lease and NetworkPolicies.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub namespace: String,
    /// Name of the leader election Lease.
    #[arg(long, env = "FLOWER_OPERATOR_LEASE", default_value = "flower-operator")]
    pub lease: String,
    /// Leader election identity; must be unique per replica.
    #[arg(long, env = "POD_NAME", default_value = "flower-operator")]
    pub identity: String,
    /// Default database image for new clusters without spec.image.
    #[arg(long, env = "FLOWER_OPERATOR_NODE_IMAGE", default_value_t = Settings::default().default_image)]
    pub node_image: String,
    /// Listen address for probes and metrics. The default accepts IPv4 and IPv6.
    #[arg(long, env = "FLOWER_OPERATOR_LISTEN", default_value = "[::]:8080")]
    pub listen: String,
    /// Comma-separated KEY=VALUE labels for every PodMonitor that the operator creates.
    #[arg(long, env = "FLOWER_OPERATOR_POD_MONITOR_LABELS", value_delimiter = ',', value_parser = label)]
    pub pod_monitor_labels: Vec<(String, String)>,
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Runs until SIGTERM, or until the Lease is lost.
///
/// # Errors
/// If the process cannot start, or stops for any reason other than SIGTERM.
pub async fn run(args: RunArgs) -> anyhow::Result<()> {
    crate::failpoint::check().map_err(anyhow::Error::msg)?;
    let client = client().await?;
    let ctx = Arc::new(context(&args, client.clone())?);
    let health = Arc::new(Health::default());
    let stop = CancellationToken::new();
    let listener = super::listen::bind(&args.listen)
        .await
        .with_context(|| format!("cannot listen on {} (--listen)", args.listen))?;
    let web = tokio::spawn(web::serve(
        listener,
        Arc::clone(&ctx),
        Arc::clone(&health),
        CancellationToken::new(),
    ));
    let election =
        LeaderElection::new(client.clone(), &args.namespace, &args.lease, &args.identity);
    let work = lead(&args, &ctx, &health, &stop, &election);
    let ended = tokio::select! {
        ended = work => ended,
        ended = web => match ended {
            Ok(()) => Err(anyhow::anyhow!("the health server stopped unexpectedly")),
            Err(error) => Err(error).context("the health server failed"),
        },
        () = terminated(stop.clone()) => {
            // Running reconciliations have had `DRAIN` to finish.
            election.release().await;
            Ok(())
        }
    };
    ctx.metrics.leader(false);
    ended
}

/// An API client with timeouts on all requests.
async fn client() -> anyhow::Result<Client> {
    let config = Config::infer().await.context(
        "cannot find the API server; run in a pod with a service account or set KUBECONFIG",
    )?;
    patient(config).context("cannot create the Kubernetes client")
}

/// A client that tolerates slow responses but detects a server that has silently disappeared.
fn patient(mut config: Config) -> kube::Result<Client> {
    config.read_timeout = Some(SILENCE);
    // Start the read timeout at each request, not at the previous response.
    config.reset_reader_on_write = true;
    // The next reconciliation retries from fresh state. A refused eviction must not be repeated
    // from a stale plan.
    config.default_retry = false;
    let client = ClientBuilder::try_from(config)?;
    Ok(client
        .with_layer(&TimeoutLayer::new(RESPONSE_TIMEOUT))
        .build())
}

fn context(args: &RunArgs, client: Client) -> anyhow::Result<Ctx> {
    Ok(Ctx {
        events: Events::new(client.clone(), Some(args.identity.clone())),
        connect: Arc::new(HttpConnect::new()?),
        metrics: Metrics::new()?,
        settings: Settings {
            default_image: args.node_image.clone(),
            pod_monitor_labels: args.pod_monitor_labels.clone(),
            namespace: args.namespace.clone(),
            ..Settings::default()
        },
        backoff: Backoff::default(),
        refused: Mutex::default(),
        put_off: Mutex::default(),
        pod_monitors: Mutex::default(),
        now: k8s_openapi::jiff::Timestamp::now,
        client,
    })
}

/// Waits for the CRD and the Lease, then runs the controllers; ends when the Lease is lost.
async fn lead(
    args: &RunArgs,
    ctx: &Arc<Ctx>,
    health: &Arc<Health>,
    stop: &CancellationToken,
    election: &LeaderElection,
) -> anyhow::Result<()> {
    let namespaces = namespaces(args);
    wait_for_crd(&ctx.client, &namespaces, health).await;
    health.standby();
    let work = async {
        ctx.metrics.leader(true);
        health.alive();
        tracing::info!(identity = %args.identity, "acquired the lease");
        let controllers = join_all(namespaces.iter().map(|namespace| {
            controller::run(
                Arc::clone(ctx),
                namespace.clone(),
                Arc::clone(health),
                stop.clone(),
            )
        }));
        let tenants = |namespace| partitions::run(Arc::clone(ctx), namespace);
        tokio::select! {
            _ = controllers => Ok(()),
            _ = join_all(namespaces.iter().cloned().map(tenants)) => Ok(()),
            error = probe(&ctx.client, &namespaces, health) => Err(error),
        }
    };
    match election.with_lease(work).await {
        // The controllers drained after SIGTERM.
        Some(Ok(())) if stop.is_cancelled() => Ok(()),
        Some(Err(error)) => Err(error),
        Some(Ok(())) => bail!("the controllers stopped unexpectedly"),
        // Another replica leads, so this process must stop acting.
        None => bail!("the lease was lost"),
    }
}

fn namespaces(args: &RunArgs) -> Vec<Option<String>> {
    let named: Vec<Option<String>> = args
        .watch_namespaces
        .iter()
        .map(|one| one.trim())
        .filter(|one| !one.is_empty())
        .map(|one| Some(one.to_owned()))
        .collect();
    if named.is_empty() { vec![None] } else { named }
}

fn clusters(client: &Client, namespace: Option<&str>) -> Api<FlowerCluster> {
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

/// Retries listing FlowerClusters until the CRD exists and reading is permitted.
async fn wait_for_crd(client: &Client, namespaces: &[Option<String>], health: &Health) {
    let first = namespaces.first().cloned().flatten();
    let api = clusters(client, first.as_deref());
    let one = ListParams::default().limit(1);
    // List only metadata. A malformed object is reported by its own reconciliation.
    while let Err(error) = api.list_metadata(&one).await {
        let why = match &error {
            kube::Error::Api(status) if status.is_not_found() => {
                "the FlowerCluster CRD is not installed; install the chart flower-crds or apply install.yaml".to_owned()
            }
            other => format!("FlowerClusters cannot be listed: {other}"),
        };
        tracing::warn!("{why}");
        health.no_crd(why);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Probes the API server periodically, so that `/readyz` detects an unresponsive one even when
/// there is no FlowerCluster to reconcile.
///
/// Returns when the resource version decreases, as after an etcd restore. Watches would then miss
/// every change until it has caught up, so the process must restart.
async fn probe(client: &Client, namespaces: &[Option<String>], health: &Health) -> anyhow::Error {
    let first = namespaces.first().cloned().flatten();
    let api = clusters(client, first.as_deref());
    let mut highest = 0;
    loop {
        let params = ListParams::default().limit(1);
        let request = api.list_metadata(&params);
        match tokio::time::timeout(PROBE, request).await {
            Ok(Ok(list)) => {
                health.alive();
                let version = list
                    .metadata
                    .resource_version
                    .and_then(|text| text.parse::<u64>().ok());
                if let Some(version) = version.filter(|version| *version < highest) {
                    return anyhow::anyhow!(
                        "the API server's resource version went back from {highest} to {version}, probably because etcd was restored; restarting to read all objects again"
                    );
                }
                highest = version.unwrap_or(highest);
            }
            Ok(Err(error)) => tracing::warn!(%error, "the API server health check failed"),
            Err(_) => tracing::warn!("the API server health check timed out"),
        }
        tokio::time::sleep(PROBE).await;
    }
}

/// Cancels `stop` on SIGTERM or SIGINT, and returns `DRAIN` later.
async fn terminated(stop: CancellationToken) {
    let mut term = match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
        Ok(term) => term,
        Err(error) => {
            tracing::error!(%error, "cannot install the SIGTERM handler");
            return std::future::pending().await;
        }
    };
    tokio::select! {
        _ = term.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    tracing::info!("stopping");
    stop.cancel();
    tokio::time::sleep(DRAIN).await;
}

#[cfg(test)]
mod tests {
    use tokio::{net::TcpListener, time::Instant};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_decreasing_resource_version_stops_the_process() {
        let mut versions = ["9", "120", "120", "opaque", "130", "95"].into_iter();
        let server = tower::service_fn(move |_: http::Request<kube::client::Body>| {
            let list = serde_json::json!({ "metadata": { "resourceVersion": versions.next().unwrap() }, "items": [] });
            let body = kube::client::Body::from(list.to_string().into_bytes());
            std::future::ready(Ok::<_, std::convert::Infallible>(http::Response::new(body)))
        });
        let error = probe(&Client::new(server, "shop"), &[None], &Health::default()).await;
        assert!(error.to_string().contains("from 130 to 95"), "{error}");
    }

    /// Simulates a load balancer whose API server has vanished: connections open, but nothing
    /// responds.
    #[tokio::test(start_paused = true)]
    async fn the_response_timeout_fires_before_the_read_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let address = listener.local_addr().expect("has an address");
        let mut config = Config::new(format!("http://{address}").parse().expect("a URI"));
        config.connect_timeout = None;
        let client = patient(config).expect("makes a client");
        let started = Instant::now();
        let request = clusters(&client, None).list(&ListParams::default()).await;
        assert!(
            matches!(request, Err(kube::Error::Service(_))),
            "{request:?}"
        );
        assert!(started.elapsed() >= RESPONSE_TIMEOUT);
        assert!(started.elapsed() < SILENCE);
    }
}
