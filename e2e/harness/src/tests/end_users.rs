//! `spec.endUsers` with keys from a Secret.

use anyhow::{Result, ensure};
use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use serde_json::json;

use super::Test;
use crate::{cluster::Fixture, flower::Flower, paths::target, progress::wait_for};

/// The test.
pub const TEST: Test = Test {
    name: "end-users",
    description: "every pod accepts end users and anonymous callers, and follows a rotation of the keys",
    run: |fixture| Box::pin(run(fixture)),
};

const APP: &str = r#"import { mutation } from "@flower/sdk";
export const who = mutation({ allow: "anyone" }, (tx) => tx.caller.id ?? tx.caller.kind);"#;
const KEYS: [[u8; 32]; 2] = [[1; 32], [2; 32]];

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    publish(&fixture, &KEYS[0]).await?;
    let jwt = json!({"issuer": "issuer", "audience": "app", "keysSecretName": "keys"});
    flower
        .apply_app(
            APP,
            json!({"endUsers": {"jwt": jwt, "origins": ["https://app.example"]}}),
        )
        .await?;
    flower.ready().await?;
    let pods = flower.incarnations().await?;
    accepts(&flower, None, "anonymous").await?;
    accepts(&flower, Some(&KEYS[0]), "alice").await?;

    publish(&fixture, &KEYS[1]).await?;
    wait_for("the new key", || accepts(&flower, Some(&KEYS[1]), "alice")).await?;
    let old = accepts(&flower, Some(&KEYS[0]), "alice").await;
    ensure!(
        old.is_err_and(|why| format!("{why:#}").contains("signature")),
        "the old key was not rejected"
    );
    ensure!(flower.incarnations().await? == pods, "a pod restarted");
    Ok("rotated without a restart".into())
}

async fn publish(fixture: &Fixture, key: &[u8]) -> Result<()> {
    let keys = json!({"kty": "oct", "k": BASE64.encode(key)}).to_string();
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}, "stringData": {"keys": keys}});
    fixture.apply(&secret).await.map(drop)
}

/// Checks that every pod identifies the caller as `expected`.
async fn accepts(flower: &Flower, key: Option<&[u8]>, expected: &str) -> Result<()> {
    let token = key.map(|key| format!("--token={}", token(key)));
    for ordinal in 0..3 {
        let url = format!(
            "--url=http://{}:7700",
            flower.address(&flower.pod(ordinal)).await?
        );
        let args: Vec<&str> = ["call", "who", &url]
            .into_iter()
            .chain(token.as_deref())
            .collect();
        let caller = crate::run::run(target().join("debug/flower"), &args).await?;
        ensure!(caller.contains(expected), "pod {ordinal} reported {caller}");
    }
    Ok(())
}

fn token(key: &[u8]) -> String {
    let claims = json!({"iss": "issuer", "aud": "app", "sub": "alice", "exp": u32::MAX});
    let message = [json!({"alg": "HS256"}), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}
