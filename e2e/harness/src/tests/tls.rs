//! TLS is switched on and off, and certificates and CAs are replaced, all under load.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use flower_api::{ports, request::Request, requests, tls::REQUIRED};
use flower_operator::pki::{
    Identity, Pair,
    authority::{Authority, Policy},
};
use flower_operator::{admin::HttpConnect, context::Connect};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{
    Test,
    loaded::{self, Load, ledger},
};
use crate::cluster::Fixture;
use crate::flower::{Flower, admin_endpoint};
use crate::paths::{root, target};
use crate::progress::step;
use crate::run::run_in;
use crate::steady::Steady;
use crate::workload::Caller;

/// A running cluster with plaintext clients.
pub const SWITCH: Test = Test {
    name: "tls-switch",
    description: "TLS is switched on, its CA is replaced, and it is switched off, without a failed call",
    run: |fixture| Box::pin(switch(fixture)),
};

/// A cluster that requires TLS from the start.
pub const ROTATION: Test = Test {
    name: "tls-rotation",
    description: "TLS clients survive a renewal, a new CA, a second group and a provided Secret; bad certificates and plaintext are refused",
    run: |fixture| Box::pin(rotation(fixture)),
};

async fn switch(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::extended(&flower, 2, json!({"disableTls": true}), ledger()).await?;
    let steady = Steady::start(&flower).await?;
    let tls = json!({"allowPlaintextClients": true, "caOverlap": "0s"});
    flower
        .change(json!({"disableTls": null, "tls": tls}))
        .await?;
    flower.shows("/tls/mode", "Off").await?;
    let on = step("TLS on", flower.ready()).await?["status"]["tls"].take();
    ensure!(on["mode"] == "Require", "the mode is {}", on["mode"]);
    let plain = HttpConnect::new()?.connect(&[flower.token("admin").await?], None);
    for pod in flower.pods().await? {
        let report = requests::GetReport
            .send(&*plain, &admin_endpoint(&pod)?, &())
            .await;
        ensure!(report.is_err(), "an admin port accepts plaintext");
    }
    steady.wait_for_calls().await?;
    let rotated = step("new CA", rotate(&flower)).await?;
    steady.wait_for_calls().await?;
    ensure!(
        !rotated.contains(bundle(&on)?),
        "the old CA is still trusted"
    );
    step(
        "TLS off",
        change(&flower, json!({"tls": null, "disableTls": true})),
    )
    .await?;
    ensure!(
        flower.wait_leader().await?.1.tls.is_none(),
        "TLS is still on"
    );
    Ok(format!(
        "{}; {}",
        steady.finish().await?,
        load.finish().await?
    ))
}

async fn rotation(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower
        .apply_app(&loaded::app(ledger()).await?, json!({"tls": {}}))
        .await?;
    let first = flower.ready().await?["status"]["tls"].take();
    let pods = flower.incarnations().await?;
    let names = [
        "db",
        "db.NS.svc",
        "*.db-g0-peers.NS.svc",
        "*.db-g1-peers.NS.svc",
    ]
    .map(|name| name.replace("NS", &fixture.namespace));
    let provided = issue(&names, 0)?;
    let folder = tempfile::tempdir()?;
    let (trusted, old) = (folder.path().join("ca.crt"), folder.path().join("old.crt"));
    std::fs::write(&old, bundle(&first)?)?;
    std::fs::write(&trusted, rotate(&flower).await? + &provided.ca_bundle)?;
    let load = Load::attach(&flower, 2, Some(&trusted)).await?;

    let renewed = step(
        "renewal",
        change(&flower, json!({"tls": {"duration": "48h"}})),
    )
    .await?;
    ensure!(
        renewed["expiresAt"] != first["expiresAt"],
        "the certificate was not renewed"
    );
    ping(&flower, &old, "db").await?;
    step(
        "new CA",
        change(&flower, json!({"tls": {"caOverlap": "0s"}})),
    )
    .await?;
    refused(ping(&flower, &old, "db").await, "certificate")?;
    refused(ping(&flower, &trusted, "other").await, "certificate")?;
    refused(
        Caller::of(&flower)
            .await?
            .query("ping", "local", &json!({}))
            .await,
        REQUIRED,
    )?;
    step("second group", change(&flower, json!({"groups": 2}))).await?;

    bad_secrets(&flower, &names).await?;
    provide(&flower, "valid", &provided).await?;
    let last = step("provided Secret", flower.ready()).await?;
    ensure!(
        bundle(&last["status"]["tls"])? == provided.ca_bundle,
        "another CA is trusted"
    );
    ensure!(flower.incarnations().await? == pods, "a pod was restarted");
    // Existing connections outlive their certificates; a restarted pod needs new ones.
    fixture.delete("Pod", &flower.pod(1)).await?;
    change(&flower, json!({"commonLabels": {"restarted": "true"}})).await?;
    fixture
        .cluster
        .kubectl(&[
            "-n",
            &fixture.namespace,
            "exec",
            &flower.pod(1),
            "--",
            "flower",
            "status",
        ])
        .await?;
    load.finish().await
}

