//! `spec.restore.standby`.

use flower_api::{
    backup::{
        Phase,
        standby::{Cut, FollowerStatus, PromotionKind},
    },
    ids::{ClusterId, Revision},
};
use flower_operator::crd::standby::StandbyPhase;
use serde_json::{Value, json};

use super::{backup::respond, support::world::World};

fn groups(world: &World) -> impl Iterator<Item = &World> {
    std::iter::once(world).chain(&world.others)
}

fn change(group: &World, change: impl FnOnce(&mut FollowerStatus)) {
    change(group.nodes.0.lock().backup.follower.get_or_insert_default());
}

fn catch_up(world: &World, source_groups: u32) {
    for (group, number) in groups(world).zip(0..) {
        respond(group, Phase::Completed);
        change(group, |follower| {
            *follower = FollowerStatus {
                source: Some(ClusterId("source".into())),
                revision: Some(Revision(10 + number)),
                lag_ms: Some(2_500),
                caught_up: true,
                source_groups,
                ..FollowerStatus::default()
            }
        });
    }
}

fn stop_at(group: &World, index: u64) {
    let cut = Cut {
        promotion: None,
        positions: vec![(0, 5), (0, index)],
    };
    change(group, |follower| follower.cut = Some(cut));
}

fn set_mode(world: &World, mode: &str) {
    world.edit(|spec| spec["restore"]["standby"] = json!(mode));
}

fn promotion(world: &World) -> Option<PromotionKind> {
    world.nodes.0.lock().promotion
}

fn has(world: &World, type_: &str) -> bool {
    world
        .status()
        .conditions
        .iter()
        .any(|one| one.type_ == type_)
}

fn is_empty(world: &World) -> bool {
    groups(world).all(|group| group.calls("bootstrap").is_empty())
}

async fn following() -> World {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let mut world = World::new(json!({
        "restore": { "store": store, "standby": "Follow" },
        "backup": { "store": store },
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
        "rollout": { "image": {} },
    }));
    world.add_group();
    world.run(6).await;
    world.assert_holds("Restoring");
    assert!(!world.is("Ready") && world.is("Reconciling"));
    catch_up(&world, 2);
    world.run(2).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_following_standby_is_healthy_and_stays_empty() {
    let mut world = following().await;
    assert!(
        world.condition("Ready").starts_with("True Following"),
        "{}",
        world.condition("Ready")
    );
    assert!(world.is("Following") && !world.is("Available") && !world.is("Progressing"));
    for type_ in ["Reconciling", "Stalled", "AppDeployed", "Archiving"] {
        assert!(!has(&world, type_), "{type_}");
    }
    let before = world.status();
    let second = &json!(before.standby)["groups"][1];
    assert_eq!(
        (&second["revision"], &second["lagSeconds"]),
        (&json!(11), &json!(2))
    );
    change(&world, |follower| follower.revision = Some(Revision(99)));
    world.run(2).await;
    assert_eq!(world.status(), before, "progress alone writes no status");

    world.edit(|spec| spec["image"] = json!("flower:next"));
    world.run(15).await;
    assert!(groups(&world).all(|group| group.image(0).as_deref() == Some("flower:next")));

    world.edit(|spec| spec["restore"] = Value::Null);
    world.run(15).await;
    world.assert_holds("standby was removed");
    assert!(world.is("Stalled") && is_empty(&world));
}

#[tokio::test(start_paused = true)]
async fn the_source_is_not_stopped_for_a_standby_that_cannot_take_over() {
    for (mode, forceable, expected) in [
        ("Promote", true, None),
        ("ForcePromote", false, None),
        ("ForcePromote", true, Some(PromotionKind::Forced)),
    ] {
        let mut world = following().await;
        change(&world.others[0], |follower| {
            (follower.error, follower.forceable) = (Some("a problem".into()), forceable);
        });
        set_mode(&world, mode);
        world.run(4).await;
        assert_eq!(promotion(&world), expected, "{mode}");
        assert_eq!(
            world.condition("Stalled"),
            "True StandbyFailed: group 1: a problem"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_number_of_groups_can_follow_the_source_in_both_directions() {
    let mut world = following().await;
    set_mode(&world, "ForcePromote");
    catch_up(&world, 3);
    world.run(3).await;
    world.assert_holds("set spec.groups to 3");
    assert_eq!(promotion(&world), None);

    set_mode(&world, "Follow");
    world.add_group();
    catch_up(&world, 3);
    world.run(6).await;
    assert!(world.is("Following"));
    catch_up(&world, 2);
    world.edit(|spec| spec["groups"] = json!(2));
    world.run(10).await;
    assert!(world.is("Following"), "{}", world.condition("Following"));
    assert_eq!(
        (world.status().group_count, world.status().restored_groups),
        (2, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_promotion_can_be_cancelled_until_all_groups_agree_and_survives_restarts() {
    let mut world = following().await;
    world.bundle("export {}");
    set_mode(&world, "Promote");
    stop_at(&world, 6);
    stop_at(&world.others[0], 7);
    world.run(4).await;
    world.assert_holds("Promoting");
    assert_eq!(promotion(&world), Some(PromotionKind::Planned));
    set_mode(&world, "Follow");
    world.run(1).await;
    assert!(promotion(&world).is_none() && world.is("Ready") && is_empty(&world));

    set_mode(&world, "Promote");
    world.edit(|spec| spec["image"] = json!("flower:next"));
    stop_at(&world, 7);
    for _ in 0..80 {
        world.restart_operator();
        world.run(1).await;
        if is_empty(&world) {
            assert_ne!(
                world.image(0).as_deref(),
                Some("flower:next"),
                "the follower was restarted"
            );
        }
        if world
            .status()
            .standby
            .is_some_and(|one| one.phase == StandbyPhase::Promoted)
        {
            // A restarted follower may get further.
            change(&world.others[0], |follower| {
                follower.revision = Some(Revision(99))
            });
        }
    }
    assert_eq!(world.calls("install"), ["install Revision(Revision(10))"]);
    assert_eq!(
        world.others[0].calls("install"),
        ["install Revision(Revision(11))"]
    );
    assert!(world.is("Available") && !has(&world, "Following") && world.published("Promoted"));

    set_mode(&world, "Follow");
    world.run(2).await;
    world.assert_holds("has data of its own");
}

#[tokio::test(start_paused = true)]
async fn a_superseded_source_is_not_available() {
    let mut world = World::formed(json!({})).await;
    world.nodes.0.lock().backup.superseded_by = Some(ClusterId("west".into()));
    world.run(1).await;
    assert!(
        world
            .condition("Available")
            .starts_with("False Superseded: the standby cluster west")
    );
    assert!(world.is("Stalled") && !world.is("Ready"));
}
