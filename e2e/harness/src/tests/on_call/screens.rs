//! What the person on call looks at: the plugin, the events, the alerts and the cluster dashboard.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::flower::Flower;
use crate::paths::root;
use crate::progress::wait_for;
use crate::tests::{metrics, plugin::plugin};

#[derive(Clone, Copy)]
pub struct Screens<'a>(pub &'a Flower);

impl Screens<'_> {
    /// Waits until `kubectl flower status` prints `text`, with any spacing.
    pub async fn status(self, text: &str) -> Result<()> {
        wait_for(&format!("the plugin says '{text}'"), || async {
            let shown = plugin(&self.0.fixture, &root(), "status db").await?;
            let words = Vec::from_iter(shown.split_whitespace()).join(" ");
            ensure!(words.contains(text), "it says {shown}");
            Ok(())
        })
        .await
    }

    /// The messages of the warnings about changes of leader.
    pub async fn failovers(self) -> Result<Vec<String>> {
        let mut events = self.0.fixture.list("Event", "").await?;
        events.retain(|event| event["reason"] == "FailedOver" && event["type"] == "Warning");
        Ok(Vec::from_iter(
            events.iter().map(|event| event["message"].to_string()),
        ))
    }

    /// Waits until a tile shows exactly these `NAME=VALUE`, in alphabetical order.
    pub async fn tile(self, title: &str, expected: &[&str]) -> Result<()> {
        wait_for(&format!("{title} shows {expected:?}"), || async {
            let shown = self.read_tile(title).await?;
            ensure!(shown == expected, "it shows {shown:?}");
            Ok(())
        })
        .await
    }

    /// Waits until the dashboard shows that an alert fires.
    pub async fn fires(self, alert: &str) -> Result<()> {
        wait_for(&format!("{alert} is on the dashboard"), || async {
            let shown = self.read_tile("Firing alerts").await?;
            ensure!(shown.contains(&format!("{alert}=1")), "it shows {shown:?}");
            Ok(())
        })
        .await
    }

    /// Waits until an alert is pending or firing.
    pub async fn raised(self, alert: &str) -> Result<()> {
        wait_for(&format!("{alert} is raised"), || async {
            ensure!(!self.alerts(alert).await?.is_empty(), "it is not");
            Ok(())
        })
        .await
    }

    /// Waits until no alert whose name matches is pending or firing.
    pub async fn cleared(self, pattern: &str) -> Result<()> {
        wait_for(&format!("{pattern} has ended"), || async {
            let found = self.alerts(pattern).await?;
            ensure!(found.is_empty(), "{found:?}");
            Ok(())
        })
        .await
    }

    /// The active alerts about the cluster, or about the operator, which have no namespace.
    pub async fn alerts(self, pattern: &str) -> Result<Vec<Value>> {
        self.query(&format!(
            r#"ALERTS{{alertname=~"{pattern}", namespace=~"$namespace|"}}"#
        ))
        .await
    }

    /// Fails if the cluster has had an alert with these labels in the past `period`.
    pub async fn never(self, labels: &str, period: Duration) -> Result<()> {
        let seconds = period.as_secs().max(1);
        let series = format!(r#"ALERTS{{{labels}, namespace="$namespace"}}[{seconds}s]"#);
        let found = self.query(&series).await?;
        ensure!(found.is_empty(), "{}", Value::from(found));
        Ok(())
    }

    pub async fn query(self, expression: &str) -> Result<Vec<Value>> {
        let expression = metrics::filled(expression, &self.0.fixture.namespace, &self.0.name);
        let mut found = metrics::query("query", &[("query", &expression)]).await?;
        Ok(serde_json::from_value(found["result"].take())?)
    }

    async fn read_tile(self, title: &str) -> Result<Vec<String>> {
        let file = root().join("charts/flower-operator/dashboards/cluster.json");
        let dashboard: Value = serde_json::from_slice(&std::fs::read(file)?)?;
        let mut panels = dashboard["panels"].as_array().into_iter().flatten();
        let panel = panels.find(|panel| panel["title"] == title);
        let target = &panel.context("there is no such tile")?["targets"][0];
        let mut shown = Vec::new();
        for series in self.query(text(&target["expr"])).await? {
            let legend = text(&target["legendFormat"]).split("{{");
            let name = String::from_iter(legend.map(|part| match part.split_once("}}") {
                Some((label, rest)) => format!("{}{rest}", text(&series["metric"][label])),
                None => part.to_owned(),
            }));
            shown.push(format!("{}={}", name.trim(), text(&series["value"][1])));
        }
        shown.sort();
        Ok(shown)
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
