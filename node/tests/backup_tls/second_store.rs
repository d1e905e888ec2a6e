//! The copy in a second store, and its pruning.

use std::{fs, sync::atomic::Ordering::SeqCst};

use flower_api::{backup::CopyStatus, report::Report};
use serde_json::Value;

use super::{
    backup::{Fixture, add, archived, status, time},
    common::{
        self, Node,
        group::{leader, leads},
    },
    fails,
    kept::{SHORT_RETENTION, expire, files, pin, run},
    s3::URL,
};

/// The settings of a node that backs up to `first`, with a copy in `second`.
fn settings<'a>(first: &'a Fixture, second: &'a Fixture) -> Vec<&'a str> {
    [first.settings(), copy_to(second)].concat()
}

fn copy_to(second: &Fixture) -> Vec<&str> {
    second.s3.controls.forbid_deletes.store(true, SeqCst);
    [
        ["--backup-copy-url", URL],
        ["--backup-copy-endpoint", &second.s3.endpoint],
        ["--backup-copy-credentials-dir", &second.s3.credentials],
        SHORT_RETENTION,
    ]
    .concat()
}

fn copy_status(node: &Node, what: &str, fits: impl Fn(&CopyStatus) -> bool) -> CopyStatus {
    let status = status(node, what, |status| status.copy.as_ref().is_some_and(&fits));
    status.copy.unwrap()
}

/// Waits until the copy has every write, and reaches a time after the call.
fn copied(node: &Node) -> (Report, String) {
    let (report, now_ms) = (archived(node), super::kept::now_ms());
    copy_status(node, "everything is copied", |copy| {
        (copy.lag_ms, copy.pending_snapshots, &copy.error) == (0, Some(0), &None)
    });
    (report, time(now_ms))
}

fn fails_with(node: &Node, reason: &str) {
    copy_status(node, reason, |copy| {
        copy.error.as_ref().is_some_and(|why| why.contains(reason))
    });
}

fn prune(second: &Fixture, more: &[&str]) -> Value {
    let command = ["backup", "prune", "--retention", "1s"];
    common::json(&second.with_store(&command, more))["clusters"][0].take()
}

#[test]
fn the_copy_catches_up_and_restores_what_the_first_store_has_lost() {
    let (first, second) = (Fixture::new(), Fixture::new());
    let mut nodes = first.group(&["a", "b", "c"], &[]);
    add(&nodes[0], None);
    let at_ms = pin(&nodes[0], "audit", &[]);
    let pinned = archived(&nodes[leader(&nodes, &[0, 1, 2])]);
    nodes.iter_mut().for_each(Node::kill);
    for node in &mut nodes {
        node.restart(&settings(&first, &second));
    }
    let old = leader(&nodes, &[0, 1, 2]);
    add(&nodes[old], None);
    let (early, early_time) = copied(&nodes[old]);

    second.s3.controls.down.store(true, SeqCst);
    add(&nodes[old], None);
    fails_with(&nodes[old], "backup store");
    let behind = archived(&nodes[old]).backup.unwrap();
    assert!(behind.copy.unwrap().lag_ms > 0);
    nodes[old].kill();
    let node = &nodes[leader(&nodes, &[(old + 1) % 3, (old + 2) % 3])];
    add(node, None);
    second.s3.controls.down.store(false, SeqCst);
    copied(node);
    expire(node);
    first.restore_fails(&["--time", &early_time], "outside the recoverable window");

    // The log of this write is lost before it is copied.
    second.s3.controls.down.store(true, SeqCst);
    add(node, None);
    archived(node);
    fs::rename(&first.s3.objects, first.path("emptied")).unwrap();
    status(node, "the loss is noticed", |status| {
        status.last_drill.is_some()
    });
    second.s3.controls.down.store(false, SeqCst);
    add(node, None);
    let (last, _) = copied(node);
    drop(first);

    for (name, target, expected) in [
        ("latest", &[][..], last),
        ("early", &["--time", &early_time], early),
        ("pinned", &["--time", &time(at_ms)], pinned),
    ] {
        let restored = second.restore(name, target);
        assert_eq!(restored["stateChecksum"], expected.state_checksum, "{name}");
    }
    let listed = common::json(&second.with_store(&["backup", "list"], &[]));
    assert_eq!(listed[0]["damage"], serde_json::json!([]), "{listed}");
    assert_eq!(second.s3.controls.deletes.load(SeqCst), 0);
}

