//! A released backup archive restores, and only its own cluster continues it.

use std::{path::Path, sync::Arc, time::Duration};

use flower_api::{
    ClusterId, GroupId,
    admin::{Bootstrap, path},
    backup::{BackupStatus, Store},
};
use flower_group::users::tokens::Tokens;
use flower_runtime::config::{BackupSettings, ServeSettings};
use serde_json::{Value, json};

use super::sample::{
    C5342E0, DDBD74A, F759853, Sample, V5B47ADB, V26CF4D7, V83964B5, file_url, until_ready,
};
use crate::{
    common,
    support::{TestNode, no_preconditions, quick, until},
};

/// A sample's archive, and the restore window that it holds.
struct Archive {
    sample: Sample,
    first_revision: u64,
    last_revision: u64,
    /// A time in the window that follows the last write.
    last_time: &'static str,
}

const ARCHIVES: [Archive; 6] = [
    Archive {
        sample: V26CF4D7,
        first_revision: 9,
        last_revision: 90,
        last_time: "2026-12-27T09:06:12.9Z",
    },
    Archive {
        sample: DDBD74A,
        first_revision: 3,
        last_revision: 92,
        last_time: "2026-12-29T19:54:57.9Z",
    },
    Archive {
        sample: F759853,
        first_revision: 3,
        last_revision: 97,
        last_time: "2026-12-31T15:54:52.9Z",
    },
    Archive {
        sample: V5B47ADB,
        first_revision: 3,
        last_revision: 97,
        last_time: "2027-01-02T06:38:19Z",
    },
    Archive {
        sample: V83964B5,
        first_revision: 13,
        last_revision: 97,
        last_time: "2027-01-04T15:37:46.9Z",
    },
    Archive {
        sample: C5342E0,
        first_revision: 3,
        last_revision: 97,
        last_time: "2027-01-09T12:59:14.609Z",
    },
];

/// The file that names an archive's owner. 26cf4d7 did not write it.
const ORIGIN: &str = "lab/g0/origin.json";

#[test]
fn a_released_archive_restores() {
    for archive in ARCHIVES {
        let sample = archive.sample;
        let store = sample.unpack("archive");
        let dir = tempfile::tempdir().unwrap();
        let end = archive.last_revision;
        for (name, target, revision) in [
            ("latest", &[][..], end),
            ("revision", &["--revision", "30"], 30),
            ("time", &["--time", archive.last_time], end),
        ] {
            let restored = sample.restore(store.path(), &dir.path().join(name), target);
            assert_eq!(restored["revision"], revision, "{sample:?}, {name}");
            assert_eq!(restored["warnings"], Value::Null, "{sample:?}, {name}");
        }
        sample.check_process(&common::Node::start(dir.path(), "latest", &[]));
    }
}

#[test]
fn a_released_encrypted_archive_needs_its_key() {
    let store = F759853.unpack("archive");
    let dir = tempfile::tempdir().unwrap();
    let from = file_url(store.path());
    let to = dir.path().to_str().unwrap();
    let (code, _, error) = common::run(&["restore", "--from", &from, "--data", to]);
    assert_ne!(code, 0);
    assert!(error.contains("4884fdaafea47c29"), "no key id in: {error}");
}

fn backing_up_to(sample: Sample, archive: &Path) -> ServeSettings {
    let backup = BackupSettings {
        store: Store {
            url: file_url(archive),
            keys_file: sample.keys_file(),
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
    for archive in ARCHIVES {
        let store = archive.sample.unpack("archive");
        a_stranger_refuses(&archive, store.path()).await;
        the_owner_continues(&archive, store.path()).await;
    }
}

async fn a_stranger_refuses(archive: &Archive, store: &Path) {
    let origin = || std::fs::read(store.join(ORIGIN)).ok();
    let before = origin();
    // With its store, it would refuse to form a cluster of that id.
    let stranger = TestNode::fresh(quick()).await;
    let consensus = &stranger.running.service().unwrap().group.consensus;
    let call = Bootstrap {
        fence: no_preconditions(),
        cluster: ClusterId("lab".into()),
        group: GroupId(0),
        member: consensus.me().member,
        address: consensus.listening().to_string(),
        size: 1,
    };
    stranger.http.admin_post(path::BOOTSTRAP, &call).await.ok();
    stranger.running.stop().await.unwrap();
    // This process still holds the lock of the first directory.
    let dir = Arc::new(tempfile::tempdir().unwrap());
    for file in std::fs::read_dir(stranger.dir.path()).unwrap().flatten() {
        std::fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
    }
    let settings = backing_up_to(archive.sample, store);
    let stranger = TestNode::start(dir, settings, Tokens::off()).await;
    backup_status(&stranger, "the stranger refuses", |status| {
        (status.error.iter()).any(|why| why.contains("another cluster"))
    })
    .await;
    assert_eq!(origin(), before);
    stranger.running.stop().await.unwrap();
}

async fn the_owner_continues(archive: &Archive, store: &Path) {
    let data = archive.sample.unpack("data");
    let settings = backing_up_to(archive.sample, store);
    let owner = TestNode::start(data.into(), settings, Tokens::off()).await;
    until_ready(&owner).await;
    let sale = json!({ "receipt": "new", "shop": "new", "cents": 1 });
    owner.http.mutate("sell", "new", sale).await.ok();
    let written = owner.http.report().await.positions.revision;
    backup_status(&owner, "the owner continues the window", |status| {
        status.window.is_some_and(|window| {
            window.earliest_revision.0 == archive.first_revision
                && window.latest_revision >= written
        }) && store.join(ORIGIN).exists()
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let restored = archive.sample.restore(store, dir.path(), &[]);
    assert!(
        restored["revision"].as_u64() >= Some(written.0),
        "{restored}"
    );
    owner.running.stop().await.unwrap();
}
