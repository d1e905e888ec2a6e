//! Backups, restores and their failures.

use std::{
    fs, net::TcpListener, os::unix::fs::MetadataExt, path::PathBuf, sync::atomic::Ordering::SeqCst,
};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, GroupId,
    admin::{Bootstrap, Preconditions},
    backup::{BackupStatus, Job, Phase, Restore, Store, TakeBackup, Target},
    report::{Lifecycle, Report},
};
use serde_json::{Value, json};

use super::{
    call,
    common::{
        self, Node, eventually,
        group::{form, join, leader, leads, wait},
        preconditions,
    },
    fails,
    s3::{S3, SECRET, URL},
};

pub const APP: &str = include_str!("app.js");

pub struct Fixture {
    pub s3: S3,
    pub dir: tempfile::TempDir,
    interval_ms: &'static str,
}

impl Fixture {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            s3: S3::start(dir.path()),
            dir,
            interval_ms: "200",
        }
    }

    /// For tests that wait for snapshots to expire, which takes an idle group 30 intervals.
    pub fn with_shortest_interval() -> Self {
        Self {
            interval_ms: "100",
            ..Self::new()
        }
    }

    pub fn settings(&self) -> Vec<&str> {
        [
            ["--backup-url", URL],
            ["--backup-endpoint", &self.s3.endpoint],
            ["--backup-credentials-dir", &self.s3.credentials],
            ["--backup-interval-ms", self.interval_ms],
            ["--backup-schedule", "0 0 29 2 *"],
            ["--snapshot-after-log-bytes", "1Mi"],
        ]
        .concat()
    }

    /// A group that has uploaded its first snapshot.
    pub fn group(&self, names: &[&str], more: &[&str]) -> Vec<Node> {
        let settings = [&self.settings(), more].concat();
        let start = |name: &&str| Node::start(self.dir.path(), name, &settings);
        let nodes: Vec<Node> = names.iter().map(start).collect();
        form(&nodes, APP);
        archived(&nodes[leader(&nodes, &Vec::from_iter(0..nodes.len()))]);
        nodes
    }

    pub fn store(&self) -> Store {
        Store {
            url: URL.into(),
            endpoint: Some(self.s3.endpoint.clone()),
            credentials_dir: Some(self.s3.credentials.clone()),
            ..Store::default()
        }
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub fn with_store<'a>(&'a self, command: &[&'a str], more: &[&'a str]) -> Vec<&'a str> {
        let S3 {
            endpoint,
            credentials,
            ..
        } = &self.s3;
        let store = [
            "--from",
            URL,
            "--endpoint",
            endpoint,
            "--credentials-dir",
            credentials,
        ];
        [command, &store, more].concat()
    }

    pub fn restore(&self, name: &str, more: &[&str]) -> Value {
        common::json(&self.with_store(&["restore", "--data", &self.path(name)], more))
    }

    pub fn restore_fails(&self, more: &[&str], reason: &str) {
        let data = self.path("failed");
        fails(
            &self.with_store(&["restore", "--data", &data], more),
            reason,
        );
        for file in fs::read_dir(data).into_iter().flatten() {
            assert_eq!(file.unwrap().file_name(), "flower.lock");
        }
    }

    pub fn objects(&self, kind: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(self.s3.objects.join("test/g0/r0").join(kind)).unwrap();
        let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        paths.sort();
        paths
    }
}

pub fn status(node: &Node, what: &str, fits: impl Fn(&BackupStatus) -> bool) -> BackupStatus {
    node.report(what, |report| fits(report.backup.as_ref().unwrap()))
        .backup
        .unwrap()
}

pub fn archived(node: &Node) -> Report {
    node.report("everything is archived", |report| {
        let status = report.backup.as_ref().unwrap();
        status.unarchived_ms == Some(0) && status.error.is_none()
    })
}

/// Adds a row and a timer, and returns the row's id.
pub fn add(node: &Node, key: Option<&str>) -> Value {
    call(node, "m/add", &json!({}), key)
}

fn count(node: &Node) -> Value {
    node.report("it is ready", |report| report.ready);
    call(node, "q/count", &json!({}), None)
}

/// Writes about `mib` MiB of rows.
pub fn fill(node: &Node, mib: u64) {
    for _ in 0..4 * mib {
        call(node, "m/fill", &json!({}), None);
    }
}

