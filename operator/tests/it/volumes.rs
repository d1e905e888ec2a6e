//! Expansion, replacement, the forecast and automatic growth of volumes.

use flower_api::capacity::Forecast;
use serde_json::{Value, json};

use super::support::{
    sizing::LONG_AGO,
    test_env::{SET, TestEnv, claim},
};

const CLAIMS: &str = "persistentvolumeclaims";

fn storage(volume: &str) -> Value {
    let (size, class) = volume.split_once(' ').unwrap();
    json!({ "size": size, "storageClassName": class })
}

async fn cluster(volume: &str) -> TestEnv {
    TestEnv::sizable(json!({ "storage": storage(volume) })).await
}

fn want(env: &TestEnv, volume: &str) {
    env.edit(|spec| spec["storage"] = storage(volume));
}

fn forecast(env: &TestEnv, ordinal: u32, hours: u64) {
    let forecast = Forecast {
        growth_bytes_per_day: 1 << 30,
        seconds_until_full: Some(hours * 3_600),
        measured_seconds: 600,
    };
    env.node(ordinal, |node| node.capacity.forecast = Some(forecast));
}

#[tokio::test(start_paused = true)]
async fn claims_expand_without_a_leader_and_new_ones_get_the_new_size() {
    let mut env = cluster("1Gi elastic").await;
    let before = (env.uids("pods"), env.uids(CLAIMS));
    (0..3).for_each(|at| env.node(at, |node| node.up = false));
    want(&env, "2Gi elastic");
    env.run(1).await;
    assert_eq!(env.volumes(), ["2Gi elastic"; 3]);
    (0..3).for_each(|at| env.node(at, |node| node.up = true));
    env.settle().await;
    assert_eq!((env.uids("pods"), env.uids(CLAIMS)), before);
    assert!(env.published("VolumeExpanded"));
    env.lose_volume(1);
    env.turn();
    assert_eq!(env.volumes(), ["2Gi elastic"; 3]);
}

