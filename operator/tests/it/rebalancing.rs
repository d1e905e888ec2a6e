//! `spec.rebalancing` against the in-memory API server and nodes, in simulated time.

use serde_json::{Value, json};

use super::support::tenants::{Fleet, wait};

/// Two groups, the first with the default partition and with `a` to `d` of 4, 3, 2 and 1 GiB.
async fn uneven(rebalancing: Value) -> Fleet {
    let fleet = Fleet::with_groups(2).await;
    for (name, size) in [("_", 0), ("a", 4), ("b", 3), ("c", 2), ("d", 1)] {
        fleet.create(name, 0, size << 30);
    }
    fleet.env.edit_all(|all| {
        all["spec"]["rebalancing"] = rebalancing;
        all["status"]["storage"] = json!("100Gi");
    });
    fleet
}

#[tokio::test(start_paused = true)]
async fn moves_take_turns_spare_named_groups_and_state_their_reason() {
    let fleet = uneven(json!({ "cooldownSeconds": 60, "thresholdPercent": 10 })).await;
    fleet.declare("a", json!({ "group": 0 }));
    fleet.declare("b", json!({}));
    fleet.catalog.lock().slow_moves = true;
    wait(50).await;
    assert_eq!(fleet.calls(), [""; 0]);
    wait(300).await;
    assert_eq!(fleet.calls(), ["move b"]);
    assert_eq!(fleet.summary("b"), "Moving AsDesired");
    let event = "Rebalancing: moving partition 'b' (3.0 GiB) to group 1, because group 0 stores 10 GiB and the average is 5.0 GiB";
    assert_eq!(fleet.events(), [event]);

    fleet.catalog.lock().slow_moves = false;
    fleet.alter("b", |one| (one.group, one.moving_to) = (1, None));
    wait(30).await;
    assert_eq!(fleet.calls(), ["move b"]);
    wait(600).await;
    assert_eq!(fleet.calls(), ["move b", "move c"]);
    assert_eq!(fleet.object("b")["status"]["group"], 1);
    fleet.env.api.take_log();
    wait(600).await;
    let requests = fleet.env.api.take_log();
    assert!(requests.iter().all(|seen| seen.method == "WATCH"));
}

#[tokio::test(start_paused = true)]
async fn lasting_load_moves_a_partition_and_a_spike_does_not() {
    let fleet = uneven(json!({})).await;
    for (name, group) in [("a", 0), ("b", 0), ("c", 1), ("d", 1)] {
        fleet.create(name, group, 1 << 20);
    }
    let load = |cores| {
        for name in ["a", "b"] {
            fleet.alter(name, |one| one.usage.cpu_cores = cores);
        }
    };
    wait(700).await;
    load(0.5);
    wait(40).await;
    load(0.0);
    wait(700).await;
    assert_eq!(fleet.calls(), [""; 0]);
    load(0.5);
    wait(2_000).await;
    assert_eq!(fleet.calls().len(), 1);
    assert!(
        fleet.events()[0].contains("CPU cores"),
        "{:?}",
        fleet.events()
    );
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_unless_it_is_enabled_due_and_safe() {
    fn window(start: &str) -> Value {
        // The fake clock stands at 08:00 on a Friday.
        let window = json!({ "start": start, "end": "09:00", "days": ["Friday"] });
        json!({ "cooldownSeconds": 60, "window": window })
    }
    let obstacles: [fn(&Fleet, bool); 6] = [
        |fleet, on| {
            let value = if on { Value::Null } else { window("07:00") };
            fleet.env.edit(|spec| spec["rebalancing"] = value);
        },
        |fleet, on| {
            let value = window(if on { "08:30" } else { "07:00" });
            fleet.env.edit(|spec| spec["rebalancing"] = value);
        },
        |fleet, on| fleet.env.edit(|spec| spec["paused"] = json!(on)),
        |fleet, on| {
            fleet.env.edit_all(|all| {
                let ready = &mut all["status"]["conditions"][0];
                assert_eq!(ready["type"], "Ready");
                ready["status"] = json!(if on { "False" } else { "True" });
            });
        },
        |fleet, on| fleet.catalog.lock().down = Vec::from_iter(on.then_some(1)),
        |fleet, on| fleet.alter("d", |one| one.usage.stored_bytes = (!on).then_some(1 << 30)),
    ];
    for (number, obstacle) in obstacles.into_iter().enumerate() {
        let fleet = uneven(window("07:00")).await;
        obstacle(&fleet, true);
        wait(200).await;
        assert_eq!(fleet.calls(), [""; 0], "obstacle {number}");
        obstacle(&fleet, false);
        wait(100).await;
        assert_eq!(fleet.calls(), ["move a"], "obstacle {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_whose_move_was_undone_makes_way_for_another() {
    let fleet = uneven(json!({ "cooldownSeconds": 60 })).await;
    fleet.catalog.lock().slow_moves = true;
    wait(100).await;
    fleet.alter("a", |one| one.moving_to = None);
    // An outage does not make the operator forget the attempt.
    for hibernated in [true, false] {
        fleet
            .env
            .edit(|spec| spec["hibernated"] = json!(hibernated));
        wait(5).await;
    }
    wait(100).await;
    assert_eq!(fleet.calls(), ["move a", "move b"]);
}