pub fn time(ms: u64) -> String {
    jiff::Timestamp::from_millisecond(ms as i64)
        .unwrap()
        .to_string()
}

pub fn finished(poll: impl Fn() -> Job) -> Job {
    eventually("the job ends", || {
        Some(poll()).filter(|job| job.phase != Phase::Running)
    })
}

#[test]
fn restores_to_just_before_a_bad_mutation_without_touching_the_source() {
    let fixture = Fixture::new();
    let mut source = fixture.group(&["a"], &[]).remove(0);
    let key = uuid::Uuid::now_v7().to_string();
    let first = add(&source, Some(&key));
    add(&source, None);
    let good = archived(&source);
    let window = good.backup.unwrap().window.unwrap();
    status(&source, "an idle window grows", |s| {
        s.window != Some(window)
    });
    call(&source, "m/wipe", &json!({}), None);
    let lost = add(&source, None);
    let last = leads(&source);
    assert_eq!(source.stop(), Some(0));
    let source_port = TcpListener::bind(source.peer()).unwrap();
    let writes = fixture.s3.controls.writes.load(SeqCst);

    assert_eq!(
        fixture.restore("latest", &[])["stateChecksum"],
        last.state_checksum
    );
    let revision = good.positions.revision.0.to_string();
    for (name, target) in [
        ("b", ["--revision", &revision]),
        ("c", ["--time", &time(window.latest_ms)]),
    ] {
        assert_eq!(
            fixture.restore(name, &target)["stateChecksum"],
            good.state_checksum
        );
    }
    let restored = Node::start(fixture.dir.path(), "c", &[]);
    assert_eq!(count(&restored), 2);
    assert_eq!(add(&restored, Some(&key)), first, "the receipt is restored");
    let timers = common::json(&["timers", "--admin-url", &restored.admin().0]);
    assert_eq!(timers[0]["pending"], 2, "{timers}");
    assert!(
        add(&restored, None).as_str() > lost.as_str(),
        "ids are not reused"
    );
    assert_ne!(leads(&restored).identity.cluster, last.identity.cluster);
    let identity = fs::read_to_string(fixture.path("c/identity.json")).unwrap();
    assert!(
        identity.contains(r#""format": 7"#),
        "the feature level is restored"
    );
    fails(
        &["backup", "--admin-url", &restored.admin().0],
        "FLOWER_BACKUP_URL",
    );

    assert_eq!(fixture.s3.controls.writes.load(SeqCst), writes);
    source_port.set_nonblocking(true).unwrap();
    assert!(source_port.accept().is_err());
}

#[test]
fn a_damaged_archive_fails_drills_and_restores() {
    let fixture = Fixture::new();
    let drills = ["--backup-drill-schedule", "* * * * * *"];
    let mut source = fixture.group(&["a"], &drills).remove(0);
    for _ in 0..3 {
        add(&source, None);
        archived(&source);
    }
    let drill = common::json(&["backup", "verify", "--admin-url", &source.admin().0]);
    assert_eq!(
        drill["restored"]["stateChecksum"],
        leads(&source).state_checksum
    );
    source.stop();

    let part = fixture.objects("parts").remove(0);
    let (mut log, manifest) = (
        fixture.objects("log"),
        fixture.objects("snapshots").remove(0),
    );
    for (object, missing) in [
        (part, "is missing"),
        (log.pop().unwrap(), "is missing"),
        (log.pop().unwrap(), "is missing"),
        (
            fixture.s3.objects.join("test/g0/r0/head.json"),
            "is missing",
        ),
        (manifest, "no snapshot"),
    ] {
        let intact = fs::read(&object).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() - 3] ^= 1;
        for damaged in [&flipped[..], &intact[..intact.len() / 2]] {
            fs::write(&object, damaged).unwrap();
            fixture.restore_fails(
                &[],
                &format!("{} is corrupt", object.file_name().unwrap().display()),
            );
        }
        fs::remove_file(&object).unwrap();
        fixture.restore_fails(&[], missing);
        fs::write(&object, intact).unwrap();
    }

    source.restart(&[fixture.settings(), drills.into()].concat());
    let part = fixture.objects("parts").remove(0);
    let drill_failed = |s: &BackupStatus| s.last_drill.iter().any(|drill| drill.error.is_some());
    fs::rename(&part, fixture.path("part")).unwrap();
    status(&source, "a scheduled drill fails", drill_failed);
    fs::rename(fixture.path("part"), &part).unwrap();
    status(&source, "a scheduled drill passes", |s| !drill_failed(s));
}

