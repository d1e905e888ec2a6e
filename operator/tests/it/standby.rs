//! `spec.restore.standby`.

use flower_api::{
    backup::{
        Phase,
        moved::Moved,
        standby::{Cut, FollowerStatus, PromotionKind},
    },
    ids::{ClusterId, Revision},
};
use flower_operator::{controller::preview, crd::standby::StandbyPhase};
use serde_json::{Value, json};

use super::{
    backup::respond,
    origin::archive,
    support::{sizing::LONG_AGO, test_env::TestEnv},
};

pub fn groups(env: &TestEnv) -> impl Iterator<Item = &TestEnv> {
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

pub fn stop_at(group: &TestEnv, index: u64) {
    let cut = Cut {
        promotion: None,
        positions: vec![(0, 5), (0, index)],
    };
    change(group, |follower| follower.cut = Some(cut));
}

pub fn set_mode(env: &TestEnv, mode: &str) {
    env.edit(|spec| spec["restore"]["standby"] = json!(mode));
}

pub fn promotion(env: &TestEnv) -> Option<PromotionKind> {
    env.nodes.0.lock().promotion
}

fn has(env: &TestEnv, type_: &str) -> bool {
    env.status().conditions.iter().any(|one| one.type_ == type_)
}

fn is_empty(env: &TestEnv) -> bool {
    groups(env).all(|group| group.calls("bootstrap").is_empty())
}

pub async fn following() -> TestEnv {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let mut env = TestEnv::new(json!({
        "restore": { "store": store, "standby": "Follow" },
        "backup": { "store": store },
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
        "rollout": { "image": {} },
    }));
    env.nodes.0.lock().archives = vec![archive("source", None)];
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
    env.edit(|spec| spec["rollout"] = Value::Null);
    env.settle().await;
    let ready = env.condition("Ready");
    assert!(
        ready.starts_with("True") && ready.contains("commit `standby: Promote`"),
        "{ready}"
    );
    assert!(!has(&env, "Stalled") && !json!(env.status()).to_string().contains("delete"));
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

/// Makes the next listing of the stores due.
fn a_minute_later(env: &TestEnv) {
    env.edit_all(|object| object["status"]["standby"]["observedAt"] = json!(LONG_AGO));
}

#[tokio::test(start_paused = true)]
async fn a_standby_follows_the_restored_source_or_is_cut_off() {
    let next = Some(ClusterId("next".into()));
    for is_pinned in [false, true] {
        let mut env = following().await;
        env.edit(|spec| spec["restore"]["clusterId"] = json!(is_pinned.then_some("source")));
        env.run(1).await;
        env.nodes.0.lock().archives =
            vec![archive("source", None), archive("next", Some("source"))];
        a_minute_later(&env);
        env.run(2).await;
        assert!(!env.is("Ready"));
        set_mode(&env, "ForcePromote");
        env.run(3).await;
        assert_eq!(promotion(&env), None, "the successor would keep running");
        if is_pinned {
            env.assert_holds("CutOff: cluster source has stopped");
            continue;
        }
        for group in groups(&env) {
            assert_eq!(group.nodes.0.lock().followed, next);
            change(group, |follower| follower.source.clone_from(&next));
        }
        env.run(3).await;
        assert_eq!(promotion(&env), Some(PromotionKind::Forced));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_archive_cuts_a_standby_off_and_a_forced_promotion_says_how_stale_it_is() {
    let mut env = following().await;
    change(&env, |follower| {
        follower.time_ms = Some(1_799_999_400_000);
        follower.lag_ms = Some(600_000);
    });
    for mode in ["Follow", "Promote"] {
        set_mode(&env, mode);
        env.run(3).await;
        assert!(env.condition("Ready").starts_with("False CutOff"));
        assert_eq!(promotion(&env), None);
    }
    set_mode(&env, "ForcePromote");
    groups(&env).for_each(|group| stop_at(group, 7));
    env.run(4).await;
    let warnings = env.status().standby.unwrap().warnings.concat();
    assert!(
        warnings.contains("07:50:00Z, which was 600 seconds earlier"),
        "{warnings}"
    );
    assert!(env.published("RestoreWarning"));
}

#[tokio::test(start_paused = true)]
async fn a_missing_pod_refuses_a_planned_promotion_and_a_forced_one_serves_with_a_majority() {
    let mut env = following().await;
    env.bundle("export {}");
    groups(&env).for_each(|group| stop_at(group, 7));
    for (mode, missing) in [("Promote", 2), ("ForcePromote", 1)] {
        env.uncreatable.push(missing);
        env.delete(&env.pod_key(missing));
        set_mode(&env, mode);
        env.run(3).await;
        env.assert_holds("PromotionRefused");
        assert_eq!(promotion(&env), None);
    }
    env.uncreatable = vec![2];
    env.run(25).await;
    assert!(
        env.is("Available") && env.is("Degraded"),
        "{:#?}",
        env.status()
    );
    assert_eq!(env.voters(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_standby_can_be_drained_until_its_promotion_begins() {
    let mut env = following().await;
    let template = env.template();
    for (mode, policy, reason) in [
        ("Promote", "IfHealthyBudget", "False Promoting"),
        ("Follow", "AlwaysAllow", "False Following"),
    ] {
        set_mode(&env, mode);
        env.run(2).await;
        let budget = env
            .api
            .get("policy/v1/namespaces/shop/poddisruptionbudgets/orders-g1")
            .unwrap();
        assert_eq!(budget["spec"]["unhealthyPodEvictionPolicy"], policy);
        assert!(env.condition("Available").starts_with(reason));
        assert_eq!(env.template(), template);
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_checks_its_own_store_before_a_planned_promotion() {
    let mut env = following().await;
    env.nodes.0.lock().store_is_down = true;
    a_minute_later(&env);
    env.run(2).await;
    assert!(
        env.condition("BackupsAtRisk")
            .starts_with("True BackupStoreFailed")
    );
    set_mode(&env, "Promote");
    env.run(3).await;
    env.assert_holds("cannot list its own spec.backup.store");
    assert_eq!(promotion(&env), None);
    env.nodes.0.lock().store_is_down = false;
    env.run(3).await;
    assert!(promotion(&env).is_some() && !has(&env, "BackupsAtRisk"));
}

#[tokio::test(start_paused = true)]
async fn plaintext_backups_of_an_encrypted_archive_cause_warnings_from_the_start() {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let keys = json!({ "secretName": "keys" });
    for own in [Value::Null, keys.clone()] {
        let mut env = TestEnv::new(json!({
            "restore": { "store": store, "standby": "Follow", "encryption": keys },
            "backup": { "store": store, "encryption": own },
        }));
        let effects = json!(preview::cluster(None, &env.object())).to_string();
        env.run(1).await;
        let warnings = [
            effects.contains("uploads no backups"),
            env.is("BackupsAtRisk"),
            env.published("BackupsUnencrypted"),
        ];
        assert_eq!(warnings, [own.is_null(); 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_planned_promotion_waits_until_the_pods_have_the_backup_keys() {
    let mut env = following().await;
    for field in ["restore", "backup"] {
        env.edit(|spec| spec[field]["encryption"] = json!({ "secretName": "keys" }));
    }
    set_mode(&env, "Promote");
    env.run(4).await;
    env.assert_holds("backups are plaintext until the pods have restarted");
    assert!(promotion(&env).is_none() && env.is("BackupsAtRisk"));
    set_mode(&env, "Follow");
    env.run(15).await;
    set_mode(&env, "Promote");
    env.run(4).await;
    assert!(promotion(&env).is_some() && !has(&env, "BackupsAtRisk"));
}

#[tokio::test(start_paused = true)]
async fn a_planned_promotion_reports_a_source_that_stays_silent() {
    let mut env = following().await;
    set_mode(&env, "Promote");
    env.run(3).await;
    change(&env, |follower| {
        follower.waiting = Some("waiting for the source to stop".into());
        follower.time_ms = Some(1_799_999_400_000);
        follower.lag_ms = Some(600_000);
    });
    env.run(2).await;
    env.assert_holds("change spec.restore.store");
    assert_eq!(promotion(&env), Some(PromotionKind::Planned));
}

#[tokio::test(start_paused = true)]
async fn the_preview_describes_a_promotion() {
    let env = following().await;
    let live = env.object();
    for (mode, expected) in [
        ("Follow", [false, false]),
        ("Promote", [true, false]),
        ("ForcePromote", [true, true]),
    ] {
        set_mode(&env, mode);
        let effects = json!(preview::cluster(Some(&live), &env.object())).to_string();
        let found = ["Disruption", "DataAtRisk"].map(|kind| effects.contains(kind));
        assert_eq!(found, expected, "{effects}");
    }
}

#[tokio::test(start_paused = true)]
async fn volumes_grow_for_a_standby_or_a_restore_that_does_not_fit() {
    let error = "the restored copy does not fit: the volume has 512 MiB free and needs at least 900 MiB; enlarge it";
    for standby in [Some("Follow"), None] {
        let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
        let mut env = TestEnv::new(json!({
            "restore": { "store": store, "standby": standby },
            "storage": { "size": "1Gi", "autoGrow": { "maxSize": "4Gi" } },
        }));
        env.add_classes();
        respond(&env, Phase::Running);
        env.run(5).await;
        assert_eq!(env.volumes(), ["1Gi elastic"; 3]);
        let error = Some(error.to_owned());
        match standby {
            Some(_) => change(&env, |follower| follower.error = error),
            None => {
                env.nodes
                    .0
                    .lock()
                    .backup
                    .restore
                    .get_or_insert_default()
                    .error = error
            }
        }
        env.run(5).await;
        assert_eq!(env.volumes(), ["2980Mi elastic"; 3]);
    }
}

fn moved_to(url: Option<&str>) -> Option<Moved> {
    let to = url.map(str::to_owned);
    Some(Moved { to })
}

async fn source() -> TestEnv {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let env = TestEnv::formed(json!({ "backup": { "store": store } })).await;
    env.nodes.0.lock().archives = Vec::new();
    env
}

#[tokio::test(start_paused = true)]
async fn a_source_marks_its_archive_first_and_clears_that_once_all_pods_are_back() {
    for (url, endpoint) in [
        (Some("s3://bucket/new"), None),
        (Some("s3://bucket/shop"), Some("https://other.example")),
        (None, None),
    ] {
        let mut env = source().await;
        let before = json!(env.object().spec.backup);
        let store = json!({ "url": url, "endpoint": endpoint, "secretName": "s3" });
        env.edit(|spec| spec["backup"] = json!(url.map(|_| json!({ "store": store }))));
        env.run(1).await;
        assert_eq!(env.nodes.0.lock().backup.moved, moved_to(url));
        env.edit(|spec| spec["backup"] = before);
        env.run(1).await;
        assert_eq!(env.nodes.0.lock().backup.moved, moved_to(url));
        env.settle().await;
        assert_eq!(env.nodes.0.lock().backup.moved, None);
        assert_eq!(env.calls("moved").len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn new_credentials_mark_nothing_and_a_dead_store_does_not_prevent_a_move() {
    let mut env = source().await;
    env.nodes.0.lock().store_is_down = true;
    for (field, value) in [("secretName", "other"), ("url", "s3://bucket/new")] {
        env.edit(|spec| spec["backup"]["store"][field] = json!(value));
        env.settle().await;
        assert!(env.is("Ready") && !env.is("Progressing"));
        assert_eq!(env.published("MaintenanceFailed"), field == "url");
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_source_cuts_a_standby_off_until_a_forced_promotion_accepts_that() {
    for first in ["Follow", "Promote"] {
        let mut env = following().await;
        set_mode(&env, first);
        env.run(3).await;
        env.others[0].nodes.0.lock().backup.source_moved = moved_to(Some("s3://bucket/new"));
        env.run(1).await;
        env.assert_holds("CutOff: the source has moved its backups to s3://bucket/new");
        set_mode(&env, "ForcePromote");
        groups(&env).for_each(|group| stop_at(group, 7));
        env.run(5).await;
        env.assert_holds("acceptMovedSource");
        assert!(is_empty(&env) && !env.is("Ready"));
        assert_eq!(promotion(&env).is_some(), first == "Promote");
        env.edit(|spec| spec["restore"]["acceptMovedSource"] = json!(true));
        env.run(5).await;
        assert_eq!(env.status().standby.unwrap().phase, StandbyPhase::Promoted);
    }
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_its_cluster_has_left_is_not_restored_automatically() {
    let store = json!({ "url": "s3://bucket/shop", "secretName": "s3" });
    let mut env = TestEnv::new(json!({ "backup": { "store": store, "autoRestore": true } }));
    let mut left = archive("source", None);
    left.moved = moved_to(None);
    env.nodes.0.lock().archives = vec![left];
    env.run(8).await;
    env.assert_holds("cluster source has stopped backing up to this archive");
    assert!(is_empty(&env));
}
