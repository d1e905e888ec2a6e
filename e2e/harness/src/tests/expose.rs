//! The routes of `spec.expose` carry calls and watches, through Traefik on loopback.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use flower_api::ports;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::Test;
use super::conditions::reported;
use super::loaded::{self, Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::{root, target};
use crate::programs::on_path;
use crate::progress::{WAIT_LIMIT, wait_for};
use crate::report::Unavailable;
use crate::run::run_in;

/// The `expose` test.
pub const TEST: Test = Test {
    name: "expose",
    description: "calls and watches pass through Traefik with an Ingress and then an HTTPRoute, under load; removed routes close",
    run: |fixture| Box::pin(run(fixture)),
};

const GATEWAY_API: &str = "sigs.k8s.io/gateway-api@v1.7.1";
const PORT: u16 = 18_380;

/// Installs the Gateway API's CRDs from its Go module.
pub async fn install_gateway_api(fixture: &Fixture) -> Result<()> {
    let download = ["mod", "download", "-json", GATEWAY_API];
    let module = run_in(&std::env::temp_dir(), &[], "go", &download).await?;
    let module: Value = serde_json::from_str(&module)?;
    let folder = module["Dir"].as_str().context("go reports no folder")?;
    let (cluster, crds) = (&fixture.cluster, format!("{folder}/config/crd/standard"));
    // The API server allows a write 34 seconds, which on a busy host is too little for these schemas.
    let apply = ["apply", "--server-side", "-f", &crds];
    wait_for("the Gateway API's CRDs", || cluster.kubectl(&apply)).await?;
    let routes = "crd/httproutes.gateway.networking.k8s.io";
    let established = "--for=condition=Established";
    cluster
        .kubectl(&["wait", established, "--timeout=10m", routes])
        .await?;
    Ok(())
}

/// All three kinds of routes.
pub fn all_routes() -> Value {
    json!({
        "allowPlaintext": true,
        "ingress": {"host": "localhost"},
        "httpRoute": {"parentRefs": [{"name": "edge"}], "hostnames": ["localhost"]},
        "loadBalancer": {
            "sourceRanges": ["192.0.2.0/24"],
            "externalTrafficPolicy": "Local",
            "className": "example.com/none",
        },
    })
}

async fn run(fixture: Fixture) -> Result<String> {
    if !on_path("traefik") && !on_path("micromamba") {
        return Err(
            Unavailable("needs traefik on the PATH, or micromamba to install it".into()).into(),
        );
    }
    install_gateway_api(&fixture).await?;
    let _proxy = start_proxy(&fixture).await?;
    let (flower, routes) = (Flower::new(&fixture, "db"), all_routes());
    let spec =
        json!({"replicas": 3, "expose": {"allowPlaintext": true, "ingress": routes["ingress"]}});
    flower.apply_app(&loaded::app("").await?, spec).await?;
    flower.ready().await?;
    let (url, pods) = (
        format!("http://localhost:{PORT}"),
        flower.incarnations().await?,
    );
    wait_for_proxy(&url, true).await?;
    let load = Load::through(&flower, 8, &url, None).await?;
    watch(&flower, &url).await?;

    flower.change(json!({"expose": routes})).await?;
    acceptance(&flower).await?;
    flower.change(json!({"expose": {"ingress": null}})).await?;
    flower.ready().await?;
    ensure!(
        fixture.find("Ingress", "db").await?.is_none(),
        "the Ingress is still there"
    );
    load.wait_for_writes().await?;
    watch(&flower, &url).await?;
    // The local Kubernetes has no load balancers, so only the Service's own address can be tested.
    let service = fixture.get("Service", "db-external").await?;
    ensure!(
        service["spec"]["externalTrafficPolicy"] == "Local",
        "{service}"
    );
    let address = service["spec"]["clusterIP"]
        .as_str()
        .context("no address")?;
    watch(&flower, &format!("http://{address}:{}", ports::CLIENT)).await?;
    let summary = load.finish().await?;

    flower.change(json!({"expose": null})).await?;
    wait_for_proxy(&url, false).await?;
    ensure!(flower.incarnations().await? == pods, "a pod restarted");
    Ok(summary)
}

/// `RouteAccepted` follows the Gateways, and `omitTimeouts` removes the field.
async fn acceptance(flower: &Flower) -> Result<()> {
    reported(flower, "RouteAccepted", "RouteAttached", "").await?;
    let route = |route: Value| json!({"expose": {"httpRoute": route}});
    let parents = json!([{"name": "edge"}, {"name": "typo"}]);
    flower
        .change(route(json!({"parentRefs": parents, "omitTimeouts": true})))
        .await?;
    reported(flower, "RouteAccepted", "RoutePending", "Gateway typo").await?;
    let live = flower.fixture.get("HTTPRoute", "db").await?;
    ensure!(live["spec"]["rules"][0]["timeouts"].is_null(), "{live}");
    flower
        .change(route(json!({"parentRefs": [parents[0]]})))
        .await?;
    reported(flower, "RouteAccepted", "RouteAttached", "").await
}

async fn start_proxy(fixture: &Fixture) -> Result<Child> {
    let version = "gateway.networking.k8s.io/v1";
    let class = serde_json::from_value(json!({
        "apiVersion": version, "kind": "GatewayClass", "metadata": {"name": "traefik"},
        "spec": {"controllerName": "traefik.io/gateway-controller"},
    }))?;
    let classes = fixture.cluster.all("GatewayClass");
    if classes.get_opt("traefik").await?.is_none() {
        classes.create(&Default::default(), &class).await?;
    }
    let listener = json!({"name": "web", "protocol": "HTTP", "port": PORT});
    let gateway = json!({
        "apiVersion": version, "kind": "Gateway", "metadata": {"name": "edge"},
        "spec": {"gatewayClassName": "traefik", "listeners": [listener]},
    });
    fixture.apply(&gateway).await?;
    let paths = &fixture.cluster.paths;
    Command::new(root().join("e2e/harness/with-tool"))
        .args([
            "traefik",
            "--global.checknewversion=false",
            "--log.level=INFO",
        ])
        .arg(format!("--entrypoints.web.address=127.0.0.1:{PORT}"))
        .args(["ingress", "gateway"].map(|kind| {
            format!(
                "--providers.kubernetes{kind}.namespaces={}",
                fixture.namespace
            )
        }))
        .env("KUBECONFIG", paths.kubeconfig("admin"))
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(paths.log("traefik"))?)
        .kill_on_drop(true)
        .spawn()
        .context("starting Traefik")
}

