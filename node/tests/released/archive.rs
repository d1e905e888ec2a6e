//! An archive written by 26cf4d7 restores, and only its own cluster continues it.

use std::{path::Path, process::Command, time::Duration};

use flower_api::{
    ClusterId, GroupId,
    admin::{Bootstrap, path},
    backup::{BackupStatus, Store},
};
use flower_server::{
    config::{BackupSettings, ServeSettings},
    users::tokens::Tokens,
};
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
