//! Stores that fail or lose objects, and clusters that meet an archive which is not theirs.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::atomic::Ordering::SeqCst,
};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId,
    backup::{BackupStatus, Lineage, ListArchives, STORE_UNAVAILABLE},
};
use serde_json::Value;

use super::{
    backup::{APP, Fixture, add, archived, fill, status, time},
    common::{
        self, Node, eventually,
        group::{form, wait},
    },
    fails,
};

fn fails_with(reason: &'static str) -> impl Fn(&BackupStatus) -> bool {
    move |status| status.error.iter().any(|why| why.contains(reason))
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        match entry.unwrap().path() {
            path if path.is_dir() => all.extend(contents(&path)),
            path => drop(all.insert(path.clone(), fs::read(path).unwrap())),
        }
    }
    all
}

fn snapshot(node: &Node) -> Value {
    common::json(&["backup", "--admin-url", &node.admin().0])["snapshot"].take()
}

#[test]
fn the_window_survives_404s_across_a_restart_and_the_loss_of_the_head() {
    let fixture = Fixture::new();
    let mut node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    let before = archived(&node);
    let revision = before.positions.revision.to_string();
    let earliest = before.backup.unwrap().window.unwrap().earliest_ms;
    add(&node, None);
    for name in ["404", "no head"] {
        node.stop();
        match name {
            "404" => fixture.s3.controls.status.store(404, SeqCst),
            _ => fs::remove_file(fixture.s3.objects.join("test/g0/r0/head.json")).unwrap(),
        }
        node.restart(&fixture.settings());
        if name == "404" {
            status(&node, "it fails", fails_with("404"));
            fixture.s3.controls.status.store(0, SeqCst);
        }
        let window = archived(&node).backup.unwrap().window.unwrap();
        assert_eq!(window.earliest_ms, earliest, "{name}");
        let restored = fixture.restore(name, &["--revision", &revision]);
        assert_eq!(restored["stateChecksum"], before.state_checksum, "{name}");
    }
}

#[test]
fn an_empty_cluster_with_the_old_id_never_touches_the_archive() {
    let fixture = Fixture::new();
    let mut old = fixture.group(&["old"], &[]).remove(0);
    add(&old, None);
    let live = archived(&old);
    old.stop();
    let before = contents(&fixture.s3.objects);

    let settings = [fixture.settings(), vec!["--backup-retention-ms", "1000"]].concat();
    // With its store, the node would refuse to form a cluster of that id.
    let mut nodes = [Node::start(fixture.dir.path(), "new", &[])];
    form(&nodes, APP);
    let [new] = &mut nodes;
    new.stop();
    new.restart(&settings);
    status(new, "it refuses", fails_with("another cluster"));
    fill(new, 36);
    new.report("its log is purged past the archive's end", |report| {
        report.positions.purged > live.positions.applied
    });
    new.stop();
    new.restart(&settings);
    status(new, "it still refuses", fails_with("another cluster"));
    fails(
        &["backup", "--admin-url", &new.admin().0],
        "another cluster",
    );
    new.stop();
    assert!(contents(&fixture.s3.objects) == before);
}

#[test]
fn an_emptied_bucket_is_reported_and_filled_again() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    let before = archived(&node).backup.unwrap().window.unwrap();
    fs::rename(&fixture.s3.objects, fixture.path("removed")).unwrap();
    let after = status(&node, "the loss shows, and a snapshot follows", |s| {
        let lost = s.last_drill.iter().flat_map(|drill| &drill.error);
        lost.into_iter().any(|why| why.contains("has lost data")) && s.window.is_some()
    });
    assert!(after.window.unwrap().earliest_revision >= before.latest_revision);
    add(&node, None);
    let live = archived(&node).state_checksum;
    assert_eq!(fixture.restore("b", &[])["stateChecksum"], live);
    common::json(&["backup", "verify", "--admin-url", &node.admin().0]);
}

#[test]
fn a_drill_finds_a_missing_older_segment_and_the_window_shrinks() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    archived(&node);
    let segment = fixture.objects("log").pop().unwrap();
    add(&node, None);
    let second = snapshot(&node);
    add(&node, None);
    archived(&node);
    fs::remove_file(segment).unwrap();

    let verify = ["backup", "verify", "--admin-url", &node.admin().0];
    fails(&verify, "log segment");
    fails(&verify, "log segment");
    let shown = archived(&node).backup.unwrap();
    assert_eq!(shown.window.unwrap().earliest_ms, second["atMs"]);
    assert_eq!(shown.warnings.len(), 1);
    let listed = common::json(&fixture.with_store(&["backup", "list"], &[]));
    assert_eq!(listed[0]["windows"][1]["earliestMs"], second["atMs"]);

    // Deleting the snapshots before the gap accepts the loss.
    fs::remove_file(fixture.objects("snapshots").remove(0)).unwrap();
    eventually("a drill passes", || {
        (common::run(&verify).0 == 0).then_some(())
    });
}

