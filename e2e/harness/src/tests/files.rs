//! A file of four times the memory limit passes through the pods of two groups to SeaweedFS and back,
//! while its partition moves.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::{Test, tenants};
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::http::http1;
use crate::progress::step;
use crate::s3::S3;
use crate::tenant;
use crate::workload::Caller;

/// The test.
pub const TEST: Test = Test {
    name: "files",
    description: "pods of 256Mi pass a 1 GiB file to SeaweedFS and back, through two groups and a move; the quota counts it",
    run: |fixture| Box::pin(run(fixture)),
};

const DECLARATION: &str = r#"
import { files } from "@flower/sdk";
files("blobs", { maxBytes: 2 ** 31 });
"#;
const PATH: &str = "/v1/p/acme/files/blobs";
const FILE_MIB: u64 = 1_024;
const LIMIT_MIB: u64 = 256;
const PODS: [&str; 2] = ["db-g0-0", "db-g1-0"];
const TRANSFER_LIMIT: Duration = Duration::from_secs(900);

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::seaweedfs().await?);
    let memory = json!({"memory": format!("{LIMIT_MIB}Mi")});
    let spec = json!({
        "groups": 2, "replicas": 1, "resources": {"requests": memory, "limits": memory},
        "files": {"store": server.store(&fixture).await?},
    });
    flower
        .apply_app(&format!("{LEDGER}{DECLARATION}"), spec)
        .await?;
    flower.ready().await?;
    let work = tenant::start(&flower, "acme", 0).await?;
    tenants::declare(&flower, "acme", json!({"quota": {"fileBytes": "1025Mi"}})).await?;
    tenants::reaches(&flower, "acme", "AsDesired").await?;

    let file = step("upload during a move", upload(&flower)).await?;
    let sha256 = (0..FILE_MIB)
        .map(block)
        .fold(Sha256::new(), Sha256::chain_update);
    let sha256 = hex::encode(sha256.finalize());
    ensure!(
        file["size"] == FILE_MIB << 20 && file["sha256"] == sha256,
        "{file}"
    );
    let id = file["id"].as_str().context("the file has no id")?;
    let received = step("download through the other group", download(&flower, id)).await?;
    ensure!(received == sha256, "the download has the hash {received}");

    let check = format!("{PATH}?check&size={}", 2 << 20);
    let request = request(&flower, PODS[0], &check).await?.method("POST");
    let refusal = http1().request(request.body(Full::default())?).await?;
    ensure!(
        refusal.status() == 409,
        "beyond the quota: {}",
        refusal.status()
    );

    let history = work.finish().await?;
    history
        .verify(&Caller::of(&flower).await?.within("acme"))
        .await?;
    let peak = peak_rss(&flower).await?;
    Ok(format!(
        "{FILE_MIB} MiB up and down beside {} writes; resident set at most {peak} of {LIMIT_MIB} MiB",
        history.acknowledged()
    ))
}

/// One MiB of the file, which does not compress.
fn block(index: u64) -> Bytes {
    let mut state = index + 1;
    let words = std::iter::repeat_with(|| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        (state ^ (state >> 32)).to_le_bytes()
    });
    Vec::from_iter(words.take(1 << 17)).into_flattened().into()
}

async fn request(flower: &Flower, pod: &str, path: &str) -> Result<http::request::Builder> {
    let (address, port) = (flower.address(pod).await?, flower_api::ports::CLIENT);
    let token = flower.token("client").await?;
    Ok(http::Request::builder()
        .uri(format!("http://{address}:{port}{path}"))
        .header("authorization", format!("Bearer {token}")))
}

/// Uploads through group 0, and moves the partition to group 1 halfway. Returns the file's row.
async fn upload(flower: &Flower) -> Result<Value> {
    let ((halfway, mut is_halfway), (moved, has_moved)) =
        (watch::channel(false), watch::channel(false));
    let frames = stream::iter(0..FILE_MIB).then(move |index| {
        halfway.send_replace(index >= FILE_MIB / 2);
        let is_slow = index >= FILE_MIB / 2 && !*has_moved.borrow();
        async move {
            if is_slow {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            Ok::<_, Infallible>(Frame::data(block(index)))
        }
    });
    let request = request(flower, PODS[0], PATH).await?.method("POST");
    let request = request.header("content-length", FILE_MIB << 20);
    let request = request.body(StreamBody::new(frames.boxed()))?;
    let send = async {
        let client = Client::builder(TokioExecutor::new()).build_http();
        let (head, body) = client.request(request).await?.into_parts();
        let row: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        ensure!(head.status == 200, "{row}");
        Ok(row)
    };
    let relocate = async {
        // If the upload ends first, its own error says why.
        if is_halfway.wait_for(|reached| *reached).await.is_ok() {
            tenant::relocate(flower, "acme", 1).await?;
        }
        moved.send_replace(true);
        anyhow::Ok(())
    };
    let both = futures::future::try_join(send, relocate);
    let (row, ()) = tokio::time::timeout(TRANSFER_LIMIT, both).await??;
    Ok(row)
}

/// Returns the hash of what the pod of group 0 serves.
async fn download(flower: &Flower, id: &str) -> Result<String> {
    let request = request(flower, PODS[0], &format!("{PATH}/{id}")).await?;
    let receive = async {
        let mut response = http1().request(request.body(Full::default())?).await?;
        ensure!(response.status() == 200, "{}", response.status());
        let mut hash = Sha256::new();
        while let Some(frame) = response.frame().await {
            hash.update(frame?.into_data().unwrap_or_default());
        }
        Ok(hex::encode(hash.finalize()))
    };
    tokio::time::timeout(TRANSFER_LIMIT, receive).await?
}

/// The largest resident set that a node has had, in MiB. None may have restarted.
async fn peak_rss(flower: &Flower) -> Result<u64> {
    let mut peak = 0;
    for pod in PODS {
        ensure!(flower.restarts(pod).await? == 0, "{pod} has restarted");
        for pid in flower.processes(pod).await? {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
            let kib: u64 = line
                .context("no VmHWM")?
                .trim_end_matches("kB")
                .trim()
                .parse()?;
            peak = peak.max(kib >> 10);
        }
    }
    ensure!(
        (1..LIMIT_MIB).contains(&peak),
        "a resident set of {peak} MiB"
    );
    Ok(peak)
}
