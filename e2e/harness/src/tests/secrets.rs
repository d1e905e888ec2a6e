//! A cluster's tokens appear only in its Secret: not in the logs of nodes, the operator or
//! Kubernetes, nor in any object, event, metric, report or response.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use bytes::Bytes;
use flower_api::ports;
use flower_api::transport::{AdminRequest, TimeoutClass};
use http_body_util::Full;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::Test;
use super::operator_killed::rolled_out;
use crate::cluster::Fixture;
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};
use crate::flower::Flower;
use crate::http::{http1, send};
use crate::progress::wait_for;
use crate::workload::Workload;

/// The `secrets` test.
pub const TEST: Test = Test {
    name: "secrets",
    description: "no token appears in a log, object, event, metric or report after kills, wrong tokens and a rotation",
    run: |fixture| Box::pin(run(fixture)),
};

const SECRET: &str = "db-auth";
/// Tokens that must not leak. The prefix names the key in the Secret; `wrong` is never stored.
const PLANTED: [&str; 6] = [
    "client-QX7c81f0aaPlantedInTheCluster",
    "admin-QX7d92b4bbPlantedInTheCluster",
    "peer-QX7ea3c5ccPlantedInTheCluster",
    "admin-QX7r02e6ddRotatedInTheCluster",
    "peer-QX7r13f7eeRotatedInTheCluster",
    "wrong-QX70c5e7eePlantedInTheCluster",
];
/// Minimum amount of text for the search to be meaningful.
const ENOUGH_BYTES: usize = 200_000;

/// Collected texts, with their sources.
type Written = Vec<(String, String)>;

async fn run(fixture: Fixture) -> Result<String> {
    operator_logs(&fixture, "FLOWER_OPERATOR_LOG=trace").await?;
    let searched = search(&fixture).await;
    operator_logs(&fixture, "FLOWER_OPERATOR_LOG-").await?;
    searched
}

/// Sets or resets the operator's log level.
async fn operator_logs(fixture: &Fixture, level: &str) -> Result<()> {
    let deployment = format!("deployment/{OPERATOR}");
    let set = ["-n", OPERATOR_NAMESPACE, "set", "env", &deployment, level];
    fixture.cluster.kubectl(&set).await?;
    rolled_out(&fixture.cluster).await
}

async fn search(fixture: &Fixture) -> Result<String> {
    let [client, admin, peer, new_admin, new_peer, wrong] = PLANTED;
    apply(fixture, client, admin, peer).await?;
    let flower = Flower::new(fixture, "db");
    flower
        .apply(json!({"replicas": 3, "auth": {"secretName": SECRET}}))
        .await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(50)).await?;
    let mut written = rejections(&flower, wrong).await?;
    let (leader, led) = flower.wait_leader().await?;
    flower.signal(&leader, Signal::SIGKILL).await?;
    wait_for("another term", || async {
        let (_, report) = flower.leader().await?;
        ensure!(report.term > led.term, "still term {}", led.term);
        Ok(())
    })
    .await?;
    // New tokens come before the old ones, as in a rotation.
    let both = |new: &str, old: &str| format!("{new}\n{old}\n");
    apply(
        fixture,
        client,
        &both(new_admin, admin),
        &both(new_peer, peer),
    )
    .await?;
    flower.ready().await?;
    wait_for("nodes take the new tokens", || async {
        let (pod, _) = flower.leader().await?;
        let log = fixture
            .cluster
            .kubectl(&["-n", &fixture.namespace, "logs", &pod])
            .await?;
        ensure!(
            log.contains("tokens reloaded"),
            "{pod} has not logged the reload"
        );
        Ok(())
    })
    .await?;
    let history = work.finish().await?;
    written.extend(all_output(fixture, &flower).await?);
    let bytes: usize = written.iter().map(|(_, text)| text.len()).sum();
    ensure!(
        bytes > ENOUGH_BYTES,
        "only {bytes} bytes were found to search"
    );
    for secret in PLANTED {
        for (place, text) in &written {
            if let Some(form) = found(text, secret) {
                anyhow::bail!("{} is in {place}, as {form}", &secret[..10]);
            }
        }
    }
    controls(fixture, &written).await?;
    Ok(format!(
        "{} tokens in none of {} places, {} KiB; {} mutations meanwhile",
        PLANTED.len(),
        written.len(),
        bytes >> 10,
        history.acknowledged()
    ))
}

async fn apply(fixture: &Fixture, client: &str, admin: &str, peer: &str) -> Result<()> {
    let encoded = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
    fixture
        .apply(&json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": SECRET},
            "data": {"client": encoded(client), "admin": encoded(admin), "peer": encoded(peer)},
        }))
        .await
        .map(drop)
}