#[test]
fn bad_targets_and_credentials_give_a_reason_and_no_database() {
    let fixture = Fixture::new();
    let mut source = fixture.group(&["a"], &[]).remove(0);
    source.stop();
    for (args, reason) in [
        (
            ["--time", "2001-01-01T00:00:00Z"],
            "outside the recoverable window",
        ),
        (
            ["--time", "2999-01-01 00:00+02:00"],
            "outside the recoverable window",
        ),
        (["--time", "2026-01-01 00:00"], "with a UTC offset"),
        (["--revision", "99999"], "outside the recoverable window"),
        (
            ["--source", "other"],
            "no snapshot of group 0 of cluster other",
        ),
    ] {
        fixture.restore_fails(&args, reason);
    }
    fails(
        &fixture.with_store(&["restore", "--data", &fixture.path("s3")], &[]),
        "already holds",
    );
    let data = fixture.path("failed");
    let mut mistyped = fixture.with_store(&["restore", "--data", &data], &[]);
    *mistyped.iter_mut().find(|arg| **arg == URL).unwrap() = "s3://missing/shop";
    fails(&mistyped, "the bucket does not exist");
    fs::write(fixture.path("AWS_SECRET_ACCESS_KEY"), "wrong").unwrap();
    fixture.restore_fails(&[], "check the credentials");

    source.restart(&fixture.settings());
    status(&source, "access is denied", |s| s.error.is_some());
    add(&source, None);
    fs::write(fixture.path("AWS_SECRET_ACCESS_KEY"), SECRET).unwrap();
    let live = archived(&source).state_checksum;
    assert_eq!(fixture.restore("failed", &[])["stateChecksum"], live);
}

#[test]
fn a_new_leader_completes_the_upload_and_the_log() {
    let fixture = Fixture::new();
    let mut nodes = fixture.group(&["a", "b", "c"], &[]);
    let old = leader(&nodes, &[0, 1, 2]);
    let window = |report: Report| report.backup.unwrap().window.unwrap().earliest_ms;
    let earliest = window(archived(&nodes[old]));
    let controls = &fixture.s3.controls;
    controls.stall_manifest.store(true, SeqCst);
    let request = TakeBackup {
        name: "manual".into(),
        verify: false,
    };
    wait(requests::TakeBackup.send(&nodes[old].admin_client(), &nodes[old].admin(), &request))
        .unwrap();
    eventually("the upload stalls", || {
        (!controls.stall_manifest.load(SeqCst)).then_some(())
    });
    // Followers would normally purge this much.
    controls.down.store(true, SeqCst);
    fill(&nodes[old], 6);
    let mut killed = nodes.remove(old);
    killed.kill();
    controls.down.store(false, SeqCst);

    let new = leader(&nodes, &[0, 1]);
    let live = archived(&nodes[new]);
    assert_eq!(
        fixture.restore("restored", &[])["stateChecksum"],
        live.state_checksum
    );
    assert_eq!(window(live), earliest, "the window has no gap");
    let follower = nodes[1 - new].admin().0;
    let create = ["backup", "--name", "manual", "--admin-url", &follower];
    common::json(&create);
    fails(&create, "is named 'manual' already");
    let shown = common::json(&["backup", "status", "--admin-url", &follower]);
    assert_eq!(shown["lastSnapshot"]["name"], "manual");
    // The first snapshot has one part, and the named one has two.
    eventually("orphaned parts go", || {
        (fixture.objects("parts").len() == 3).then_some(())
    });
    // Until then, the follower also keeps the log that the absent voter may need.
    killed.restart(&fixture.settings());
    nodes[1 - new].report("the follower purges", |r| r.positions.purged > 10);
}

#[test]
fn a_stopping_leader_archives_its_last_write_without_a_quorum() {
    let fixture = Fixture::new();
    let hourly = |arg| if arg == "200" { "3600000" } else { arg };
    let settings = Vec::from_iter(fixture.settings().into_iter().map(hourly));
    let mut nodes = ["a", "b"].map(|name| Node::start(fixture.dir.path(), name, &settings));
    form(&nodes, APP);
    let led = leader(&nodes, &[0, 1]);
    status(&nodes[led], "it has a snapshot", |s| s.window.is_some());
    add(&nodes[led], None);
    let live = leads(&nodes[led]).state_checksum;
    nodes[1 - led].kill();
    nodes[led].stop();
    assert_eq!(fixture.restore("c", &[])["stateChecksum"], live);
}

