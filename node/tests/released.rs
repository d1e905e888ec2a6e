//! Data written by released versions opens without loss.
//!
//! Each folder here holds an application as one release stored it: the data directory of a single
//! member, killed with entries past its last checkpoint; an export or a backup archive of the same
//! state; and the expected results. Never regenerate these files.

mod archive;
mod paths;

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use flower_server::{
    env::{Clock, Env, Fut, Mono, RealClock},
    users::tokens::Tokens,
};
use flower_store::RealDisk;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    common,
    support::{self, TestNode, quick, until},
};

/// Shortly after the fixtures were written, so that their receipts have not expired.
const NOW_MS: u64 = 1_798_156_900_000;

struct FixedClock(RealClock);

impl Clock for FixedClock {
    fn wall_ms(&self) -> u64 {
        NOW_MS
    }
    fn mono(&self) -> Mono {
        self.0.mono()
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        self.0.sleep_until(at)
    }
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/released/ae76e98")
        .join(name)
}

fn expected() -> Value {
    serde_json::from_slice(&std::fs::read(fixture("expected.json")).unwrap()).unwrap()
}

fn unpack(into: &Path) {
    std::fs::create_dir_all(into).unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xzf")
        .arg(fixture("data.tar.gz"))
        .arg("--strip-components=1");
    assert!(tar.current_dir(into).status().unwrap().success());
}

async fn start(dir: TempDir) -> TestNode {
    let mut env = Env::real(Arc::new(RealDisk::open(dir.path()).unwrap())).unwrap();
    env.clock = Arc::new(FixedClock(RealClock::new()));
    TestNode::start_in(env, Arc::new(dir), quick(), Tokens::off()).await
}

async fn check(node: &TestNode) {
    until("the node is ready", async || node.http.report().await.ready).await;
    let expected = expected();
    let retry = &expected["retry"];
    let (name, key) = (
        retry["name"].as_str().unwrap(),
        retry["key"].as_str().unwrap(),
    );
    let replayed = node.http.mutate(name, key, retry["args"].clone()).await;
    assert_eq!(replayed.ok(), retry["result"]);
    for query in expected["queries"].as_array().unwrap() {
        let name = query["name"].as_str().unwrap();
        let got = node.http.query(name, "fresh", query["args"].clone()).await;
        assert_eq!(got.ok(), query["result"], "{name}");
    }
    let placed = node
        .http
        .mutate(name, "a-new-key", retry["args"].clone())
        .await;
    assert!(placed.ok().as_str() > retry["result"].as_str());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_data_directory_opens() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    check(&start(dir).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_export_imports() {
    let node = start(tempfile::tempdir().unwrap()).await;
    node.bootstrap(1).await.ok();
    let (file, admin) = (
        fixture("export.ndjson"),
        format!("http://{}", node.http.admin),
    );
    common::json(&["import", file.to_str().unwrap(), "--admin-url", &admin]);
    check(&node).await;
}

#[test]
fn a_released_data_directory_is_served_at_another_address() {
    let dir = tempfile::tempdir().unwrap();
    unpack(&dir.path().join("moved"));
    let node = common::Node::start(dir.path(), "moved", &[]);
    node.report("it is ready", |report| report.ready);
    for query in expected()["queries"].as_array().unwrap() {
        let (name, args) = (query["name"].as_str().unwrap(), query["args"].to_string());
        let got = common::json(&["query", name, &args, "--url", &node.client()]);
        assert_eq!(got["result"], query["result"], "{name}");
    }
}
