//! The removal of groups and autoscaling, with both controllers in simulated time.

use serde_json::{Value, json};

use super::support::{tenants::Fleet, test_env::TestEnv};

const GIB: u64 = 1 << 30;

fn groups(fleet: &Fleet) -> [usize; 3] {
    let registered = fleet.env.nodes.0.lock().partitioning.groups.len();
    [
        fleet.env.status().groups.len(),
        fleet.env.uids("statefulsets").len(),
        registered.max(1),
    ]
}

#[tokio::test(start_paused = true)]
async fn surplus_groups_are_emptied_and_removed_even_without_the_status() {
    for (policy, claims, loses_status) in [
        ("Retain", 3, false),
        ("Delete", 1, false),
        ("Delete", 1, true),
    ] {
        let mut fleet =
            Fleet::operated(3, json!({ "volumeClaims": { "whenDeleted": policy } })).await;
        fleet.create("a", 1, GIB);
        fleet.create("b", 2, 2 * GIB);
        let pod = fleet.env.uids("pods").remove(0);
        fleet.env.edit(|spec| spec["groups"] = json!(1));
        for _ in 0..30 {
            if loses_status
                && fleet.calls().is_empty()
                && fleet.env.status().groups.len() == 3
                && fleet.notes("IdentityAdopted").is_empty()
            {
                fleet.env.edit_all(|object| object["status"] = Value::Null);
            }
            fleet.restart().await;
            fleet.run(2).await;
        }
        assert_eq!(fleet.calls(), ["move b", "move a"]);
        assert_eq!(
            (groups(&fleet), fleet.env.uids("pods")),
            ([1; 3], vec![pod])
        );
        assert_eq!(
            fleet.env.uids("persistentvolumeclaims").len(),
            claims,
            "{policy}"
        );
        assert_eq!(fleet.env.uids("poddisruptionbudgets").len(), 1);
        assert!(fleet.env.is("Ready") && fleet.notes("GroupRemoved").len() == 2);
        assert!(!fleet.env.ctx.metrics.text().contains(r#"flower_group="1""#));
    }
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_cannot_finish_says_why_moves_nothing_and_can_be_called_off() {
    let mut fleet = Fleet::operated(2, json!({})).await;
    fleet.create("full", 0, 3 * GIB);
    fleet.create("small", 1, 1);
    fleet.create("large", 1, 3 * GIB);
    fleet.declare("small", json!({ "group": 1 }));
    fleet.env.edit(|spec| spec["groups"] = json!(1));
    fleet.run(30).await;
    fleet
        .env
        .assert_holds("RemovalBlocked: cannot remove group 1: FlowerPartition small names group 1");
    fleet.edit("small", "group", Value::Null);
    fleet.run(30).await;
    fleet
        .env
        .assert_holds("with partition 'large' (3.0 GiB), the emptiest group would store 6.0 GiB");
    assert!(fleet.env.is("Stalled") && fleet.env.is("Available") && fleet.calls().is_empty());
    assert!(fleet.env.others[0].nodes.0.lock().partitioning.closed);

    fleet.env.edit(|spec| spec["groups"] = json!(2));
    fleet.run(10).await;
    assert!(fleet.env.is("Ready") && !fleet.env.others[0].nodes.0.lock().partitioning.closed);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_status_deletes_no_group_that_is_in_use() {
    let mut fleet =
        Fleet::operated(2, json!({ "volumeClaims": { "whenDeleted": "Delete" } })).await;
    fleet.create("a", 1, 1);
    let claims = fleet.env.uids("persistentvolumeclaims");
    for is_registered in [true, false] {
        fleet.env.edit_all(|object| {
            object["status"]["groups"]
                .as_array_mut()
                .unwrap()
                .truncate(1);
            object["status"]["scaling"] = json!({ "removedGroups": [1] });
        });
        if !is_registered {
            fleet.env.nodes.0.lock().partitioning.groups.truncate(1);
        }
        fleet.run(20).await;
        assert_eq!(
            (groups(&fleet), &fleet.env.uids("persistentvolumeclaims")),
            ([2; 3], &claims)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn groups_follow_lasting_usage_within_their_bounds() {
    let policy = json!({ "max": 2, "targetVolumePercent": 20, "scaleUpSeconds": 120, "scaleDownSeconds": 300 });
    let spec =
        json!({ "rebalancing": { "cooldownSeconds": 60 }, "autoscaling": { "groups": policy } });
    let mut fleet = Fleet::operated(1, spec).await;
    // Prepares the nodes of a second group.
    fleet.env.add_group();
    fleet.env.edit(|spec| spec["groups"] = json!(1));
    let generation = fleet.env.object().metadata.generation;
    // One tenant cannot use a second group, and a spike does not last.
    fleet.create("a", 0, 3 * GIB);
    fleet.run(200).await;
    fleet.create("b", 0, 2 * GIB);
    fleet.run(60).await;
    fleet.create("b", 0, 0);
    fleet.run(200).await;
    assert_eq!(groups(&fleet), [1; 3]);

    for name in ["a", "b", "c"] {
        fleet.create(name, 0, 2 * GIB);
    }
    fleet.run(600).await;
    assert_eq!((groups(&fleet), fleet.calls().len()), ([2; 3], 1));
    let resize = |fleet: &Fleet, bytes| {
        for name in ["a", "b", "c"] {
            fleet.alter(name, |one| one.usage.stored_bytes = Some(bytes));
        }
    };
    // One group would suffice, but only just.
    resize(&fleet, GIB / 2);
    fleet.run(600).await;
    assert_eq!(groups(&fleet), [2; 3]);
    resize(&fleet, GIB / 4);
    fleet.run(400).await;
    assert_eq!(groups(&fleet), [1; 3]);
    let expected = [
        "changing the number of groups from 1 to 2, because the partitions store 6.0 GiB (target: 2.0 GiB per group)",
        "changing the number of groups from 2 to 1, because the partitions only store 768 MiB (target: 2.0 GiB per group) and use 0.00 CPU cores (target: 1.00 per group)",
    ];
    assert_eq!(fleet.notes("Autoscaled"), expected);
    assert_eq!(fleet.env.object().metadata.generation, generation);
}

#[tokio::test(start_paused = true)]
async fn the_memory_limit_follows_the_recommendation_once_per_cooldown() {
    let limit = |env: &TestEnv| {
        let pod = env.api.get(&super::support::test_env::pod(0)).unwrap();
        pod["spec"]["containers"][0]["resources"].clone()
    };
    let memory = |size| json!({ "limits": { "memory": size }, "requests": { "memory": size } });
    let mut env =
        TestEnv::sizable(json!({ "autoscaling": { "memory": { "min": "256Mi", "max": "2Gi" } } }))
            .await;
    let (pods, generation) = (env.uids("pods"), env.object().metadata.generation);
    for (advice, expected) in [(GIB, "1Gi"), (4 * GIB, "1Gi")] {
        env.node(1, |node| {
            node.capacity.recommended_memory_bytes = Some(advice)
        });
        env.settle().await;
        assert_eq!(limit(&env), memory(expected));
    }
    env.edit_all(|object| {
        object["status"]["scaling"]["memorySince"] = json!("2020-01-01T00:00:00Z")
    });
    env.settle().await;
    assert_eq!((limit(&env), env.uids("pods")), (memory("2Gi"), pods));
    assert!(env.published("Autoscaled") && env.object().metadata.generation == generation);
    env.edit(|spec| spec["autoscaling"]["memory"]["max"] = json!("1Gi"));
    env.settle().await;
    assert_eq!(limit(&env), memory("1Gi"));
    env.edit(|spec| spec["autoscaling"] = Value::Null);
    env.settle().await;
    assert_eq!(limit(&env), memory("512Mi"));
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_raises_the_limit_overrules_autoscaling_up_to_its_maximum() {
    let autoscaling = json!({ "memory": { "min": "256Mi", "max": "2Gi" } });
    let mut env = TestEnv::sizable(json!({ "autoscaling": autoscaling })).await;
    env.node(1, |node| node.capacity.recommended_memory_bytes = Some(GIB));
    env.settle().await;
    for (limit, max, chosen, is_limited) in [
        ("768Mi", "2Gi", "1Gi", false),
        ("1536Mi", "2Gi", "1536Mi", false),
        ("3Gi", "2Gi", "2Gi", true),
        ("3Gi", "4Gi", "3Gi", false),
    ] {
        env.edit(|spec| {
            spec["resources"]["limits"]["memory"] = json!(limit);
            spec["autoscaling"]["memory"]["max"] = json!(max);
        });
        env.settle().await;
        assert_eq!(env.status().scaling.memory.unwrap(), chosen);
        assert_eq!(env.is("ScalingLimited"), is_limited, "{limit}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_recommendation_falls_only_when_every_member_has_seen_enough() {
    let env = TestEnv::sizable(json!({})).await;
    // A member without days has just started.
    for (needed_mib, days, expected) in [
        (256, [Some(0); 3], "512Mi"),
        (896, [Some(0); 3], "896Mi"),
        (256, [Some(0); 3], "896Mi"),
        (256, [Some(3), Some(3), Some(1)], "896Mi"),
        (256, [Some(3), Some(3), None], "896Mi"),
        (256, [Some(3); 3], "256Mi"),
    ] {
        for (ordinal, days) in (0..).zip(days) {
            let advice = days.map(|days| {
                json!({
                    "recent": { "limitBytes": 512 << 20 },
                    "peak": { "neededBytes": needed_mib << 20 },
                    "observedSeconds": days * 86_400,
                })
            });
            let resources = serde_json::from_value(json!({ "memoryAdvice": advice })).unwrap();
            env.node(ordinal, |node| {
                node.resources = resources;
                node.capacity.recommended_memory_bytes = Some(512 << 20);
            });
        }
        env.edit_all(|all| all["status"]["footprint"]["at"] = json!("2020-01-01T00:00:00Z"));
        env.reconcile().await;
        assert_eq!(env.status().recommended_memory.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_recommendation_that_repeats_the_limit_follows_it_down() {
    for (limit, needed_mib, expected) in [
        ("768Mi", 256, "768Mi"),
        ("768Mi", 896, "896Mi"),
        // This spec is refused.
        ("64Mi", 256, "1Gi"),
    ] {
        let env = TestEnv::sizable(json!({ "resources": { "limits": { "memory": "1Gi" } } })).await;
        let advice = json!({
            "recent": { "limitBytes": GIB },
            "peak": { "neededBytes": needed_mib << 20 },
        });
        for ordinal in 0..3 {
            let resources = serde_json::from_value(json!({ "memoryAdvice": advice })).unwrap();
            env.node(ordinal, |node| node.resources = resources);
        }
        env.edit_all(|all| all["status"]["recommendedMemory"] = json!("1Gi"));
        env.edit(|spec| spec["resources"]["limits"]["memory"] = json!(limit));
        env.reconcile().await;
        assert_eq!(env.status().recommended_memory.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn contradictory_bounds_are_refused() {
    for (autoscaling, why) in [
        (
            json!({ "groups": { "max": 2 } }),
            "requires spec.rebalancing",
        ),
        (
            json!({ "memory": { "min": "2Gi", "max": "1Gi" } }),
            "min at most max",
        ),
        (
            json!({ "memory": { "min": "1Mi", "max": "1Gi" } }),
            "min is too low",
        ),
    ] {
        let env = TestEnv::new(json!({ "autoscaling": autoscaling }));
        env.reconcile().await;
        let accepted = env.condition("Accepted");
        assert!(
            accepted.starts_with("False AutoscalingInvalid") && accepted.contains(why),
            "{accepted}"
        );
    }
}
