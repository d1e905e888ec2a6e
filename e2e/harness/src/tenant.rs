//! A named partition with writers of its own, which call the ledger through the cluster's Service.

use std::time::Duration;

use anyhow::{Result, ensure};
use flower_api::{
    ids::GroupId,
    partitions::{Placement, path},
    transport::{AdminRequest, TimeoutClass},
};
use serde_json::json;

use crate::flower::{Flower, admin_endpoint};
use crate::progress::wait_for;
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

async fn place(flower: &Flower, path: &'static str, name: &str, group: u32) -> Result<()> {
    let admin = flower.admin(&flower.token("admin").await?).await?;
    wait_for(&format!("partition {name} is in group {group}"), || async {
        let at = admin_endpoint(&flower.fixture.get("Pod", &flower.pod(0)).await?)?;
        let body = json!({"name": name, "group": group});
        let request = AdminRequest::with(&at, path, TimeoutClass::Long, &body)?;
        let placed: Placement = admin.exchange(&at, request).await?.decoded(&at)?;
        ensure!(placed.group == GroupId(group), "{placed:?}");
        Ok(())
    })
    .await
}
