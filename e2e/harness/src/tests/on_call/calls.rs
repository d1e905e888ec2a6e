//! Calls that go wrong through their caller's fault, and through the cluster's.

use std::time::Duration;

use anyhow::{Result, ensure};
use flower_api::ports::CLIENT;
use serde_json::json;
use tokio::{io::AsyncWriteExt, net::TcpStream, time::sleep};

use super::screens::Screens;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Caller;

pub const APP: &str = r#"
export const broken = query(() => { throw new Error("a bug"); });
"#;

/// More bodies of this size than a node reserves memory for.
const BODY_BYTES: usize = 1_000_000;
const BODIES: usize = 60;
/// Above the default threshold of FlowerCallsSlow.
const DELAY: Duration = Duration::from_secs(3);

pub async fn mistakes(screens: Screens<'_>) -> Result<()> {
    let caller = Caller::of(screens.0).await?;
    wait_for("most calls are mistakes", || async {
        for name in ["page", "unknown"].repeat(50) {
            let response = caller.send(&format!("/v1/p/_/q/{name}"), &[], &json!({})).await?;
            ensure!([400, 404].contains(&response.status), "{}", response.body);
        }
        // The offset gives the rules time to see them.
        let rate = |outcome| format!(
            r#"sum(rate(flower_client_calls_total{{namespace="$namespace", outcome="{outcome}"}}[3m] offset 10s))"#
        );
        let most = screens.query(&format!("{} > {}", rate("refused"), rate("ok"))).await?;
        ensure!(!most.is_empty(), "not yet");
        Ok(())
    })
    .await?;
    let raised = screens
        .alerts("FlowerCallsFailing|FlowerOverloaded")
        .await?;
    ensure!(raised.is_empty(), "{raised:?}");
    Ok(())
}

pub async fn faults(screens: Screens<'_>) -> Result<()> {
    let caller = Caller::of(screens.0).await?;
    wait_for("the three alerts on calls are raised", || async {
        for _ in 0..100 {
            caller.send("/v1/p/_/q/broken", &[], &json!({})).await?;
        }
        exhaust_memory(screens.0).await?;
        let counted = r#"flower_overloaded_requests_total{namespace="$namespace"} > 0"#;
        ensure!(!screens.query(counted).await?.is_empty(), "none is counted");
        for alert in ["FlowerCallsFailing", "FlowerCallsSlow", "FlowerOverloaded"] {
            ensure!(!screens.alerts(alert).await?.is_empty(), "{alert} is not");
        }
        Ok(())
    })
    .await
}

/// Announces large bodies to one pod. The first calls hold its memory for requests, so the later
/// ones wait until their deadline, and are then refused.
async fn exhaust_memory(flower: &Flower) -> Result<()> {
    let address = format!("{}:{CLIENT}", flower.address(&flower.pod(0)).await?);
    let token = flower.token("client").await?;
    let mut connections = Vec::new();
    for deadline in [DELAY * 3, DELAY] {
        let head = format!(
            "POST /v1/p/_/q/ping HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\
             content-type: application/json\r\ncontent-length: {BODY_BYTES}\r\nflower-deadline-ms: {}\r\n\r\n",
            deadline.as_millis()
        );
        for _ in 0..BODIES {
            let mut connection = TcpStream::connect(&address).await?;
            connection.write_all(head.as_bytes()).await?;
            connections.push(connection);
        }
    }
    sleep(DELAY * 2).await;
    Ok(())
}
