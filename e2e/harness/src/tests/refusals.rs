//! An invalid spec is rejected or reported, and does not affect the running cluster.

use anyhow::{Context, Result, bail, ensure};
use kube::api::ListParams;
use serde_json::{Value, json};

use super::Test;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::progress::wait_for;
use crate::workload::Caller;

/// The `refusals` test.
pub const TEST: Test = Test {
    name: "refusals",
    description: "too little memory, a bad bundle and a changed storage size are refused or reported without affecting the running cluster",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let caller = Caller::of(&flower).await?;
    let before = pod_restarts(&flower).await?;
    let mut summaries = Vec::new();

    let small = json!({"requests": {"memory": "24Mi"}, "limits": {"memory": "24Mi"}});
    summaries.push(format!(
        "memory: {}",
        refused(&flower, json!({"resources": small}), &["memory", "MiB"]).await?
    ));
    untouched(&flower, &caller, &before).await?;
    flower
        .change(json!({"resources": {"requests": null, "limits": null}}))
        .await?;
    flower.ready().await?;

    flower.bundle("export const add = ;").await?;
    summaries.push(format!(
        "bundle: {}",
        shown(&flower, &["bundle", "app.js"]).await?
    ));
    untouched(&flower, &caller, &before).await?;
    flower.bundle(LEDGER).await?;
    flower.ready().await?;

    summaries.push(format!(
        "storage: {}",
        refused(
            &flower,
            json!({"storage": {"size": "800m"}}),
            &["storage", "size"]
        )
        .await?
    ));
    untouched(&flower, &caller, &before).await?;
    flower.change(json!({"storage": {"size": "400Mi"}})).await?;
    flower.ready().await?;

    let unknown = fixture
        .apply(&json!({
            "apiVersion": "flowerdb.dev/v1alpha1",
            "kind": "FlowerCluster",
            "metadata": {"name": "other"},
            "spec": {"replica": 3},
        }))
        .await;
    let Err(error) = unknown else {
        bail!("an unknown field was accepted")
    };
    ensure!(
        format!("{error:#}").contains("replica"),
        "the refusal of an unknown field is {error:#}"
    );
    untouched(&flower, &caller, &before).await?;
    Ok(summaries.join("; "))
}

/// Applies a change that the API server rejects, or that a condition and an event then report.
/// Returns the message.
async fn refused(flower: &Flower, change: Value, words: &[&str]) -> Result<String> {
    match flower.change(change).await {
        Err(error) => {
            let refusal = format!("{error:#}");
            ensure!(
                words.iter().any(|word| refusal.contains(word)),
                "the refusal gives no reason: {refusal}"
            );
            Ok("refused by the API server".to_owned())
        }
        Ok(()) => shown(flower, words).await,
    }
}

/// Waits for a condition and a warning event that name the reason.
async fn shown(flower: &Flower, words: &[&str]) -> Result<String> {
    let has_words = |text: &str| words.iter().any(|word| text.contains(word));
    wait_for(
        &format!("a condition and an event that contain {words:?}"),
        || async {
            let object = flower.object().await?;
            let conditions = object["status"]["conditions"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let condition = conditions
                .iter()
                .find(|condition| {
                    condition["status"] == "False"
                        && condition["message"].as_str().is_some_and(has_words)
                })
                .with_context(|| format!("the conditions are {conditions:?}"))?;
            let of = ListParams::default()
                .fields(&format!("involvedObject.name={},type=Warning", flower.name));
            let events = flower.fixture.api("Event").list(&of).await?.items;
            let event = events
                .iter()
                .find(|event| event.data["message"].as_str().is_some_and(has_words));
            event.with_context(|| format!("none of {} warning events", events.len()))?;
            Ok(format!(
                "{}={} {}",
                condition["type"], condition["status"], condition["reason"]
            )
            .replace('"', ""))
        },
    )
    .await
}

/// Each pod's uid and restarts.
pub async fn pod_restarts(flower: &Flower) -> Result<Vec<(String, Value, Value)>> {
    let pods = flower.pods().await?;
    let life = |pod: &Value| {
        let name = pod["metadata"]["name"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        (
            name,
            pod["metadata"]["uid"].clone(),
            pod["status"]["containerStatuses"][0]["restartCount"].clone(),
        )
    };
    Ok(pods.iter().map(life).collect())
}

/// Checks that the same pods are running, have not restarted, and respond.
async fn untouched(
    flower: &Flower,
    caller: &Caller,
    before: &[(String, Value, Value)],
) -> Result<()> {
    let now = pod_restarts(flower).await?;
    ensure!(now == before, "the pods were {before:?} and are {now:?}");
    let response = caller.query("ping", "fresh", &json!({})).await?;
    ensure!(response == "pong", "the query returned {response}");
    Ok(())
}