/// The operator refuses each of these with its reason.
async fn bad_secrets(flower: &Flower, names: &[String]) -> Result<()> {
    let foreign = Identity {
        ca_bundle: issue(names, 0)?.ca_bundle,
        ..issue(names, 0)?
    };
    for (secret, identity, reason) in [
        ("expired", issue(names, 48)?, "expired at"),
        ("misnamed", issue(&names[..3], 0)?, "name db-g1-0."),
        ("foreign", foreign, "UnknownIssuer"),
    ] {
        provide(flower, secret, &identity).await?;
        flower.shows("/plan/message", reason).await?;
    }
    Ok(())
}

/// Applies a change, waits for it, and returns `status.tls`.
async fn change(flower: &Flower, spec: Value) -> Result<Value> {
    flower.change(spec).await?;
    Ok(flower.ready().await?["status"]["tls"].take())
}

/// Requests a new CA and returns the resulting bundle.
async fn rotate(flower: &Flower) -> Result<String> {
    let request = json!({"metadata": {"annotations": {"flowerdb.dev/rotate-ca": "1"}}});
    flower
        .fixture
        .merge("FlowerCluster", &flower.name, &request)
        .await?;
    // An annotation alone gives no new generation to wait for.
    let status = change(flower, json!({"commonLabels": {"rotated": "true"}})).await?;
    bundle(&status).map(Into::into)
}

fn bundle(status: &Value) -> Result<&str> {
    status["caBundle"]
        .as_str()
        .context("no CA bundle in the status")
}

/// A certificate from a CA of its own, valid for a day.
fn issue(names: &[String], hours_ago: i64) -> Result<Identity> {
    let policy = Policy {
        lifetime_seconds: 86_400,
        overlap_seconds: 0,
        rotation: None,
    };
    let at = Timestamp::now() - SignedDuration::from_hours(hours_ago);
    Authority::new(&policy, at)?.identity(&Pair::default(), names, &policy, at)
}

async fn provide(flower: &Flower, name: &str, identity: &Identity) -> Result<()> {
    let Identity { leaf, ca_bundle } = identity;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": {"name": name},
        "stringData": {"tls.crt": leaf.certificate, "tls.key": leaf.key, "ca.crt": ca_bundle},
    });
    flower.fixture.apply(&secret).await?;
    flower.change(json!({"tls": {"secretName": name}})).await
}

async fn ping(flower: &Flower, ca_file: &Path, server_name: &str) -> Result<String> {
    let url = format!("https://{}:{}", flower.service().await?, ports::CLIENT);
    let (token, ca_file) = (flower.token("client").await?, ca_file.to_string_lossy());
    let env = [
        ("FLOWER_URL", &*url),
        ("FLOWER_TOKEN", &*token),
        ("FLOWER_CA_FILE", &*ca_file),
        ("FLOWER_TLS_SERVER_NAME", server_name),
    ];
    run_in(
        &root(),
        &env,
        target().join("debug/flower"),
        &["query", "ping"],
    )
    .await
}

fn refused<T>(result: Result<T>, reason: &str) -> Result<()> {
    let error = format!("{:#}", result.err().context("the call was not refused")?);
    ensure!(error.contains(reason), "expected '{reason}' in: {error}");
    Ok(())
}
