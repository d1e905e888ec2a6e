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

use super::{backup::respond, support::test_env::TestEnv};

fn groups(env: &TestEnv) -> impl Iterator<Item = &TestEnv> {
    std::iter::once(env).chain(&env.others)
}

fn change(group: &TestEnv, change: impl FnOnce(&mut FollowerStatus)) {
    change(group.nodes.0.lock().backup.follower.get_or_insert_default());
}

fn catch_up(env: &TestEnv, source_groups: u32) {
    for (group, number) in groups(env).zip(0..) {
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

fn stop_at(group: &TestEnv, index: u64) {
    let cut = Cut {
        promotion: None,
        positions: vec![(0, 5), (0, index)],
    };
    change(group, |follower| follower.cut = Some(cut));
}

fn set_mode(env: &TestEnv, mode: &str) {
    env.edit(|spec| spec["restore"]["standby"] = json!(mode));
}

fn promotion(env: &TestEnv) -> Option<PromotionKind> {
    env.nodes.0.lock().promotion
}

fn has(env: &TestEnv, type_: &str) -> bool {
    env.status().conditions.iter().any(|one| one.type_ == type_)
}

fn is_empty(env: &TestEnv) -> bool {
    groups(env).all(|group| group.calls("bootstrap").is_empty())
}

async fn following() -> TestEnv {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let mut env = TestEnv::new(json!({
        "restore": { "store": store, "standby": "Follow" },
        "backup": { "store": store },
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
        "rollout": { "image": {} },
    }));
    env.add_group();
    env.run(6).await;
    env.assert_holds("Restoring");
    assert!(!env.is("Ready") && env.is("Reconciling"));
    catch_up(&env, 2);
    env.run(2).await;
    env
}

#[tokio::test(start_paused = true)]
async fn a_following_standby_is_healthy_and_stays_empty() {
    let mut env = following().await;
    assert!(
        env.condition("Ready").starts_with("True Following"),
        "{}",
        env.condition("Ready")
    );
    assert!(env.is("Following") && !env.is("Available") && !env.is("Progressing"));
    for type_ in ["Reconciling", "Stalled", "AppDeployed", "Archiving"] {
        assert!(!has(&env, type_), "{type_}");
    }
    let before = env.status();
    let second = &json!(before.standby)["groups"][1];
    assert_eq!(
        (&second["revision"], &second["lagSeconds"]),
        (&json!(11), &json!(2))
    );
    change(&env, |follower| follower.revision = Some(Revision(99)));
    env.run(2).await;
    assert_eq!(env.status(), before, "progress alone writes no status");

    env.edit(|spec| spec["image"] = json!("flower:next"));
    env.run(15).await;
    assert!(groups(&env).all(|group| group.image(0).as_deref() == Some("flower:next")));

    env.edit(|spec| spec["restore"] = Value::Null);
    env.run(15).await;
    env.assert_holds("standby was removed");
    assert!(env.is("Stalled") && is_empty(&env));
}

#[tokio::test(start_paused = true)]
async fn the_source_is_not_stopped_for_a_standby_that_cannot_take_over() {
    for (mode, forceable, expected) in [
        ("Promote", true, None),
        ("ForcePromote", false, None),
        ("ForcePromote", true, Some(PromotionKind::Forced)),
    ] {
        let mut env = following().await;
        change(&env.others[0], |follower| {
            (follower.error, follower.forceable) = (Some("a problem".into()), forceable);
        });
        set_mode(&env, mode);
        env.run(4).await;
        assert_eq!(promotion(&env), expected, "{mode}");
        assert_eq!(
            env.condition("Stalled"),
            "True StandbyFailed: group 1: a problem"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_planned_switch_waits_until_no_part_of_the_archive_is_missing() {
    let mut env = following().await;
    let missing = "the archive lacks the log after revision 11";
    change(&env.others[0], |follower| {
        follower.waiting = Some(missing.into())
    });
    set_mode(&env, "Promote");
    env.run(4).await;
    env.assert_holds(missing);
    assert_eq!(promotion(&env), None);
    change(&env.others[0], |follower| follower.waiting = None);
    env.run(4).await;
    assert_eq!(promotion(&env), Some(PromotionKind::Planned));
}

#[tokio::test(start_paused = true)]
async fn the_number_of_groups_can_follow_the_source_in_both_directions() {
    let mut env = following().await;
    set_mode(&env, "ForcePromote");
    catch_up(&env, 3);
    env.run(3).await;
    env.assert_holds("set spec.groups to 3");
    assert_eq!(promotion(&env), None);

    set_mode(&env, "Follow");
    env.add_group();
    catch_up(&env, 3);
    env.run(6).await;
    assert!(env.is("Following"));
    catch_up(&env, 2);
    env.edit(|spec| spec["groups"] = json!(2));
    env.run(10).await;
    assert!(env.is("Following"), "{}", env.condition("Following"));
    assert_eq!(
        (env.status().group_count, env.status().restored_groups),
        (2, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_promotion_can_be_cancelled_until_all_groups_agree_and_survives_restarts() {
    let mut env = following().await;
    env.bundle("export {}");
    set_mode(&env, "Promote");
    stop_at(&env, 6);
    stop_at(&env.others[0], 7);
    env.run(4).await;
    env.assert_holds("Promoting");
    assert_eq!(promotion(&env), Some(PromotionKind::Planned));
    set_mode(&env, "Follow");
    env.run(1).await;
    assert!(promotion(&env).is_none() && env.is("Ready") && is_empty(&env));

    set_mode(&env, "Promote");
    env.edit(|spec| spec["image"] = json!("flower:next"));
    stop_at(&env, 7);
    for _ in 0..80 {
        env.restart_operator();
        env.run(1).await;
        if is_empty(&env) {
            assert_ne!(
                env.image(0).as_deref(),
                Some("flower:next"),
                "the follower was restarted"
            );
        }
        if env
            .status()
            .standby
            .is_some_and(|one| one.phase == StandbyPhase::Promoted)
        {
            // A restarted follower may get further.
            change(&env.others[0], |follower| {
                follower.revision = Some(Revision(99))
            });
        }
    }
    assert_eq!(env.calls("install"), ["install Revision(Revision(10))"]);
    assert_eq!(
        env.others[0].calls("install"),
        ["install Revision(Revision(11))"]
    );
    assert!(env.is("Available") && !has(&env, "Following") && env.published("Promoted"));

    set_mode(&env, "Follow");
    env.run(2).await;
    env.assert_holds("has data of its own");
}

#[tokio::test(start_paused = true)]
async fn a_superseded_source_is_not_available() {
    let mut env = TestEnv::formed(json!({})).await;
    env.nodes.0.lock().backup.superseded_by = Some(ClusterId("west".into()));
    env.run(1).await;
    assert!(
        env.condition("Available")
            .starts_with("False Superseded: the standby cluster west")
    );
    assert!(env.is("Stalled") && !env.is("Ready"));
}
