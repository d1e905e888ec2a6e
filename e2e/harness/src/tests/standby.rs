//! A standby follows an encrypted archive, takes over under load, and hands back.

pub mod faults;
pub mod recovery_time;
mod relay;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use serde_json::{Value, json};

use super::{
    Test,
    conditions::reported,
    loaded::{self, Load, ledger},
    metrics, operator_killed,
};
use crate::cluster::{Fixture, condition};
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::tenant;
use crate::workload::{Caller, History, Workload};
use relay::Relay;

/// The test.
pub const TEST: Test = Test {
    name: "standby-switch",
    description: "a standby of two groups refuses a wrong key, follows, and takes over under load, moves and operator crashes; a second promotion is refused, and the old cluster is forced back",
    run: |fixture| Box::pin(run(fixture)),
};

/// The stores and the application that all clusters share.
struct Sites {
    fixture: Fixture,
    store: Value,
    app: String,
}

impl Sites {
    fn archive(&self, name: &str) -> Value {
        let mut store = self.store.clone();
        store["url"] = json!(format!("s3://backups/{name}"));
        json!({"store": store, "encryption": {"secretName": "keys"}})
    }

    async fn create_keys(&self, name: &str) -> Result<()> {
        let key = [(); 2].map(|()| uuid::Uuid::new_v4().into_bytes()).concat();
        let keys = base64::engine::general_purpose::STANDARD.encode(key);
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"keys": keys}});
        self.fixture.apply(&secret).await.map(drop)
    }

    /// Creates a standby that accepts the same tokens as `source`.
    async fn standby(
        &self,
        name: &str,
        source: &Flower,
        replicas: u32,
        keys: &str,
    ) -> Result<Flower> {
        let tokens = self
            .fixture
            .get("Secret", &format!("{}-auth", source.name))
            .await?;
        let secret = format!("{name}-auth");
        let copy = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret}, "data": tokens["data"]});
        self.fixture.apply(&copy).await?;
        let mut restore = self.archive(&source.name);
        (restore["standby"], restore["encryption"]["secretName"]) = (json!("Follow"), json!(keys));
        let spec = json!({
            "groups": 2, "replicas": replicas, "auth": {"secretName": secret},
            "restore": restore, "backup": self.archive(name),
        });
        let flower = Flower::new(&self.fixture, name);
        flower.apply_app(&self.app, spec).await?;
        Ok(flower)
    }

    async fn delete(&self, flower: &Flower) -> Result<()> {
        self.fixture.delete("FlowerCluster", &flower.name).await?;
        wait_for("its objects are gone", || async {
            let label = format!("flowerdb.dev/cluster={}", flower.name);
            for kind in ["Pod", "PersistentVolumeClaim", "Secret"] {
                ensure!(
                    self.fixture.list(kind, &label).await?.is_empty(),
                    "a {kind} remains"
                );
            }
            Ok(())
        })
        .await
    }
}

async fn run(fixture: Fixture) -> Result<String> {
    let server = S3::seaweedfs().await?;
    let sites = Sites {
        store: server.store(&fixture).await?,
        app: loaded::app(ledger()).await?,
        fixture,
    };
    sites.create_keys("keys").await?;
    sites.create_keys("other-keys").await?;
    let east = Flower::new(&sites.fixture, "east");
    let spec = json!({"groups": 2, "backup": sites.archive("east")});
    east.apply_app(&sites.app, spec).await?;
    step("the source", east.ready()).await?;
    let relay = Relay::start(&east).await?;
    let mut load = Load::through(&east, 2, &relay.url, None).await?;
    tenant::create(&east, "acme", 1).await?;
    let caller = Caller::of(&east).await?.at(&relay.url).within("acme");
    let acme = Workload::through(caller, 2, Duration::from_millis(100));

    let west = sites.standby("west", &east, 3, "other-keys").await?;
    let north = sites.standby("north", &east, 1, "keys").await?;
    step("a wrong key", wrong_key(&west, &load)).await?;
    tenant::relocate(&east, "acme", 0).await?;
    step("following", following(&west)).await?;
    step("its metrics", monitored(&west)).await?;
    step("the planned switch", switch(&east, &west, &relay)).await?;
    acme.wait_for_writes().await?;
    load.observe(&west).await?;
    load.wait_for_writes().await?;
    reported(&north, "Following", "StandbyFailed", "has been promoted").await?;
    north
        .change(json!({"restore": {"standby": "ForcePromote"}}))
        .await?;
    reported(&north, "Stalled", "StandbyFailed", "has been promoted").await?;
    west.ready().await?;
    tenant::relocate(&west, "acme", 1).await?;
    let (history, load) = (acme.finish().await?, load.finish().await?);
    let reports = north.all_reports().await?;
    ensure!(
        reports.len() == 2 && reports.values().all(|one| one.identity.cluster.is_none()),
        "two standbys were promoted"
    );
    sites.delete(&north).await?;
    sites.delete(&east).await?;
    step("failing back", fail_back(&sites, &west, &history)).await?;
    Ok(format!(
        "a tenant's {} writes survived two promotions, with a pause of {:.0?} in the planned one; {load}",
        history.acknowledged(),
        history.longest_gap()
    ))
}