#[test]
fn a_corrupt_segment_is_not_copied_and_a_snapshot_bridges_it() {
    let (first, second) = (Fixture::new(), Fixture::new());
    let node = first.group(&["a"], &copy_to(&second)).remove(0);
    copied(&node);
    second.s3.controls.down.store(true, SeqCst);
    add(&node, None);
    archived(&node);
    let segment = first.objects("log").pop().unwrap();
    let bytes = fs::read(&segment).unwrap();
    fs::write(&segment, &bytes[..bytes.len() - 2]).unwrap();
    second.s3.controls.down.store(false, SeqCst);
    let (last, _) = copied(&node);
    let name = segment.file_name().unwrap().to_str().unwrap();
    assert!(
        !files(&second.s3.objects)
            .iter()
            .any(|path| path.ends_with(name))
    );
    assert_eq!(
        second.restore("x", &[])["stateChecksum"],
        last.state_checksum
    );
}

#[test]
fn a_copy_that_is_up_to_date_continues_after_the_loss_of_every_snapshot() {
    let (first, second) = (Fixture::new(), Fixture::new());
    let node = first.group(&["a"], &copy_to(&second)).remove(0);
    copied(&node);
    for part in first.objects("parts") {
        fs::remove_file(part).unwrap();
    }
    add(&node, None);
    status(&node, "the loss is noticed", |status| {
        status.last_drill.is_some()
    });
    add(&node, None);
    let (last, _) = copied(&node);
    assert_eq!(
        second.restore("x", &[])["stateChecksum"],
        last.state_checksum
    );
}

#[test]
fn the_copy_takes_no_plaintext_after_encryption_and_is_no_first_store() {
    let (first, plain, second) = (Fixture::new(), Fixture::new(), Fixture::new());
    let keys = first.path("keys");
    fs::write(&keys, super::encryption::OLD[0]).unwrap();
    let encrypted = [&copy_to(&second)[..], &["--backup-keys-file", &keys]].concat();
    let mut node = first.group(&["a"], &encrypted).remove(0);
    copied(&node);
    node.stop();
    let before = files(&second.s3.objects);

    node.restart(&settings(&plain, &second));
    leads(&node);
    add(&node, None);
    fails_with(&node, "takes no plaintext");
    node.stop();

    node.restart(&[&second.settings()[..], &["--backup-keys-file", &keys]].concat());
    status(&node, "the copy is refused", |status| {
        status
            .error
            .as_ref()
            .is_some_and(|why| why.contains("the copy in a second store"))
    });
    assert_eq!(files(&second.s3.objects), before);
}

#[test]
fn pruning_honours_pins_and_is_not_undone_by_the_copier() {
    let (first, second) = (Fixture::new(), Fixture::new());
    let mut settings = settings(&first, &second);
    settings.truncate(settings.len() - SHORT_RETENTION.len());
    let mut node = first
        .group(&["a"], &settings[first.settings().len()..])
        .remove(0);
    for name in ["audit", "gone"] {
        add(&node, None);
        pin(&node, name, &[]);
    }
    let (_, early_time) = copied(&node);
    common::eventually("both pins are copied", || {
        let listed = common::json(&second.with_store(&["backup", "list"], &[]));
        listed[0]["kept"][1].as_object().map(drop)
    });
    run(&node, &["backup", "release", "gone"]);
    add(&node, None);
    let snapshot_ms = run(&node, &["backup"])["snapshot"]["atMs"].take();
    fails(
        &first.with_store(&["backup", "prune", "--retention", "1s"], &[]),
        "holds no copy",
    );

    let planned = common::eventually("the old snapshots have expired", || {
        let planned = prune(&second, &["--dry-run"]);
        let is_all = planned["groups"][0]["recoverableFromMs"] == snapshot_ms;
        (is_all && planned["keptSnapshots"][0] == "gone").then_some(planned)
    });
    second.restore("unpruned", &["--time", &early_time]);
    let command = ["backup", "prune", "--retention", "1s"];
    fails(&second.with_store(&command, &[]), "cannot delete");
    second.s3.controls.forbid_deletes.store(false, SeqCst);
    assert_eq!(prune(&second, &[]), planned);
    second.restore_fails(&["--time", &early_time], "outside the recoverable window");

    node.stop();
    node.restart(&settings);
    leads(&node);
    add(&node, None);
    let (last, _) = copied(&node);
    assert_eq!(prune(&second, &[])["objects"], 0, "nothing was copied back");
    assert_eq!(
        second.restore("x", &[])["stateChecksum"],
        last.state_checksum
    );
    second.restore("y", &["--kept", "audit"]);
}

