//! A bundle whose new index does not fit waits for larger volumes.

use anyhow::{Context, Result, ensure};
use flower_api::limits::MIB;
use serde_json::json;

use super::{BULK, batches, ensure_one_expansion, event};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::tests::{
    Test,
    conditions::reported,
    loaded::{self, Load},
    plugin::plugin,
};

/// The test.
pub const TEST: Test = Test {
    name: "deployment-space",
    description: "a bundle that cannot fit is predicted and held, and deployed once autoGrow has enlarged the volumes",
    run: |fixture| Box::pin(run(fixture)),
};

/// The entries of these indexes take more than a volume of 300 MiB has left.
fn indexes() -> String {
    let index = |n| format!(r#"byText{n}: ["n", "text"]"#);
    format!(
        r#"byN: ["n"], {}"#,
        Vec::from_iter((0..12).map(index)).join(", ")
    )
}

/// [`BULK`] with unrelated texts, so that the state file cannot store one as a delta of another.
/// They stay below 1 KiB, beyond which the manual says that the disk figure can be low.
fn unrelated_rows() -> String {
    let random = r#"Array.from({ length: 50 }, noise).join("")"#;
    BULK.replace("text.slice(i * 10, i * 10 + 1500)", random)
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"replicas": 1, "storage": {"size": "300Mi", "storageClassName": "flower-expandable"}});
    let load = Load::extended(&flower, 2, spec, &unrelated_rows()).await?;
    batches(&flower, "fill", 150).await?;
    let next = loaded::app(&unrelated_rows().replace(r#"byN: ["n"]"#, &indexes())).await?;
    let folder = tempfile::tempdir()?;
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "ledger"}, "data": {"app.js": next}});
    std::fs::write(folder.path().join("app.json"), map.to_string())?;
    let planned = plugin(&fixture, folder.path(), "plan -f app.json").await;
    let planned = format!("{planned:#?}");
    ensure!(
        planned.contains("Refused: holds the bundle")
            && planned.contains("bulk.byText7 adds about"),
        "{planned}"
    );
    flower.bundle(&next).await?;
    reported(&flower, "Stalled", "NoRoomForApp", "spec.storage.size").await?;
    let status = flower.object().await?["status"]["appGrowth"].take();
    let predicted = status["groups"][0]["storedBytes"].as_u64();
    let predicted = predicted.context("the status has no prediction")?;
    let before = flower.wait_leader().await?.1.footprint.stored_bytes;
    let growing = json!({"storage": {"autoGrow": {"maxSize": "2Gi"}}});
    flower.change(growing).await?;
    event(&flower, "GrowingVolumes").await?;
    flower.ready().await?;
    let size = ensure_one_expansion(&flower, &flower.pod(0)).await?;
    let measured = flower.wait_leader().await?.1.footprint.stored_bytes - before;
    ensure!(
        predicted.abs_diff(measured) < measured / 4,
        "{predicted} bytes were predicted, and {measured} measured"
    );
    let footprint = plugin(&fixture, folder.path(), "footprint db").await?;
    ensure!(footprint.contains("bulk.byText7"), "{footprint}");
    let [predicted, measured] = [predicted, measured].map(|bytes| bytes / MIB);
    Ok(format!(
        "{predicted} MiB predicted, {measured} MiB measured, on a volume of {size}; {}",
        load.finish().await?
    ))
}