/// Waits until the proxy has a route to Flower, or until it has none.
async fn wait_for_proxy(url: &str, routed: bool) -> Result<()> {
    wait_for("the proxy follows the spec", || async {
        let request = http::Request::post(format!("{url}/v1/p/_/q/get")).body(Default::default())?;
        let (status, body) = crate::http::send(&crate::http::http1(), request, WAIT_LIMIT).await?;
        // Flower refuses the request because it has no token.
        ensure!(
            status.as_u16() == if routed { 401 } else { 404 },
            "{status}: {body}"
        );
        Ok(())
    })
    .await
}

/// Checks that a watch delivers updates while its response is still open.
async fn watch(flower: &Flower, url: &str) -> Result<()> {
    let mut child = Command::new(target().join("debug/flower"))
        .args([
            "watch",
            "get",
            r#"{"key": "k0"}"#,
            "--output",
            "json",
            "--url",
            url,
        ])
        .env("FLOWER_TOKEN", flower.token("client").await?)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    for _ in 0..3 {
        let line = tokio::time::timeout(WAIT_LIMIT, lines.next_line()).await;
        let line = line.with_context(|| format!("no update through {url}"))??;
        let update: Value = serde_json::from_str(&line.context("the watch ended")?)?;
        ensure!(update["revision"].is_u64(), "not an update: {update}");
    }
    Ok(())
}
