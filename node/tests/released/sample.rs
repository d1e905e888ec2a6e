//! The files of one release, and the checks that apply to every release.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use flower_group::users::tokens::Tokens;
use flower_runtime::{
    config::ServeSettings,
    env::{Clock, Env, Fut, Mono, RealClock},
};
use flower_store::RealDisk;
use http::Method;
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    common,
    support::{Http, TestNode, until},
};

/// The data that a release wrote.
#[derive(Debug, Clone, Copy)]
pub struct Sample {
    pub commit: &'static str,
    /// The time on the clock of in-process nodes. It is shortly after the sample was written, so
    /// that its receipts have not expired.
    pub now_ms: u64,
}

pub const AE76E98: Sample = Sample {
    commit: "ae76e98",
    now_ms: 1_798_156_900_000,
};
pub const V26CF4D7: Sample = Sample {
    commit: "26cf4d7",
    now_ms: 1_798_362_500_000,
};
pub const DDBD74A: Sample = Sample {
    commit: "ddbd74a",
    now_ms: 1_798_574_200_000,
};
pub const F759853: Sample = Sample {
    commit: "f759853",
    now_ms: 1_798_732_600_000,
};
pub const V5B47ADB: Sample = Sample {
    commit: "5b47adb",
    now_ms: 1_798_872_000_000,
};
pub const V83964B5: Sample = Sample {
    commit: "83964b5",
    now_ms: 1_799_077_200_000,
};
pub const C5342E0: Sample = Sample {
    commit: "c5342e0",
    now_ms: 1_799_499_600_000,
};

/// The samples with the records of feature level 5, page checksums and an encrypted archive.
pub const LEVEL_FIVE: [Sample; 4] = [F759853, V5B47ADB, V83964B5, C5342E0];

/// The time at which the samples' timers and actions are due, and their rows expire.
pub const DUE_MS: u64 = 4_102_444_800_000;

/// The contents of `expected.json`.
#[derive(Deserialize)]
struct Expected {
    queries: Vec<Query>,
    retry: Retry,
    /// A mutation that must succeed; by default, the retried one with a new key.
    next: Option<Call>,
}

#[derive(Deserialize)]
struct Call {
    name: String,
    args: Value,
}

#[derive(Deserialize)]
struct Query {
    partition: Option<String>,
    #[serde(flatten)]
    call: Call,
    result: Value,
}

#[derive(Deserialize)]
struct Retry {
    key: String,
    #[serde(flatten)]
    call: Call,
    result: Value,
}

impl Query {
    fn partition(&self) -> &str {
        self.partition.as_deref().unwrap_or("_")
    }
}

struct FixedClock {
    wall_ms: u64,
    real: RealClock,
}

impl Clock for FixedClock {
    fn wall_ms(&self) -> u64 {
        self.wall_ms
    }
    fn mono(&self) -> Mono {
        self.real.mono()
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        self.real.sleep_until(at)
    }
}

impl Sample {
    pub fn file(self, name: &str) -> PathBuf {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        folder.join(self.commit).join(name)
    }

    fn expected(self) -> Expected {
        serde_json::from_slice(&std::fs::read(self.file("expected.json")).unwrap()).unwrap()
    }

    /// The source of the application.
    pub fn source(self) -> String {
        let bundle = records(&self.file("export.ndjson"), "bundle").remove(0);
        bundle["source"].as_str().unwrap().into()
    }

    /// The key file of the archive, if that is encrypted.
    pub fn keys_file(self) -> Option<String> {
        let file = self.file("keys");
        file.exists().then(|| file.display().to_string())
    }

    /// Runs `flower restore` on the unpacked archive.
    pub fn restore(self, archive: &Path, to: &Path, more: &[&str]) -> Value {
        let from = file_url(archive);
        let keys = self.keys_file().map(|file| format!("--keys-file={file}"));
        let mut args = vec!["restore", "--from", &from, "--data", to.to_str().unwrap()];
        args.extend(keys.as_deref());
        args.extend_from_slice(more);
        common::json(&args)
    }