#[test]
fn an_outage_stops_no_write_and_bounds_the_log() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    let before = archived(&node);
    fixture.s3.controls.down.store(true, SeqCst);
    fill(&node, 28);
    let failing = status(&node, "the outage shows", |s| s.error.is_some());
    assert!(failing.unarchived_ms > Some(0));
    let (_, shown, _) = common::run(&["status", "--admin-url", &node.admin().0]);
    assert!(shown.contains("backup error on a: "), "{shown}");
    fails(&["backup", "--admin-url", &node.admin().0], "backup store");
    let report = node.report("a report", |_| true);
    let retained_bytes = report.catch_up.map_or(0, |log| log.retained_log_bytes);
    assert!(
        retained_bytes + 28_000_000 <= report.footprint.log_file_bytes,
        "unarchived entries do not give way to writes, so they are no free space"
    );
    fill(&node, 8);
    node.report("the log is purged", |r| {
        r.positions.purged > before.positions.applied
    });
    fixture.s3.controls.down.store(false, SeqCst);

    let after = archived(&node);
    let listed = common::json(&fixture.with_store(&["backup", "list"], &[]));
    assert_eq!(
        listed[0]["windows"].as_array().unwrap().len(),
        2,
        "{listed}"
    );
    assert_eq!(
        fixture.restore("after", &[])["stateChecksum"],
        after.state_checksum
    );
    let revision = before.positions.revision.0;
    let restored = fixture.restore("before", &["--revision", &revision.to_string()]);
    assert_eq!(restored["stateChecksum"], before.state_checksum);
    fixture.restore_fails(&["--revision", &(revision + 1).to_string()], "outside");
}

#[test]
fn unarchived_entries_are_no_free_space_while_a_voter_is_absent() {
    let fixture = Fixture::new();
    let mut nodes = fixture.group(&["a", "b", "c"], &[]);
    let led = leader(&nodes, &[0, 1, 2]);
    nodes[(led + 1) % 3].kill();
    fill(&nodes[led], 2);
    archived(&nodes[led]);
    fixture.s3.controls.down.store(true, SeqCst);
    fill(&nodes[led], 24);
    status(&nodes[led], "the outage shows", |s| s.error.is_some());
    let report = nodes[led].report("a report", |_| true);
    let retained_bytes = report.catch_up.map_or(0, |log| log.retained_log_bytes);
    assert!(retained_bytes + 24_000_000 <= report.footprint.log_file_bytes);
}

#[test]
fn an_empty_node_restores_and_grows_and_prunes_only_its_own_archive() {
    let fixture = Fixture::new();
    let mut source = fixture.group(&["a"], &[]).remove(0);
    let owner = |uid: &str, report: &Report| Preconditions {
        uid: uid.into(),
        ..preconditions(report)
    };
    let old = owner("old", &leads(&source));
    wait(requests::MarkFormed.send(&source.admin_client(), &source.admin(), &old)).unwrap();
    add(&source, None);
    archived(&source);
    source.stop();
    let source_objects = || ["snapshots", "parts", "log"].map(|kind| fixture.objects(kind));
    let before = source_objects();

    let settings = [fixture.settings(), vec!["--backup-retention-ms", "1000"]].concat();
    let mut nodes = ["x", "y"].map(|name| Node::start(fixture.dir.path(), name, &settings));
    let empty = nodes[0].report("it responds", |_| true);
    let mut request = Restore {
        bootstrap: Bootstrap {
            fence: owner("new", &empty),
            cluster: ClusterId("test2".into()),
            group: GroupId(0),
            member: empty.identity.member.unwrap(),
            address: nodes[0].peer(),
            size: 2,
        },
        store: fixture.store(),
        source: None,
        target: Target::TimeMs(1),
        kept_snapshot: None,
        groups: 1,
    };
    let (client, at) = (nodes[0].admin_client(), nodes[0].admin());
    let restore = |request: &Restore| {
        finished(|| wait(requests::Restore.send(&client, &at, request)).unwrap())
    };
    assert!(restore(&request).error.unwrap().contains("outside"));
    assert_eq!(
        wait(requests::GetIdentity.send(&client, &at, &()))
            .unwrap()
            .lifecycle,
        Lifecycle::Uninitialized
    );
    request.target = Target::Latest;
    assert_eq!(restore(&request).error, None);
    assert!(!leads(&nodes[0]).formed);
    join(&nodes[0], &nodes[1]);
    wait(requests::MarkFormed.send(&client, &at, &owner("new", &leads(&nodes[0])))).unwrap();
    add(&nodes[1], None);
    nodes[0].kill();
    nodes[0].restart(&settings);
    assert_eq!(count(&nodes[0]), 2);
    assert_eq!(
        wait(requests::Restore.send(&client, &at, &request))
            .unwrap_err()
            .code(),
        Some("already-initialized")
    );

    let node = &nodes[leader(&nodes, &[0, 1])];
    archived(node);
    add(node, None);
    common::json(&["backup", "--admin-url", &node.admin().0]);
    let own = fixture.s3.objects.join("test2/g0/r0");
    let files = |kind| fs::read_dir(own.join(kind)).map_or(0, Iterator::count);
    eventually("old objects expire", || {
        (["snapshots", "parts", "log"].map(files) == [1, 1, 0]).then_some(())
    });
    assert_eq!(source_objects(), before);
    fixture.restore_fails(&[], "several clusters");
}

