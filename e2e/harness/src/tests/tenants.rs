//! FlowerPartitions create, limit, move, adopt and delete tenants while those are written to.

use anyhow::{Context, Result, ensure};
use kube::api::DeleteParams;
use serde_json::{Value, json};

use super::{
    Test,
    loaded::{Load, ledger},
    operator_killed,
};
use crate::cluster::{Fixture, condition};
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::tenant;
use crate::workload::{CallResponse, Caller, Workload};

/// The `tenants` test.
pub const TEST: Test = Test {
    name: "tenants",
    description: "FlowerPartitions adopt, move, limit and delete tenants under load and across an operator kill; bad ones lose nothing; the namespace can be deleted",
    run: |fixture| Box::pin(run(fixture)),
};

const KIND: &str = "FlowerPartition";

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"groups": 2, "replicas": 1});
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let work = tenant::start(&flower, "acme", 0).await?;
    step("adoption and move", adopt_and_move(&flower, &work)).await?;
    step("bad input", bad_input(&flower)).await?;
    step("quota and deletion", limit_and_delete(&flower)).await?;
    work.wait_for_writes().await?;
    let writes = work.finish().await?.acknowledged();
    let load = load.finish().await?;
    step("namespace deletion", delete_namespace(&flower)).await?;
    Ok(format!(
        "{writes} writes of an adopted and moved tenant stored exactly once; in partition _: {load}"
    ))
}

/// Applies a FlowerPartition of the cluster, unless `spec` names another.
pub async fn declare(flower: &Flower, name: &str, mut spec: Value) -> Result<Value> {
    if spec["clusterName"].is_null() {
        spec["clusterName"] = json!(flower.name);
    }
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": KIND,
        "metadata": {"name": name}, "spec": spec,
    });
    flower.fixture.apply(&object).await
}

/// Waits until `Ready` has this reason at the current generation, and returns the status.
pub async fn reaches(flower: &Flower, name: &str, reason: &str) -> Result<Value> {
    wait_for(&format!("{name} reports {reason}"), || async {
        let object = flower.fixture.get(KIND, name).await?;
        let ready = condition(&object, "Ready").context("it has no condition")?;
        ensure!(
            ready["reason"] == reason
                && ready["observedGeneration"] == object["metadata"]["generation"],
            "{ready}"
        );
        Ok(object["status"].clone())
    })
    .await
}

/// Adds a row of 90 kB to a partition, as a client that no workload uses.
pub async fn add_row(flower: &Flower, partition: &str, seq: u32) -> Result<CallResponse> {
    let caller = Caller::of(flower).await?.within(partition);
    let row = json!({"client": 999, "seq": seq, "note": "x".repeat(90_000)});
    let key = uuid::Uuid::now_v7().to_string();
    caller.mutate("add", &key, &row).await
}

async fn adopt_and_move(flower: &Flower, work: &Workload) -> Result<()> {
    let fixture = &flower.fixture;
    declare(flower, "acme", json!({"deletionPolicy": "Delete"})).await?;
    let status = reaches(flower, "acme", "AsDesired").await?;
    ensure!(status["group"] == 0, "{status}");
    let spec = json!({"group": 1, "deletionPolicy": "Delete"});
    declare(flower, "acme", spec).await?;
    operator_killed::kill(&fixture.cluster).await?;
    reaches(flower, "acme", "AsDesired").await?;
    work.wait_for_writes().await?;
    let get = format!(
        "-n {} get flowerpartitions --no-headers --field-selector spec.clusterName=db",
        fixture.namespace
    );
    let get = Vec::from_iter(get.split(' '));
    let table = fixture.cluster.kubectl(&get).await?;
    let cells = Vec::from_iter(table.split_whitespace());
    ensure!(
        matches!(cells[..], ["acme", "db", "1", _, unit, "Active", "True", ..] if unit.ends_with('B')),
        "{table}"
    );
    Ok(())
}

/// Ends without any FlowerPartition for `acme`, whose writers must not notice.
async fn bad_input(flower: &Flower) -> Result<()> {
    let fixture = &flower.fixture;
    for (name, spec, reason) in [
        ("lost", json!({"clusterName": "none"}), "ClusterMissing"),
        ("far", json!({"group": 9}), "UnknownGroup"),
        (
            "twin",
            json!({"partitionName": "acme"}),
            "DuplicatePartition",
        ),
    ] {
        declare(flower, name, spec).await?;
        reaches(flower, name, reason).await?;
    }
    for (name, spec) in [
        ("a.b", json!({})),
        ("zero", json!({"quota": {"callsPerSecond": 0}})),
        ("far", json!({"clusterName": "other"})),
        ("twin", json!({"partitionName": "other"})),
    ] {
        let accepted = declare(flower, name, spec.clone()).await.is_ok();
        ensure!(!accepted, "the API server accepted {name}: {spec}");
    }
    remove(flower, "acme").await?;
    reaches(flower, "twin", "AsDesired").await?;
    remove(flower, "twin").await?;
    fixture.delete(KIND, "far").await
}

async fn limit_and_delete(flower: &Flower) -> Result<()> {
    let spec = |size| json!({"quota": {"storedBytes": size}, "deletionPolicy": "Delete"});
    for (size, status) in [("50Ki", 409), ("1Mi", 200)] {
        declare(flower, "trial", spec(size)).await?;
        reaches(flower, "trial", "AsDesired").await?;
        let response = add_row(flower, "trial", 0).await?;
        ensure!(response.status == status, "{size}: {}", response.body);
    }
    remove(flower, "trial").await?;
    let response = add_row(flower, "trial", 1).await?;
    let code = &response.body["code"];
    ensure!(code == "unknown-partition", "{}", response.body);
    Ok(())
}

/// A hibernated cluster cannot delete the data, which must not hold the namespace.
async fn delete_namespace(flower: &Flower) -> Result<()> {
    let fixture = &flower.fixture;
    declare(flower, "last", json!({"deletionPolicy": "Delete"})).await?;
    reaches(flower, "last", "AsDesired").await?;
    flower.change(json!({"hibernated": true})).await?;
    reaches(flower, "last", "Hibernated").await?;
    let namespaces = fixture.cluster.all("Namespace");
    namespaces
        .delete(&fixture.namespace, &DeleteParams::default())
        .await?;
    wait_for("the namespace is gone", || async {
        let left = namespaces.get_opt(&fixture.namespace).await?;
        ensure!(left.is_none(), "it is still there");
        Ok(())
    })
    .await
}

/// Deletes a FlowerPartition, and waits until it is gone.
pub async fn remove(flower: &Flower, name: &str) -> Result<()> {
    flower.fixture.delete(KIND, name).await?;
    wait_for(&format!("{name} is gone"), || async {
        let left = flower.fixture.find(KIND, name).await?;
        ensure!(left.is_none(), "{left:?}");
        Ok(())
    })
    .await
}