#[tokio::test(start_paused = true)]
async fn members_are_replaced_one_at_a_time_and_the_leader_last() {
    for wanted in ["2Gi rigid", "512Mi rigid", "1Gi elastic"] {
        let mut env = cluster("1Gi rigid").await;
        let order = [1, 2, 0].map(|at| env.node(at, |node| format!("remove {}", node.member)));
        want(&env, wanted);
        for _ in 0..30 {
            env.run(1).await;
            env.restart_operator();
            assert!(env.voters().len() >= 2 && env.leader().is_some());
        }
        assert_eq!(env.volumes(), [wanted; 3]);
        assert_eq!(env.calls("remove"), order);
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_scale_down_keeps_the_last_copy_when_the_claim_that_stays_is_deleted() {
    for delay in 0..12 {
        let mut env = cluster("1Gi rigid").await;
        let claims = env.uids(CLAIMS);
        env.edit(|spec| spec["replicas"] = json!(1));
        env.run(delay).await;
        let (voters, copies) = (env.voters(), env.uids(CLAIMS));
        env.change(&claim(0), |claim| {
            claim["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z");
        });
        env.run(40).await;
        if voters.len() > 1 {
            assert!(env.is("Ready") && env.voters() == [0], "after {delay}");
            assert!(matches!(&env.uids(CLAIMS)[..], [new] if !claims.contains(new)));
        } else {
            assert_eq!(env.uids(CLAIMS), copies, "after {delay}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_scale_down_follows_the_restart_of_the_pod_that_stays() {
    let mut env = cluster("1Gi rigid").await;
    env.edit(|spec| (spec["replicas"], spec["image"]) = (json!(1), json!("flower:next")));
    for _ in 0..40 {
        env.run(1).await;
        let is_current = env.image(0).as_deref() == Some("flower:next");
        assert!(is_current || env.nodes.0.lock().configuration().unwrap().voters[0].len() == 3);
    }
    assert!(env.is("Ready") && env.voters() == [0]);
}

#[tokio::test(start_paused = true)]
async fn an_unsafe_replacement_holds_and_can_be_reverted() {
    let nothing: fn(&TestEnv) = |_| {};
    for (wanted, prepare, why) in [
        ("1Gi typo", nothing, "does not exist"),
        ("128Mi rigid", nothing, "would not fit"),
        (
            "2Gi rigid",
            |env| (0..3).for_each(|at| env.node(at, |node| node.free_bytes = 80 << 20)),
            "send a snapshot",
        ),
        (
            "2Gi rigid",
            |env| (1..3).for_each(|at| env.node(at, |node| node.reachable = false)),
            "not responding",
        ),
        (
            "2Gi rigid",
            |env| env.edit(|spec| spec["replicas"] = json!(1)),
            "only copy",
        ),
    ] {
        let mut env = cluster("1Gi rigid").await;
        prepare(&env);
        env.run(10).await;
        let before = (env.uids("pods"), env.uids(CLAIMS));
        want(&env, wanted);
        env.run(10).await;
        env.assert_holds(why);
        want(&env, "1Gi rigid");
        env.nodes
            .0
            .lock()
            .nodes
            .values_mut()
            .for_each(|node| node.reachable = true);
        env.settle().await;
        assert_eq!((env.uids("pods"), env.uids(CLAIMS)), before, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_class_blocks_neither_repairs_nor_scaling() {
    let mut env = cluster("1Gi rigid").await;
    want(&env, "1Gi typo");
    env.run(5).await;
    env.lose_volume(1);
    env.edit(|spec| spec["replicas"] = json!(5));
    env.run(20).await;
    assert_eq!(env.voters().len(), 5);
    assert_eq!(env.volumes(), ["1Gi rigid"; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_quota_refusal_is_reported_and_replaces_nothing() {
    let mut env = cluster("1Gi elastic").await;
    let before = env.uids(CLAIMS);
    env.api.0.lock().storage_quota_exceeded = true;
    want(&env, "2Gi elastic");
    env.run(10).await;
    env.assert_holds("exceeded quota");
    env.api.0.lock().storage_quota_exceeded = false;
    env.settle().await;
    assert_eq!(env.volumes(), ["2Gi elastic"; 3]);
    assert_eq!(env.uids(CLAIMS), before);
}

#[tokio::test(start_paused = true)]
async fn rounded_enlarged_and_retained_claims_are_kept() {
    let mut env = cluster("1Gi rigid").await;
    let before = env.uids(CLAIMS);
    env.resizes_stall = true;
    (0..3).for_each(|at| {
        env.change(&claim(at), |claim| {
            claim["status"]["capacity"]["storage"] = json!("4Gi")
        })
    });
    env.change(&claim(1), |claim| {
        claim["spec"]["resources"]["requests"]["storage"] = json!("4Gi")
    });
    for (wanted, recreated) in [
        ("2Gi rigid", false),
        ("1Gi rigid", false),
        ("8Gi rigid", true),
        ("512Mi elastic", true),
    ] {
        if recreated {
            env.delete(SET);
            env.turn();
        }
        want(&env, wanted);
        env.settle().await;
        assert_eq!(env.uids(CLAIMS), before, "{wanted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pending_file_system_resize_restarts_the_pod() {
    for leaderless in [false, true] {
        let mut env = cluster("1Gi elastic").await;
        let before = env.uids("pods");
        (0..3).for_each(|at| env.node(at, |node| node.up = !leaderless));
        env.turn();
        let pending = json!({ "type": "FileSystemResizePending", "status": "True", "lastTransitionTime": LONG_AGO });
        env.change(&claim(1), |claim| {
            claim["status"]["conditions"] = json!([pending])
        });
        env.reconcile().await;
        assert_eq!(env.uids("pods"), [before[0].clone(), before[2].clone()]);
    }
}

#[tokio::test(start_paused = true)]
async fn auto_grow_expands_up_to_the_cap_even_beside_a_stuck_claim() {
    for (max, grown) in [("10Gi", "1536Mi elastic"), ("1200Mi", "1200Mi elastic")] {
        let spec = json!({ "storage": { "size": "1Gi", "autoGrow": { "maxSize": max } } });
        let mut env = TestEnv::sizable(spec).await;
        let before = (env.object().spec, env.uids(CLAIMS));
        forecast(&env, 0, 24);
        forecast(&env, 1, 24);
        env.node(1, |node| node.free_bytes = 400 << 20);
        env.node(2, |node| node.free_bytes = 1 << 20);
        env.resizes_stall = true;
        env.run(3).await;
        assert_eq!(env.volumes(), ["1Gi elastic", grown, grown]);
        env.resizes_stall = false;
        env.run(6).await;
        assert_eq!(env.volumes(), ["1Gi elastic", grown, grown]);
        assert_eq!((env.object().spec, env.uids(CLAIMS)), before);
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_the_worst_member_and_ignores_drift() {
    let env = cluster("1Gi elastic").await;
    assert_eq!(env.status().days_until_full, None);
    env.node(1, |node| {
        node.capacity.recommended_memory_bytes = Some(768 << 20)
    });
    forecast(&env, 0, 1_000);
    for (hours, days) in [
        (60, "2.50"),
        (0, "0"),
        (1, "0.0417"),
        (58, "2.42"),
        (60, "2.42"),
    ] {
        forecast(&env, 1, hours);
        let before = env.status();
        env.reconcile().await;
        assert_eq!(env.status(), before);
        env.edit_all(|all| all["status"]["footprint"]["at"] = json!(LONG_AGO));
        env.reconcile().await;
        assert_eq!(env.status().days_until_full.unwrap(), days);
    }
    assert_eq!(env.status().recommended_memory.unwrap(), "768Mi");
}