#[test]
fn a_restore_uses_the_newest_good_snapshot_and_warns() {
    let fixture = Fixture::new();
    let mut node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    snapshot(&node);
    add(&node, None);
    let live = archived(&node).state_checksum;
    node.stop();
    let mut objects = fixture.objects("snapshots");
    objects.extend(fixture.objects("parts").pop());
    for (number, object) in objects.iter().enumerate() {
        let intact = fs::read(object).unwrap();
        fs::write(object, &intact[..intact.len() / 2]).unwrap();
        let restored = fixture.restore(&number.to_string(), &[]);
        assert_eq!(restored["stateChecksum"], live);
        let warning = restored["warnings"][0].as_str().unwrap();
        let name = object.file_name().unwrap().to_str().unwrap();
        assert!(warning.contains(&format!("{name} is corrupt")), "{warning}");
        fs::write(object, intact).unwrap();
    }
}

#[test]
fn snapshots_and_restores_outlast_errors_and_a_stalled_request() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    let controls = &fixture.s3.controls;
    add(&node, None);
    // The client itself gives up after five attempts.
    controls.failing_parts.store(12, SeqCst);
    snapshot(&node);
    assert_eq!(controls.failing_parts.swap(7, SeqCst), 0);
    controls.stall_part.store(true, SeqCst);
    let live = archived(&node).state_checksum;
    let restored = fixture.restore("b", &[]);
    assert_eq!(restored["stateChecksum"], live);
    assert_eq!(restored["warnings"], Value::Null);
    assert!(!controls.stall_part.load(SeqCst));
}

#[test]
fn a_bucket_with_object_lock_gets_checksums() {
    let fixture = Fixture::new();
    fixture.s3.controls.object_lock.store(true, SeqCst);
    let node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    let live = archived(&node).state_checksum;
    assert_eq!(fixture.restore("b", &[])["stateChecksum"], live);
}

#[test]
fn a_placeholder_in_the_endpoint_puts_the_bucket_in_the_host() {
    let fixture = Fixture::new();
    let endpoint = fixture.s3.endpoint.replace("//127.", "//{bucket}.");
    let credentials = &fixture.s3.credentials;
    let store = ["--endpoint", &endpoint, "--credentials-dir", credentials];
    common::run(&[&["backup", "list", "--from", "s3://127/prefix"], &store[..]].concat());
    assert_eq!(*fixture.s3.controls.last_path.lock().unwrap(), "/");
}

#[test]
fn an_idle_group_rarely_uploads_and_a_restore_waits_for_it() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    add(&node, None);
    let live = archived(&node);
    let window = |status: BackupStatus| status.window.unwrap().latest_ms;
    let first = window(live.backup.unwrap());
    let now = jiff::Timestamp::now().as_millisecond() as u64 + 1;
    let restored = fixture.restore("b", &["--time", &time(now)]);
    assert_eq!(restored["stateChecksum"], live.state_checksum);
    let next = window(status(&node, "the window grows", |s| {
        window(s.clone()) >= now
    }));
    let head = fs::read(fixture.s3.objects.join("test/g0/r0/head.json")).unwrap();
    let head: Value = serde_json::from_slice(&head).unwrap();
    assert!(next > first);
    assert_eq!(head["body"]["heartbeatMs"], 30 * 200, "once in 30 rounds");
}

#[test]
fn archives_record_which_one_they_were_restored_from() {
    let fixture = Fixture::new();
    let spare = Node::start(fixture.dir.path(), "spare", &[]);
    spare.report("it responds", |_| true);
    let call = ListArchives {
        store: fixture.store(),
    };
    let list = || wait(requests::ListArchives.send(&spare.admin_client(), &spare.admin(), &call));
    let own = ClusterId("own".into());
    assert_eq!(list().unwrap().lineage(&own), Lineage::Empty);
    let mut directory = call.clone();
    directory.store.url = format!("file://{}", fixture.path("not yet created"));
    let listed =
        wait(requests::ListArchives.send(&spare.admin_client(), &spare.admin(), &directory));
    assert_eq!(listed.unwrap().archives, []);
    fixture.s3.controls.status.store(404, SeqCst);
    assert_eq!(list().unwrap_err().code(), Some(STORE_UNAVAILABLE));
    fixture.s3.controls.status.store(0, SeqCst);

    let mut first = fixture.group(&["a"], &[]).remove(0);
    add(&first, None);
    let revision = archived(&first).positions.revision;
    assert!(list().unwrap().archives[0].active);
    first.stop();
    let time_ms = fixture.restore("b", &[])["timeMs"].take();
    let second = Node::start(fixture.dir.path(), "b", &fixture.settings());
    let report = archived(&second);
    let source = report.backup.unwrap().restored_from.unwrap();
    assert_eq!((&*source.cluster.0, source.revision), ("test", revision));
    assert_eq!(source.time_ms, time_ms);
    let archives = list().unwrap();
    let Lineage::Newest(newest) = archives.lineage(&own) else {
        panic!("{archives:?}");
    };
    assert_eq!(Some(&newest.cluster), report.identity.cluster.as_ref());
    assert_eq!(newest.restored_from, Some(source));
    fixture.restore_fails(&["--source=test"], "has gone on");
}