/// The refusal must outlast the log entries that showed the difference.
fn still_refuses_after_a_purge(node: &mut Node, settings: &[&str]) {
    let small_log = [settings, &["--snapshot-after-log-bytes", "1Mi"]].concat();
    node.stop();
    node.restart(&small_log);
    count(node);
    fill(node, 36);
    node.report("the log is purged", |report| report.positions.purged > 30);
    node.stop();
    node.restart(&small_log);
    count(node);
    fails(&["backup", "--admin-url", &node.admin().0], "rolled back");
}

#[test]
fn scheduled_snapshots_go_to_a_directory_and_a_rolled_back_volume_cannot_overwrite_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let url = format!("file://{}", path("the archive").display());
    let settings = [
        "--backup-url",
        &url,
        "--backup-interval-ms",
        "200",
        "--backup-schedule",
        "* * * * * *",
    ];
    let mut nodes = [Node::start(dir.path(), "a", &settings)];
    form(&nodes, APP);
    let [node] = &mut nodes;
    let first = archived(node).backup.unwrap().last_snapshot;
    status(node, "another snapshot is taken", |s| {
        s.last_snapshot != first
    });
    node.stop();
    fs::create_dir(path("old")).unwrap();
    for file in fs::read_dir(path("a")).unwrap().flatten() {
        fs::copy(file.path(), path("old").join(file.file_name())).unwrap();
    }
    node.restart(&settings);
    assert_eq!(count(node), 0);
    for _ in 0..5 {
        add(node, None);
    }
    let live = archived(node).state_checksum;
    node.stop();
    fs::remove_dir_all(path("a")).unwrap();
    fs::rename(path("old"), path("a")).unwrap();
    node.restart(&settings);
    status(node, "it refuses", |s| {
        s.error
            .as_ref()
            .is_some_and(|why| why.contains("rolled back"))
    });
    for _ in 0..10 {
        add(node, None);
    }
    fails(&["backup", "--admin-url", &node.admin().0], "rolled back");
    still_refuses_after_a_purge(node, &settings);
    node.stop();

    fs::remove_dir_all(path("a")).unwrap();
    let data = path("a").display().to_string();
    let restored = common::json(&[
        "restore",
        "--from",
        &url,
        "--data",
        &data,
        "--advertise",
        &node.peer(),
        "--cluster",
        "new",
    ]);
    assert_eq!(restored["stateChecksum"], live);
    assert!(restored["timeMs"].as_u64() > first.map(|first| first.at_ms));
    for private in ["the archive/test", "a", "a/state.redb"] {
        assert_eq!(fs::metadata(path(private)).unwrap().mode() & 0o007, 0);
    }
    node.restart(&settings);
    assert_eq!(count(node), 5);
    assert_eq!(
        archived(node).identity.cluster,
        Some(ClusterId("new".into()))
    );
}