/// A standby that cannot read the archive must not stop its source.
async fn wrong_key(standby: &Flower, load: &Load) -> Result<()> {
    standby
        .change(json!({"restore": {"standby": "ForcePromote"}}))
        .await?;
    reported(standby, "Stalled", "StandbyFailed", "needs key").await?;
    load.wait_for_writes().await?;
    let restore = json!({"standby": "Follow", "encryption": {"secretName": "keys"}});
    standby.change(json!({"restore": restore})).await
}

/// Waits until Flux and Argo CD would call the standby healthy.
async fn following(standby: &Flower) -> Result<()> {
    wait_for("the standby is healthy", || async {
        let object = standby.object().await?;
        let status = &object["status"];
        let is = |kind| condition(&object, kind).is_some_and(|one| one["status"] == "True");
        ensure!(
            status["observedGeneration"] == object["metadata"]["generation"],
            "its spec is not yet observed"
        );
        ensure!(is("Ready") && is("Following"), "{}", status["plan"]);
        ensure!(
            !is("Available") && !is("Reconciling") && !is("Stalled"),
            "{}",
            status["conditions"]
        );
        let groups = status["standby"]["groups"]
            .as_array()
            .context("no groups")?;
        let is_verified =
            |group: &Value| group["verifiedRevision"].is_u64() && group["lagSeconds"].is_u64();
        ensure!(
            !groups.is_empty() && groups.iter().all(is_verified),
            "{groups:?}"
        );
        Ok(())
    })
    .await
}

async fn monitored(standby: &Flower) -> Result<()> {
    let labels = format!(
        r#"namespace="{}", flower_cluster="{}""#,
        standby.fixture.namespace, standby.name
    );
    wait_for(
        "both groups report their lag, and no alert is active",
        || async {
            let query = async |text: String| {
                let found = metrics::query("query", &[("query", &text)]).await?;
                anyhow::Ok(found["result"].as_array().cloned().unwrap_or_default())
            };
            let lags = query(format!("flower_standby_lag_seconds{{{labels}}} < 70")).await?;
            ensure!(lags.len() == 2, "{lags:?}");
            let alerts = query(format!("ALERTS{{{labels}}}")).await?;
            ensure!(alerts.is_empty(), "{alerts:?}");
            Ok(())
        },
    )
    .await
}

/// Promotes the standby while a tenant keeps moving, and kills the operator in both phases.
async fn switch(source: &Flower, standby: &Flower, relay: &Relay) -> Result<()> {
    let keep_moving = async {
        for group in [1, 0].into_iter().cycle() {
            // Once the source is superseded, a move stays where it is.
            let _ = tenant::relocate(source, "acme", group).await;
        }
    };
    let promote = async {
        standby
            .change(json!({"restore": {"standby": "Promote"}}))
            .await?;
        standby.shows("/standby/phase", "Promot").await?;
        operator_killed::kill(&standby.fixture.cluster).await?;
        standby.shows("/standby/phase", "Promoted").await?;
        relay.switch(standby).await?;
        operator_killed::kill(&standby.fixture.cluster).await
    };
    tokio::select! {
        () = keep_moving => {}
        promoted = promote => promoted?,
    }
    reported(source, "Available", "Superseded", "was promoted")
        .await
        .map(drop)
}

/// The old cluster becomes the standby, and is forced to take over after the loss of the new one.
async fn fail_back(sites: &Sites, west: &Flower, history: &History) -> Result<()> {
    let east = sites.standby("east", west, 1, "keys").await?;
    following(&east).await?;
    sites.delete(west).await?;
    east.change(json!({"restore": {"standby": "ForcePromote"}}))
        .await?;
    east.shows("/standby/phase", "Promoted").await?;
    let object = east.ready().await?;
    let (promoted, restored) = (&object["status"]["standby"], &object["status"]["restore"]);
    for group in 0..2 {
        let revision = &promoted["groups"][group]["revision"];
        ensure!(
            revision.is_u64() && *revision == restored["groups"][group]["revision"],
            "promoted at {promoted}, but restored {restored}"
        );
    }
    history
        .verify(&Caller::of(&east).await?.within("acme"))
        .await
}
