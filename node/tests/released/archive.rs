//! An archive written by 26cf4d7 restores, and only its own cluster continues it.

use std::{
    collections::BTreeMap, ops::Bound::Unbounded, path::Path, process::Command, sync::Arc,
    time::Duration,
};

use flower_api::{
    ClusterId, GroupId,
    admin::{Bootstrap, path},
    backup::{BackupStatus, Store},
};
use flower_engine::{Direction, Space, View};
use flower_server::{
    config::{BackupSettings, ServeSettings},
    users::tokens::Tokens,
};
use flower_store::{RealDisk, State};
use serde_json::{Value, json};

use super::{
    common,
    support::{TestNode, no_fence, quick, until},
};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/26cf4d7");

fn unpack(name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-xzf", &format!("{FIXTURES}/{name}.tar.gz")])
        .arg("--strip-components=1");
    assert!(tar.current_dir(&dir).status().unwrap().success());
    dir
}

fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

fn restore(archive: &Path, to: &Path, more: &[&str]) -> Value {
    let (from, to) = (url(archive), to.to_str().unwrap());
    common::json(&[&["restore", "--from", &from, "--data", to], more].concat())
}

#[test]
fn a_released_archive_restores() {
    let (archive, dir) = (unpack("archive"), tempfile::tempdir().unwrap());
    for (name, target, revision) in [
        ("latest", &[][..], 90),
        ("revision", &["--revision", "30"], 30),
        ("time", &["--time", "2026-12-27T09:06:12.9Z"], 90),
    ] {
        let restored = restore(archive.path(), &dir.path().join(name), target);
        assert_eq!(restored["revision"], revision, "{name}");
        assert_eq!(restored["warnings"], Value::Null, "{name}");
    }
    let node = common::Node::start(dir.path(), "latest", &[]);
    node.report("it is ready", |report| report.ready);
    let expected = std::fs::read(format!("{FIXTURES}/expected.json")).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    for query in expected["queries"].as_array().unwrap() {
        let [name, partition] = ["name", "partition"].map(|key| query[key].as_str().unwrap());
        let (args, url) = (query["args"].to_string(), node.client());
        let got = common::json(&[
            "query",
            name,
            &args,
            "--partition",
            partition,
            "--url",
            &url,
        ]);
        assert_eq!(got["result"], query["result"], "{name} in {partition}");
    }
}

#[test]
fn the_partitions_of_a_released_data_directory_are_measured_and_limited() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("node");
    std::fs::rename(unpack("data").path(), &data).unwrap();
    let mut node = common::Node::start(dir.path(), "node", &[]);
    node.report("it is ready", |report| report.ready);
    let listed = common::eventually("the partitions are measured", || {
        let list = node.ok("partition list");
        let rows = list["partitions"].as_array().unwrap().iter();
        rows.map(|row| {
            Some((
                row["name"].as_str()?.into(),
                row["usage"]["storedBytes"].as_u64()?,
            ))
        })
        .collect::<Option<BTreeMap<String, u64>>>()
    });
    assert_eq!(node.stop(), Some(0));
    assert_eq!(listed, sizes(&data));
    let format = || {
        let identity = std::fs::read(data.join("identity.json")).unwrap();
        serde_json::from_slice::<Value>(&identity).unwrap()["format"].take()
    };
    assert_eq!(format(), 4, "an upgrade alone keeps feature level 3");

    node.restart(&[]);
    node.report("it is ready", |report| report.ready);
    let (name, bytes) = listed.iter().find(|(name, _)| *name != "_").unwrap();
    common::eventually("it is measured again", || {
        let set = node.ok(&format!("partition quota {name} --stored-bytes {bytes}"));
        (set["usage"]["storedBytes"] == *bytes).then_some(())
    });
    let sale = json!({ "receipt": "new", "shop": "new", "cents": 1 });
    node.fails(
        &format!("call sell {sale} --partition {name}"),
        "storage-quota-exceeded",
    );
    assert_eq!(format(), 5);
}

/// The stored bytes of each partition in a data directory, by reading all of its records.
fn sizes(dir: &Path) -> BTreeMap<String, u64> {
    let disk = Arc::new(RealDisk::open(dir).unwrap());
    let (state, _) = State::open(disk, 1 << 20, 0).unwrap();
    let mut sizes = BTreeMap::new();
    for space in [Space::Data, Space::Index, Space::Readers, Space::Cells] {
        let add = &mut |key: &[u8], value: &[u8]| {
            let name = String::from_utf8_lossy(key.split(|byte| *byte == 0).next().unwrap());
            *sizes.entry(name.into_owned()).or_default() += (key.len() + value.len()) as u64;
            true
        };
        let scanned = state
            .view()
            .scan(space, Unbounded, Unbounded, Direction::Forward, add);
        scanned.unwrap();
    }
    sizes
}

fn backing_up_to(archive: &Path) -> ServeSettings {
    let backup = BackupSettings {
        store: Store {
            url: url(archive),
            ..Store::default()
        },
        schedule: "0 0 29 2 *".parse().unwrap(),
        drill_schedule: None,
        retention_ms: 100 * 365 * 86_400_000,
        interval: Duration::from_millis(100),
    };
    ServeSettings {
        backup: Some(backup),
        ..quick()
    }
}

async fn backup_status(node: &TestNode, what: &str, fits: impl Fn(&BackupStatus) -> bool) {
    until(what, async || {
        fits(&node.http.report().await.backup.unwrap())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_archive_is_continued_only_by_the_cluster_that_wrote_it() {
    let archive = unpack("archive");
    let origin = archive.path().join("lab/g0/origin.json");
    let stranger = TestNode::fresh(backing_up_to(archive.path())).await;
    let consensus = &stranger.running.service().unwrap().consensus;
    let call = Bootstrap {
        fence: no_fence(),
        cluster: ClusterId("lab".into()),
        group: GroupId(0),
        member: consensus.me().member,
        address: consensus.listening().to_string(),
        size: 1,
    };
    stranger.http.admin_post(path::BOOTSTRAP, &call).await.ok();
    backup_status(&stranger, "the stranger refuses", |status| {
        (status.error.iter()).any(|why| why.contains("another cluster"))
    })
    .await;
    assert!(!origin.exists());
    stranger.running.stop().await.unwrap();

    let settings = backing_up_to(archive.path());
    let owner = TestNode::start(unpack("data").into(), settings, Tokens::off()).await;
    until("it is ready", async || owner.http.report().await.ready).await;
    let sale = json!({ "receipt": "new", "shop": "new", "cents": 1 });
    owner.http.mutate("sell", "new", sale).await.ok();
    backup_status(&owner, "the owner continues the window", |status| {
        let earliest = status.window.map(|window| window.earliest_revision.0);
        status.unarchived_ms == Some(0) && earliest == Some(9) && origin.exists()
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let restored = restore(archive.path(), dir.path(), &[]);
    assert!(restored["revision"].as_u64() > Some(90), "{restored}");
}
