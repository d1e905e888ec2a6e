//! A bundle that exceeds a ConfigMap is deployed from a gzip file.

use std::io::Write as _;

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::{Compression, write::GzEncoder};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::Test;
use super::loaded::{self, Load};
use crate::cluster::Fixture;
use crate::flower::Flower;

/// The `large-bundle` test.
pub const TEST: Test = Test {
    name: "large-bundle",
    description: "a compressed bundle of 3 MiB is deployed from a ConfigMap under load",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 4).await?;
    let padding: String = (0..200_000).map(|n| format!("// line {n:07}\n")).collect();
    let source = loaded::app(&padding).await?;
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(source.as_bytes())?;
    let file = BASE64_STANDARD.encode(encoder.finish()?);
    let change = json!({"data": null, "binaryData": {"app.js": file}});
    fixture.merge("ConfigMap", "ledger", &change).await?;
    flower
        .shows("/app/hash", &crate::hex(&Sha256::digest(&source)))
        .await?;
    load.wait_for_writes().await?;
    Ok(format!("{} bytes; {}", source.len(), load.finish().await?))
}
