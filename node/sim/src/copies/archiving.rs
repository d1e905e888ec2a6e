//! A move waits for a working archiver, and for nothing else.

use std::cell::Cell;

use flower_api::backup::BackupStatus;

use super::*;
use crate::entropy;

const DESTINATION: &str = "g1-0";
const MOVED_MIB: u64 = 8;
const SLOW: Service = Service {
    delay_ms: 500,
    ..Service::HEALTHY
};
const DOWN: Service = Service {
    failures: 100,
    ..Service::HEALTHY
};

/// A tenant in group 0, and an archived group 1 whose volume keeps little unarchived log.
fn prepare() -> Scenario {
    let limits = NodeLimits {
        snapshot_after_log_bytes: MIB,
        ..NodeLimits::default()
    };
    let mut scenario = Scenario::new(&[&[DESTINATION]], limits, true);
    scenario.create("acme", 0, MOVED_MIB);
    scenario.create("neighbour", 1, 0);
    archived(&mut scenario);
    scenario.leave_for_copies(DESTINATION, 32);
    scenario
}

/// Waits until all writes of group 1 can be restored.
fn archived(scenario: &mut Scenario) -> BackupStatus {
    let report = scenario.report(DESTINATION, |report| {
        let backup = report.backup.as_ref();
        backup.is_some_and(|backup| backup.unarchived_ms == Some(0))
    });
    report.backup.unwrap()
}

/// Moves the tenant. Returns how long that took, and the slowest mutation of its neighbour.
fn timed_move(scenario: &mut Scenario) -> (Duration, Duration) {
    scenario.run(async |cluster| {
        let (start, slowest) = (tokio::time::Instant::now(), Cell::new(None));
        let neighbour = cluster.clone().in_partition("neighbour");
        let write = async {
            for serial in 0..u64::MAX {
                let (sent, key) = (tokio::time::Instant::now(), format!("during-{serial}"));
                let hosts = [DESTINATION.to_owned()];
                neighbour.write(&hosts, "add", &key, &json!({})).await;
                slowest.set(slowest.get().max(Some(sent.elapsed())));
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            moved = relocate(&cluster, "acme", 1) => moved.unwrap(),
            () = write => {}
        }
        (start.elapsed(), slowest.get().unwrap())
    })
}

#[test]
fn a_move_waits_for_a_slow_store_and_leaves_no_gap() {
    entropy::with_seed(1, || {
        let mut scenario = prepare();
        scenario.bucket.set_service(SLOW);
        let (took, slowest) = timed_move(&mut scenario);
        // A round of uploads takes about a second, and covers less than a MiB.
        assert!(took > Duration::from_secs(MOVED_MIB), "{took:?}");
        assert!(slowest < Duration::from_millis(500), "{slowest:?}");
        let status = archived(&mut scenario);
        assert_eq!((status.gaps, status.windows.len()), (Some(0), 1));
        assert_eq!(scenario.count("acme"), MOVED_MIB * ROWS_PER_MIB);
    });
}

#[test]
fn a_failing_store_delays_no_move_and_its_gap_is_reported() {
    entropy::with_seed(1, || {
        let mut scenario = prepare();
        let before = archived(&mut scenario).window.unwrap();
        scenario.bucket.set_service(DOWN);
        let (took, _) = timed_move(&mut scenario);
        assert!(took < Duration::from_secs(3), "{took:?}");
        scenario.leave_for_copies(DESTINATION, 1);
        scenario.report(DESTINATION, |report| report.positions.purged > 30);
        scenario.leave_for_copies(DESTINATION, 64);
        scenario.bucket.set_service(Service::HEALTHY);
        let status = archived(&mut scenario);
        let [first, second] = status.windows[..] else {
            panic!("{status:?}");
        };
        assert_eq!((status.gaps, status.window), (Some(1), Some(second)));
        assert_eq!(first.earliest_ms, before.earliest_ms);
        assert!(first.latest_revision < second.earliest_revision);
    });
}
