//! Backup schedules that change, or are suspended, while the nodes run.

use flower_api::backup::{BackupStatus, Schedules};
use flower_api::request::Request;
use flower_api::requests;

use super::{
    backup::{Fixture, add, archived, status},
    common::{
        Node,
        group::{leader, leads, wait},
    },
};

const EVERY_SECOND: &str = "* * * * * *";

fn every_second(suspended: bool) -> Schedules {
    Schedules {
        schedule: Some(EVERY_SECOND.to_owned()),
        drill_schedule: Some(EVERY_SECOND.to_owned()),
        suspended,
    }
}

fn set(node: &Node, change: &Schedules) -> Result<(), String> {
    let sent = wait(requests::SetSchedules.send(&node.admin_client(), &node.admin(), change));
    sent.map(drop).map_err(|error| error.to_string())
}

fn stored(node: &Node, change: &Schedules) -> BackupStatus {
    status(node, "the change is stored", |status| {
        status.schedules.as_ref() == Some(change)
    })
}

/// Archives a write, and waits until the window has grown by several periods of the schedule.
fn three_seconds_later(node: &Node) -> BackupStatus {
    add(node, None);
    let start = archived(node).backup.unwrap().window.unwrap().latest_ms;
    status(node, "the window grows", |status| {
        status
            .window
            .is_some_and(|now| now.latest_ms > start + 3_000)
    })
}

#[test]
fn a_change_and_a_suspension_survive_failovers_and_restarts() {
    let fixture = Fixture::new();
    let retention = ["--backup-retention-ms", "1000"];
    let mut nodes = fixture.group(&["a", "b", "c"], &retention);
    let first = leader(&nodes, &[0, 1, 2]);
    let before = stored(&nodes[first], &Schedules::default());
    let follower = &nodes[(first + 1) % 3];
    assert!(status(follower, "it responds", |_| true).live_schedules);

    set(follower, &every_second(false)).unwrap();
    status(&nodes[first], "a snapshot and a drill have run", |now| {
        now.last_snapshot != before.last_snapshot && now.last_drill.is_some()
    });
    set(follower, &every_second(true)).unwrap();
    stored(&nodes[first], &every_second(true));

    nodes[first].kill();
    let others = [(first + 1) % 3, (first + 2) % 3];
    let second = leader(&nodes, &others);
    let suspended = stored(&nodes[second], &every_second(true));
    assert!(suspended.last_snapshot.is_some());
    let later = three_seconds_later(&nodes[second]);
    assert_eq!(later.last_snapshot, suspended.last_snapshot);
    assert_eq!(later.last_drill, suspended.last_drill);
    // The only snapshots are older than the retention.
    assert_eq!(
        fixture.restore("latest", &[])["stateChecksum"],
        leads(&nodes[second]).state_checksum
    );

    nodes.iter_mut().for_each(Node::kill);
    for node in &mut nodes {
        node.restart(&fixture.settings());
    }
    let third = &nodes[leader(&nodes, &[0, 1, 2])];
    stored(third, &every_second(true));
    set(third, &every_second(false)).unwrap();
    status(third, "snapshots resume", |now| {
        now.last_snapshot != suspended.last_snapshot
    });
    set(third, &Schedules::default()).unwrap();
    stored(third, &Schedules::default());
}

#[test]
fn an_invalid_change_is_refused_and_changes_nothing() {
    let fixture = Fixture::new();
    let node = fixture.group(&["a"], &[]).remove(0);
    let long = "1,".repeat(300);
    for (schedule, drill_schedule, reason) in [
        (Some("daily"), None, "invalid schedule 'daily'"),
        (Some("0 2 * * *"), Some("0 0 30 2 *"), "matches no date"),
        (None, Some("0 2 * * *"), "requires schedule"),
        (Some(&*long), None, "at most 512 bytes"),
    ] {
        let change = Schedules {
            schedule: schedule.map(Into::into),
            drill_schedule: drill_schedule.map(Into::into),
            suspended: true,
        };
        let error = set(&node, &change).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    stored(&node, &Schedules::default());
}
