//! Prometheus, configured from the PodMonitors, has every documented metric, every dashboard panel
//! shows data, and the metric names are well formed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_e2e_setup::debian::PROMETHEUS;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::Test;
use crate::cluster::Fixture;
use crate::deploy::OPERATOR_NAMESPACE;
use crate::flower::{Flower, JOBS, LEDGER};
use crate::net::{GATEWAY, PROMETHEUS_PORT};
use crate::paths::root;
use crate::progress::wait_for;
use crate::run::run_with_input;
use crate::s3::S3;
use crate::workload::Workload;

/// The `metrics` test.
pub const TEST: Test = Test {
    name: "metrics",
    description: "every documented metric is in Prometheus, every dashboard panel has data, and the names pass promtool",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let server = S3::s3s().await?;
    let store = server.store(&fixture).await?;
    let mut copy = store.clone();
    copy["url"] = json!("s3://backups/copy");
    let spec = json!({
        "monitoring": {"podMonitor": true},
        "tls": {"allowPlaintextClients": true},
        "backup": {
            "store": store, "drillSchedule": "0 4 * * *", "keep": {"daily": 1},
            "copy": {"store": copy},
        },
    });
    flower.apply_app(&format!("{LEDGER}{JOBS}"), spec).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    let documented_metrics = documented_metrics()?;
    let count = wait_for("every promised metric", || async {
        // Other tests' clusters must not supply a metric that this one lacks.
        let own = format!(
            r#"{{namespace=~"{}|{OPERATOR_NAMESPACE}"}}"#,
            fixture.namespace
        );
        let known = query("label/__name__/values", &[("match[]", &own)]).await?;
        let known: BTreeSet<_> = known
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        let there = |name: &String| {
            known.contains(name.as_str()) || known.contains(format!("{name}_bucket").as_str())
        };
        let missing: Vec<_> = documented_metrics
            .iter()
            .filter(|name| !there(name))
            .collect();
        ensure!(missing.is_empty(), "Prometheus does not have {missing:?}");
        Ok(documented_metrics.len())
    })
    .await?;
    let panels = panels(&fixture).await?;
    have_data(&flower, &panels).await?;
    let names = well_formed(&fixture, &flower).await?;
    let history = work.finish().await?;
    oom_kill_is_shown(&flower, &panels).await?;
    flower
        .change(json!({"monitoring": {"podMonitor": false}}))
        .await?;
    wait_for("the PodMonitor is gone", || async {
        let left = fixture.list("PodMonitor", "").await?;
        ensure!(left.is_empty(), "{} are there", left.len());
        Ok(())
    })
    .await?;
    Ok(format!(
        "{count} promised metrics, {} panel queries with data, {names} exporters pass promtool; {} mutations meanwhile",
        panels.len(),
        history.acknowledged()
    ))
}

