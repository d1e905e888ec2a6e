//! A named partition with writers of its own, which call the ledger through the cluster's Service.

use std::time::Duration;

use anyhow::{Result, ensure};
use flower_api::{
    ids::GroupId,
    partitions::{Placement, path},
    ports,
};
use http_body_util::Full;
use serde_json::json;

use crate::flower::Flower;
use crate::http::{http1, send};
use crate::progress::{WAIT_LIMIT, wait_for};
use crate::workload::{Caller, Workload};

/// Creates a partition in `group`.
pub async fn create(flower: &Flower, name: &str, group: u32) -> Result<()> {
    place(flower, path::PARTITIONS, name, group).await
}

/// Creates a partition in `group` and waits until its writers are served.
pub async fn start(flower: &Flower, name: &str, group: u32) -> Result<Workload> {
    create(flower, name, group).await?;
    let work = Workload::through(
        Caller::of(flower).await?.within(name),
        2,
        Duration::from_millis(50),
    );
    work.wait_for_writes().await?;
    Ok(work)
}

/// Moves a partition and waits until the move is complete.
pub async fn relocate(flower: &Flower, name: &str, group: u32) -> Result<()> {
    place(flower, path::MOVE, name, group).await
}

/// The admin URL of the first pod.
pub async fn admin_url(flower: &Flower) -> Result<String> {
    Ok(format!(
        "http://{}:{}",
        flower.address(&flower.pod(0)).await?,
        ports::ADMIN
    ))
}

async fn place(flower: &Flower, path: &str, name: &str, group: u32) -> Result<()> {
    let token = flower.token("admin").await?;
    wait_for(&format!("partition {name} is in group {group}"), || async {
        let request = http::Request::post(admin_url(flower).await? + path)
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json")
            .body(Full::from(
                json!({"name": name, "group": group}).to_string(),
            ))?;
        let (status, body) = send(&http1(), request, WAIT_LIMIT).await?;
        ensure!(
            status.is_success()
                && serde_json::from_str::<Placement>(&body)?.group == GroupId(group),
            "{status}: {body}"
        );
        Ok(())
    })
    .await
}
