//! Tests the CRD's validation rules against the real API server.

use anyhow::{Context, Result, ensure};
use kube::api::{Patch, PatchParams, PostParams, ValidationDirective};
use serde_json::{Value, json};

use super::Test;
use crate::cluster::Fixture;
use crate::paths::root;

/// The `cel` test.
pub const TEST: Test = Test {
    name: "cel",
    description: "the real API server accepts and rejects specs according to the CRD's rules",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let file = root().join("operator/tests/cel.yaml");
    let text =
        std::fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
    let cases: Vec<Value> = serde_saphyr::from_str(&text)?;
    ensure!(!cases.is_empty(), "no cases in {}", file.display());
    let (mut accepted, mut refused) = (0, 0);
    for case in &cases {
        let what = case["case"].as_str().context("a case without a name")?;
        let expected = case["accepted"]
            .as_bool()
            .with_context(|| format!("{what}: accepted or not?"))?;
        let got = rejection(&fixture, case)
            .await
            .with_context(|| what.to_owned())?;
        ensure!(
            got.is_none() == expected,
            "{what}: {}",
            got.unwrap_or_else(|| "accepted".to_owned())
        );
        *(if expected {
            &mut accepted
        } else {
            &mut refused
        }) += 1;
    }
    Ok(format!("{accepted} accepted, {refused} refused"))
}

/// The API server's reason for rejecting a case; `None` if it accepts it. A creation stores
/// nothing. An update needs a stored object, which is paused so that the operator leaves it alone.
async fn rejection(fixture: &Fixture, case: &Value) -> Result<Option<String>> {
    let name = case["name"].as_str().unwrap_or("orders");
    let api = fixture.api("FlowerCluster");
    let object = |spec: &Value| {
        json!({
            "apiVersion": "flowerdb.dev/v1alpha1",
            "kind": "FlowerCluster",
            "metadata": {"name": name},
            "spec": spec,
        })
    };
    let old = &case["old"];
    let response = if old.is_null() {
        let mut params = PatchParams::apply("flower-e2e-test").force().dry_run();
        params.field_validation = Some(ValidationDirective::Strict);
        api.patch(name, &params, &Patch::Apply(object(&case["spec"])))
            .await
    } else {
        let mut first = old.clone();
        first["paused"] = json!(true);
        let first = serde_json::from_value(object(&first))?;
        let made = api.create(&PostParams::default(), &first).await?;
        let mut next = object(&case["spec"]);
        next["spec"]["paused"] = json!(true);
        next["metadata"]["resourceVersion"] = json!(made.metadata.resource_version);
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let updated = api
            .replace(name, &params, &serde_json::from_value(next)?)
            .await;
        fixture.delete("FlowerCluster", name).await?;
        gone(fixture, name).await?;
        updated
    };
    match response {
        Ok(_) => Ok(None),
        Err(kube::Error::Api(status)) if status.code == 422 => Ok(Some(status.message.clone())),
        Err(error) => Err(error.into()),
    }
}

/// Waits until an object is gone. The operator removes its own finalizer.
async fn gone(fixture: &Fixture, name: &str) -> Result<()> {
    crate::progress::wait_for("the object is gone", || async {
        let left = fixture.find("FlowerCluster", name).await?;
        ensure!(left.is_none(), "it is still there");
        Ok(())
    })
    .await
}
