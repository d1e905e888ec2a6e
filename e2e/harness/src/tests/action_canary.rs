//! Application rollouts with endpoints, actions and secrets.

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::progress::{step, wait_for};
use crate::tenant;
use crate::workload::Caller;

/// The `action-canary` test.
pub const TEST: Test = Test {
    name: "action-canary",
    description: "a canary whose endpoints and actions fail is rolled back, and a secret that it retired stays mounted; a revert needs no canary; a removed key is named in a condition",
    run: |fixture| Box::pin(run(fixture)),
};

const IMPORTS: &str = r#"import { action, endpoint, secret } from "@flower/sdk";"#;
const GOOD: &str = r#"
const key = secret("HOOK_KEY");
export const hook = endpoint((ctx) => Response.json(key.get(ctx).length));
export const notify = action(() => null);"#;
const BAD: &str = r#"
export const hook = endpoint(() => Response.json(null, { status: 500 }));
export const notify = action({ timeoutMs: 100 }, () => new Promise((done) => setTimeout(done, 60_000)));"#;

fn bundle(source: &str) -> String {
    format!("{LEDGER}{IMPORTS}{source}")
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "hooks"}, "data": {"HOOK_KEY": "a2V5"},
    });
    fixture.apply(&secret).await?;
    let rollout = json!({"app": {"partitions": ["canary"], "durationSeconds": 120}});
    let sources = json!({"envFrom": [{"secretRef": {"name": "hooks"}}]});
    let spec = json!({"replicas": 1, "rollout": rollout, "app": sources});
    flower.apply_app(&bundle(GOOD), spec).await?;
    flower.ready().await?;
    let good = flower.shows("/app/hash", "").await?;
    for name in ["canary", "other"] {
        tenant::start(&flower, name, 0).await?.finish().await?;
    }
    let (caller, pods) = (Caller::of(&flower).await?, flower.incarnations().await?);

    flower.bundle(&bundle(BAD)).await?;
    flower.change(json!({"app": {"envFrom": null}})).await?;
    flower.shows("/app/retainedSources", "Secret hooks").await?;
    let rolled_back = wait_for("the bundle is rolled back", || async {
        status(&caller, "canary/http/hook").await?;
        status(&caller, "canary/a/notify").await?;
        let phase = flower.object().await?["status"]["appRollout"]["phase"].take();
        ensure!(phase == "RolledBack", "the phase is {phase}");
        Ok(())
    });
    step("rollback", rolled_back).await?;
    let failure = flower.shows("/appRollout/failure", "rose").await?;
    ensure!(
        status(&caller, "other/http/hook").await? == 200,
        "another tenant's endpoint fails"
    );
    ensure!(
        flower.incarnations().await? == pods,
        "the pod was restarted"
    );

    // Without the policy, the bad bundle reaches all tenants, and the way back needs no canary.
    flower
        .change(json!({"app": sources, "rollout": null}))
        .await?;
    responds(&caller, 500).await?;
    flower.shows("/app/previousHashes", &good).await?;
    let endless = json!({"app": {"partitions": ["canary"], "durationSeconds": 86_400}});
    flower.change(json!({"rollout": endless})).await?;
    flower.bundle(&bundle(GOOD)).await?;
    step("revert", responds(&caller, 200)).await?;

    let change = json!({"data": {"HOOK_KEY": null}});
    fixture.merge("Secret", "hooks", &change).await?;
    // A change of the pod makes the kubelet refresh its volumes.
    let touch = json!({"metadata": {"annotations": {"refresh": "1"}}});
    fixture.merge("Pod", &flower.pod(0), &touch).await?;
    flower.shows("/conditions", "VariableMissing").await?;
    flower
        .shows("/conditions", "no usable value for HOOK_KEY")
        .await?;
    Ok(failure)
}

async fn status(caller: &Caller, route: &str) -> Result<u16> {
    let path = format!("/v1/p/{route}");
    Ok(caller.send(&path, &[], &json!({})).await?.status)
}

async fn responds(caller: &Caller, expected: u16) -> Result<()> {
    wait_for(
        &format!("the endpoint responds with {expected}"),
        || async {
            let found = status(caller, "other/http/hook").await?;
            ensure!(found == expected, "it responds with {found}");
            Ok(())
        },
    )
    .await
}