    /// Unpacks `data`, `archive` or `files`.
    pub fn unpack_into(self, name: &str, dir: &Path) {
        std::fs::create_dir_all(dir).unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xzf")
            .arg(self.file(&format!("{name}.tar.gz")))
            .arg("--strip-components=1");
        assert!(tar.current_dir(dir).status().unwrap().success());
    }

    pub fn unpack(self, name: &str) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        self.unpack_into(name, dir.path());
        dir
    }

    /// Starts a node whose clock stands at the sample's time.
    pub async fn start(self, dir: TempDir, settings: ServeSettings) -> TestNode {
        let mut env = Env::real(Arc::new(RealDisk::open(dir.path()).unwrap())).unwrap();
        env.clock = Arc::new(FixedClock {
            wall_ms: self.now_ms,
            real: RealClock::new(),
        });
        TestNode::start_in(env, Arc::new(dir), settings, Tokens::off()).await
    }

    /// Starts such a node on the sample's data directory, and waits until it is ready.
    pub async fn open(self, settings: ServeSettings) -> TestNode {
        let node = self.start(self.unpack("data"), settings).await;
        until_ready(&node).await;
        node
    }

    /// Starts such a node as a new cluster, and imports the sample's export.
    pub async fn import(self, settings: ServeSettings) -> TestNode {
        let node = self.start(tempfile::tempdir().unwrap(), settings).await;
        node.bootstrap(1).await.ok();
        let file = self.file("export.ndjson");
        admin(&node, &["import", file.to_str().unwrap()]);
        until_ready(&node).await;
        node
    }

    /// Checks the expected queries of the partitions that `present` selects.
    pub async fn check_queries(self, http: &Http, present: impl Fn(&str) -> bool) {
        let queries = self.expected().queries;
        for query in queries.iter().filter(|query| present(query.partition())) {
            let path = format!("/v1/p/{}/q/{}", query.partition(), query.call.name);
            let fresh = [("flower-read", "fresh")];
            let args = query.call.args.to_string();
            let got = http.send(http.calls, Method::POST, &path, &fresh, args);
            assert_eq!(got.await.ok(), query.result, "{self:?}: {path}");
        }
    }

    /// Checks that a retry returns its stored result, and that a new mutation gets a later row id.
    pub async fn check_retry(self, http: &Http) {
        let Expected { retry, next, .. } = self.expected();
        let replayed = http.mutate(&retry.call.name, &retry.key, retry.call.args.clone());
        assert_eq!(replayed.await.ok(), retry.result, "{self:?}");
        let next = next.unwrap_or(retry.call);
        let id = http.mutate(&next.name, "a-new-key", next.args).await.ok();
        assert!(id.as_str() > retry.result.as_str(), "{self:?}: {id}");
    }

    /// Checks the expected queries on a `flower` process. Its clock is real, so receipts may be gone.
    pub fn check_process(self, node: &common::Node) {
        node.report("it is ready", |report| report.ready);
        let url = node.client();
        for query in self.expected().queries {
            let name = query.call.name.as_str();
            let args = query.call.args.to_string();
            let target = ["--partition", query.partition(), "--url", &url];
            let got = common::json(&[&["query", name, &args], &target[..]].concat());
            assert_eq!(got["result"], query.result, "{self:?}: {name} {target:?}");
        }
    }
}

pub fn file_url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

/// The records of one kind in an export.
pub fn records(export: &Path, kind: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(export).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
    lines
        .filter_map(|mut line: Value| line.get_mut(kind).map(Value::take))
        .collect()
}

/// The rows of a partition, including its jobs, as an export has them.
pub fn rows(node: &TestNode, partition: &str) -> Vec<Value> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("export.ndjson");
    admin(
        node,
        &["export", file.to_str().unwrap(), "--partition", partition],
    );
    records(&file, "row")
}

pub async fn until_ready(node: &TestNode) {
    until("the node is ready", async || node.http.report().await.ready).await;
}

/// Runs `flower` against a node's admin port.
pub fn admin(node: &TestNode, args: &[&str]) -> Value {
    let url = format!("http://{}", node.http.admin);
    common::json(&[args, &["--admin-url", &url]].concat())
}