/// The ports' responses to wrong and missing tokens.
async fn rejections(flower: &Flower, wrong: &str) -> Result<Written> {
    let mut all = Written::new();
    let service = flower.service().await?;
    for pod in flower.pods().await? {
        let at = crate::flower::admin_endpoint(&pod)?;
        for token in [wrong, ""] {
            let path = "/v1/p/_/q/balance";
            let request = http::Request::post(format!("http://{service}:{}{path}", ports::CLIENT))
                .header("authorization", format!("Bearer {token}"))
                .body(Full::new(Bytes::from_static(b"{}")))?;
            let (status, body) = send(&http1(), request, Duration::from_secs(5)).await?;
            ensure!(!status.is_success(), "{path} with a wrong token: {status}");
            all.push((format!("the response of {path}"), body));
            for path in ["/v1/admin/report", "/v1/admin/nothing"] {
                let request = AdminRequest::with(&at, path, TimeoutClass::Change, &())?;
                let response = flower.admin(token).await?.exchange(&at, request).await?;
                ensure!(response.status >= 400, "{path} takes a wrong token");
                all.push((
                    format!("the response of {path}"),
                    String::from_utf8(response.body)?,
                ));
            }
        }
    }
    Ok(all)
}

/// All readable output of the test's cluster and the operator, except Secrets.
async fn all_output(fixture: &Fixture, flower: &Flower) -> Result<Written> {
    let mut all = Written::new();
    let kinds = [
        "api-resources",
        "--namespaced",
        "--verbs=list",
        "-o",
        "name",
    ];
    let kinds = fixture.cluster.kubectl(&kinds).await?;
    let kinds: Vec<&str> = kinds.lines().filter(|kind| *kind != "secrets").collect();
    ensure!(kinds.contains(&"pods"), "the kinds are {kinds:?}");
    let kinds = kinds.join(",");
    for namespace in [fixture.namespace.as_str(), OPERATOR_NAMESPACE] {
        for what in [&["get", &kinds, "-o", "yaml"][..], &["describe", "pods"]] {
            let args = [&["-n", namespace], what].concat();
            all.push((args.join(" "), fixture.cluster.kubectl(&args).await?));
        }
        let pods = fixture.cluster.api(namespace, "Pod");
        for pod in pods.list(&Default::default()).await?.items {
            let name = pod.metadata.name.clone().unwrap_or_default();
            let logs = ["-n", namespace, "logs", &name, "--all-containers"];
            all.push((
                format!("the log of {name}"),
                fixture.cluster.kubectl(&logs).await?,
            ));
            let before = [&logs[..], &["--previous"]].concat();
            if let Ok(text) = fixture.cluster.kubectl(&before).await {
                all.push((format!("the log of {name} before"), text));
            }
            let pod = serde_json::to_value(pod)?;
            if let Some(page) = metrics(&pod).await? {
                all.push((format!("the metrics of {name}"), page));
            }
        }
    }
    for (pod, report) in flower.reports().await? {
        all.push((
            format!("the report of {pod}"),
            serde_json::to_string(&report)?,
        ));
    }
    for program in crate::status::programs() {
        if let Ok(text) = std::fs::read(fixture.cluster.paths.log(&program)) {
            all.push((
                format!("the log of {program}"),
                String::from_utf8_lossy(&text).into_owned(),
            ));
        }
    }
    Ok(all)
}

/// The metrics of a pod, if it has a port for them.
async fn metrics(pod: &Value) -> Result<Option<String>> {
    let address = pod["status"]["podIP"].as_str();
    let named = |port: &&Value| {
        ["metrics", "admin", "http"]
            .iter()
            .any(|name| port["name"] == *name)
    };
    let ports = pod["spec"]["containers"][0]["ports"].as_array();
    let port = ports.into_iter().flatten().find(named);
    let Some((address, port)) = address.zip(port) else {
        return Ok(None);
    };
    let url = format!("http://{address}:{}/metrics", port["containerPort"]);
    crate::http::get(&url).await.map(Some)
}

/// Finds a token in a text, either verbatim or in base64 or hex.
fn found(text: &str, secret: &str) -> Option<String> {
    let engine = base64::engine::general_purpose::STANDARD_NO_PAD;
    // Preceding bytes shift the base64 alignment, so try all three, without the last two
    // characters.
    let shifted = (0..3).map(|skip| engine.encode(&secret.as_bytes()[skip..]));
    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let forms = shifted
        .map(|form| form[..form.len() - 2].to_owned())
        .chain([secret.to_owned(), hex]);
    forms.into_iter().find(|form| text.contains(form.as_str()))
}

/// Positive controls: the search finds tokens where they are, and the collected texts have the
/// expected contents.
async fn controls(fixture: &Fixture, written: &Written) -> Result<()> {
    let secret = [
        "-n",
        &fixture.namespace,
        "get",
        "secret",
        SECRET,
        "-o",
        "yaml",
    ];
    let secret = fixture.cluster.kubectl(&secret).await?;
    // The first token of each key, which is aligned with the start of its base64 value.
    for token in [PLANTED[0], PLANTED[3], PLANTED[4]] {
        ensure!(
            found(&secret, token).is_some(),
            "the search does not find a token in the Secret"
        );
    }
    for place in [
        "the log of db-g0-0",
        "the log of flower-operator",
        "the metrics of db-g0-0",
        "the metrics of flower-operator",
        "the log of kube-apiserver",
    ] {
        let there = written
            .iter()
            .any(|(name, text)| name.starts_with(place) && !text.is_empty());
        ensure!(there, "nothing of {place} was searched");
    }
    Ok(())
}