#[test]
fn a_second_store_with_another_history_or_under_another_name_is_left_alone() {
    let (first, other, second) = (Fixture::new(), Fixture::new(), Fixture::new());
    let mut node = first.group(&["a"], &copy_to(&second)).remove(0);
    copied(&node);
    node.stop();
    let (volume, earlier) = (first.path("a"), first.path("earlier"));
    let cp = std::process::Command::new("cp")
        .args(["-a", &volume, &earlier])
        .status();
    assert!(cp.unwrap().success());
    node.restart(&settings(&first, &second));
    leads(&node);
    (0..5).for_each(|_| drop(add(&node, None)));
    let (last, _) = copied(&node);
    node.stop();

    let mut namesake = other.group(&["b"], &copy_to(&second)).remove(0);
    fails_with(&namesake, "another history");
    namesake.stop();
    let alias = format!("file://{}", other.s3.objects.display());
    namesake.restart(&[&other.settings()[..], &["--backup-copy-url", &alias]].concat());
    fails_with(&namesake, "the first one under another name");

    // Volumes that were rolled back get a new first store, but keep the second.
    fs::remove_dir_all(&volume).unwrap();
    fs::rename(&earlier, &volume).unwrap();
    let fresh = Fixture::new();
    node.restart(&settings(&fresh, &second));
    fails_with(&node, "has writes that this group lacks");
    assert_eq!(
        second.restore("x", &[])["stateChecksum"],
        last.state_checksum
    );

    let (data, nested) = (first.path("z"), format!("{alias}/copy"));
    let serve = [
        "serve",
        "--data",
        &data,
        "--listen",
        "127.0.0.1",
        "--backup-url",
        &alias,
    ];
    fails(
        &[&serve[..], &["--backup-copy-url", &nested]].concat(),
        "one contains the other",
    );
}

#[test]
fn a_restore_from_a_copy_that_cannot_overwrite_says_what_it_lacks() {
    let first = Fixture::new();
    let second = Fixture::new();
    let node = first.group(&["a"], &copy_to(&second)).remove(0);
    add(&node, None);
    copied(&node);
    assert_eq!(second.restore("whole", &[])["warnings"], Value::Null);
    second.s3.controls.forbid_heads.store(true, SeqCst);
    let last = second.objects("log").pop();
    add(&node, None);
    fails_with(&node, "until nodes may overwrite");
    common::eventually("the write is copied", || {
        (second.objects("log").pop() != last).then_some(())
    });
    let data = second.path("stale");
    let (code, said, warned) = common::run(&second.with_store(&["restore", "--data", &data], &[]));
    assert!(code == 0 && said.contains(" ago)"), "{said}");
    assert!(warned.contains("the archive has newer objects"), "{warned}");
}

#[test]
fn the_copy_tells_a_new_leader_of_the_pins_in_an_emptied_store() {
    let first = Fixture::with_shortest_interval();
    let second = Fixture::new();
    let mut node = first.group(&["a"], &copy_to(&second)).remove(0);
    pin(&node, "audit", &[]);
    let copied_pin = || {
        common::json(&second.with_store(&["backup", "list"], &[]))[0]["kept"][0]["pins"][0].take()
    };
    common::eventually("the pin and the ledger are copied", || {
        let ledger = second.s3.objects.join("test/g0/ledger.json");
        (ledger.exists() && copied_pin().is_object()).then_some(())
    });
    node.stop();
    fs::remove_dir_all(&first.s3.objects).unwrap();
    node.restart(&settings(&first, &second));
    leads(&node);
    archived(&node);
    common::eventually("the pin is missed", || {
        let damage = run(&node, &["backup", "kept"])[0]["damage"].to_string();
        damage.contains("it is missing").then_some(())
    });
    run(&node, &["backup", "release", "audit"]);
    common::eventually("the release is copied", || {
        (copied_pin()["released"] == true).then_some(())
    });
}