async fn have_data(flower: &Flower, panels: &[(String, String)]) -> Result<()> {
    // The test `dashboard-pictures` has a standby. The others depend on the kernel.
    let is_optional = |title: &str| ["Standby lag", "CPU throttling", "Pressure"].contains(&title);
    for (title, expression) in panels.iter().filter(|(title, _)| !is_optional(title)) {
        wait_for(&format!("the panel {title} shows data"), || async {
            let expression = filled(expression, &flower.fixture.namespace, &flower.name);
            let result = query("query", &[("query", &expression)]).await?;
            ensure!(
                result["result"]
                    .as_array()
                    .is_some_and(|rows| !rows.is_empty()),
                "{expression} returns nothing"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn oom_kill_is_shown(flower: &Flower, panels: &[(String, String)]) -> Result<()> {
    let (_, expression) = panels
        .iter()
        .find(|(title, _)| title == "OOM kills")
        .context("no OOM panel")?;
    let expression = filled(expression, &flower.fixture.namespace, &flower.name);
    let leader = flower.shows("/leaders", "").await?;
    let follower = flower.pod(usize::from(leader == flower.pod(0)));
    super::oom::provoke(flower, &follower).await?;
    wait_for("the panel shows the OOM kill", || async {
        let shown = query("query", &[("query", &expression)]).await?;
        ensure!(shown["result"][0]["value"][1] == "1", "it shows {shown}");
        Ok(())
    })
    .await
}

/// The metrics that the reference names.
fn documented_metrics() -> Result<BTreeSet<String>> {
    let file = root().join("docs/reference/metrics.md");
    let text =
        std::fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
    let quoted = text
        .split('`')
        .skip(1)
        .step_by(2)
        .map(|name| name.split('{').next().unwrap_or_default());
    // These appear only after a snapshot transfer or many reads, with encryption, or in a standby.
    let optional = [
        "flower_image_bytes",
        "flower_recommended_memory_bytes",
        "flower_backup_keys_missing",
        "flower_standby_lag_seconds",
        // Not every kernel reports these.
        "flower_cpu_periods_total",
        "flower_cpu_throttled_periods_total",
        "flower_cpu_throttled_seconds_total",
        "flower_pressure_seconds_total",
    ];
    let names: BTreeSet<_> = quoted
        .filter(|name| name.starts_with("flower_") && !optional.contains(name))
        .map(str::to_owned)
        .collect();
    ensure!(!names.is_empty(), "{} names no metric", file.display());
    Ok(names)
}

/// Queries Prometheus.
pub async fn query(path: &str, parameters: &[(&str, &str)]) -> Result<Value> {
    let text: Vec<_> = parameters
        .iter()
        .map(|(name, value)| format!("{}={}", escaped(name), escaped(value)))
        .collect();
    let body = crate::http::get(&format!(
        "http://{GATEWAY}:{PROMETHEUS_PORT}/api/v1/{path}?{}",
        text.join("&")
    ))
    .await?;
    let response: Value = serde_json::from_str(&body)?;
    ensure!(response["status"] == "success", "{body}");
    Ok(response["data"].clone())
}

fn escaped(text: &str) -> String {
    text.bytes()
        .map(|byte| {
            if byte.is_ascii_alphanumeric() {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}

/// Every query of every panel of the dashboards in the operator's namespace.
async fn panels(fixture: &Fixture) -> Result<Vec<(String, String)>> {
    let labelled = ListParams::default().labels("grafana_dashboard");
    let maps = fixture
        .cluster
        .api(OPERATOR_NAMESPACE, "ConfigMap")
        .list(&labelled)
        .await?
        .items;
    let mut found = Vec::new();
    for map in &maps {
        for text in map.data["data"]
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(|(_, text)| text.as_str())
        {
            let dashboard: Value = serde_json::from_str(text).context("a dashboard is not JSON")?;
            let mut open = vec![&dashboard];
            while let Some(part) = open.pop() {
                open.extend(part["panels"].as_array().into_iter().flatten());
                for target in part["targets"].as_array().into_iter().flatten() {
                    let title = part["title"].as_str().unwrap_or("untitled").to_owned();
                    found.push((
                        title,
                        target["expr"]
                            .as_str()
                            .context("a target without a query")?
                            .to_owned(),
                    ));
                }
            }
        }
    }
    ensure!(
        !found.is_empty(),
        "there are no panels in {} dashboards",
        maps.len()
    );
    Ok(found)
}

/// A panel's query with the dashboard's variables filled in.
pub fn filled(expression: &str, namespace: &str, cluster: &str) -> String {
    let known = [
        ("$__rate_interval", "1m"),
        ("$__interval", "30s"),
        ("$__range", "5m"),
        ("${namespace}", namespace),
        ("$namespace", namespace),
        ("${cluster}", cluster),
        ("$cluster", cluster),
        ("$kubernetes", ""),
        ("$group", ".*"),
        ("${pod}", ".*"),
        ("$pod", ".*"),
    ];
    known
        .iter()
        .fold(expression.to_owned(), |text, (name, value)| {
            text.replace(name, value)
        })
}

/// Checks each exporter's output with promtool, and returns the number of exporters.
async fn well_formed(fixture: &Fixture, flower: &Flower) -> Result<usize> {
    let node = flower.pods().await?.first().cloned().context("no pod")?;
    let operator = fixture
        .cluster
        .api(OPERATOR_NAMESPACE, "Pod")
        .list(&ListParams::default().labels("app.kubernetes.io/component=operator"))
        .await?
        .items;
    let operator = serde_json::to_value(operator.first().context("no operator")?)?;
    let mut checked = 0;
    for pod in [&node, &operator] {
        let address = pod["status"]["podIP"]
            .as_str()
            .context("a pod without address")?;
        let containers = pod["spec"]["containers"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let ports: Vec<_> = containers
            .iter()
            .flat_map(|container| container["ports"].as_array().cloned().unwrap_or_default())
            .collect();
        let named = |port: &&Value| {
            ["metrics", "admin", "http"]
                .iter()
                .any(|name| port["name"] == *name)
        };
        let port = ports
            .iter()
            .find(named)
            .with_context(|| format!("no port for metrics among {ports:?}"))?;
        let text = crate::http::get(&format!(
            "http://{address}:{}/metrics",
            port["containerPort"]
        ))
        .await?;
        run_with_input(
            PROMETHEUS.program("promtool")?,
            &["check", "metrics"],
            &text,
        )
        .await?;
        checked += 1;
    }
    Ok(checked)
}
