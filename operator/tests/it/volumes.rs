//! Expansion, replacement, the forecast and automatic growth of volumes.

use flower_api::capacity::Forecast;
use serde_json::{Value, json};

use super::support::{
    sizing::LONG_AGO,
    world::{SET, World, claim},
};

const CLAIMS: &str = "persistentvolumeclaims";

fn storage(volume: &str) -> Value {
    let (size, class) = volume.split_once(' ').unwrap();
    json!({ "size": size, "storageClassName": class })
}

async fn cluster(volume: &str) -> World {
    World::sizable(json!({ "storage": storage(volume) })).await
}

fn want(world: &World, volume: &str) {
    world.edit(|spec| spec["storage"] = storage(volume));
}

fn forecast(world: &World, ordinal: u32, hours: u64) {
    let forecast = Forecast {
        growth_bytes_per_day: 1 << 30,
        seconds_until_full: Some(hours * 3_600),
        measured_seconds: 600,
    };
    world.node(ordinal, |node| node.capacity.forecast = Some(forecast));
}

#[tokio::test(start_paused = true)]
async fn claims_expand_without_a_leader_and_new_ones_get_the_new_size() {
    let mut world = cluster("1Gi elastic").await;
    let before = (world.uids("pods"), world.uids(CLAIMS));
    (0..3).for_each(|at| world.node(at, |node| node.up = false));
    want(&world, "2Gi elastic");
    world.run(1).await;
    assert_eq!(world.volumes(), ["2Gi elastic"; 3]);
    (0..3).for_each(|at| world.node(at, |node| node.up = true));
    world.settle().await;
    assert_eq!((world.uids("pods"), world.uids(CLAIMS)), before);
    assert!(world.published("VolumeExpanded"));
    world.lose_volume(1);
    world.turn();
    assert_eq!(world.volumes(), ["2Gi elastic"; 3]);
}

#[tokio::test(start_paused = true)]
async fn members_are_replaced_one_at_a_time_and_the_leader_last() {
    for wanted in ["2Gi rigid", "512Mi rigid", "1Gi elastic"] {
        let mut world = cluster("1Gi rigid").await;
        let order = [1, 2, 0].map(|at| world.node(at, |node| format!("remove {}", node.member)));
        want(&world, wanted);
        for _ in 0..30 {
            world.run(1).await;
            world.restart_operator();
            assert!(world.voters().len() >= 2 && world.leader().is_some());
        }
        assert_eq!(world.volumes(), [wanted; 3]);
        assert_eq!(world.calls("remove"), order);
        assert!(world.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unsafe_replacement_holds_and_can_be_reverted() {
    let nothing: fn(&World) = |_| {};
    for (wanted, prepare, why) in [
        ("1Gi typo", nothing, "does not exist"),
        ("128Mi rigid", nothing, "would not fit"),
        (
            "2Gi rigid",
            |world| (0..3).for_each(|at| world.node(at, |node| node.free_bytes = 80 << 20)),
            "send a snapshot",
        ),
        (
            "2Gi rigid",
            |world| (1..3).for_each(|at| world.node(at, |node| node.reachable = false)),
            "not responding",
        ),
        (
            "2Gi rigid",
            |world| world.edit(|spec| spec["replicas"] = json!(1)),
            "only copy",
        ),
    ] {
        let mut world = cluster("1Gi rigid").await;
        prepare(&world);
        world.run(10).await;
        let before = (world.uids("pods"), world.uids(CLAIMS));
        want(&world, wanted);
        world.run(10).await;
        world.assert_holds(why);
        want(&world, "1Gi rigid");
        world
            .nodes
            .0
            .lock()
            .nodes
            .values_mut()
            .for_each(|node| node.reachable = true);
        world.settle().await;
        assert_eq!((world.uids("pods"), world.uids(CLAIMS)), before, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_class_blocks_neither_repairs_nor_scaling() {
    let mut world = cluster("1Gi rigid").await;
    want(&world, "1Gi typo");
    world.run(5).await;
    world.lose_volume(1);
    world.edit(|spec| spec["replicas"] = json!(5));
    world.run(20).await;
    assert_eq!(world.voters().len(), 5);
    assert_eq!(world.volumes(), ["1Gi rigid"; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_quota_refusal_is_reported_and_replaces_nothing() {
    let mut world = cluster("1Gi elastic").await;
    let before = world.uids(CLAIMS);
    world.api.0.lock().storage_quota_exceeded = true;
    want(&world, "2Gi elastic");
    world.run(10).await;
    world.assert_holds("exceeded quota");
    world.api.0.lock().storage_quota_exceeded = false;
    world.settle().await;
    assert_eq!(world.volumes(), ["2Gi elastic"; 3]);
    assert_eq!(world.uids(CLAIMS), before);
}

#[tokio::test(start_paused = true)]
async fn rounded_enlarged_and_retained_claims_are_kept() {
    let mut world = cluster("1Gi rigid").await;
    let before = world.uids(CLAIMS);
    world.resizes_stall = true;
    (0..3).for_each(|at| {
        world.change(&claim(at), |claim| {
            claim["status"]["capacity"]["storage"] = json!("4Gi")
        })
    });
    world.change(&claim(1), |claim| {
        claim["spec"]["resources"]["requests"]["storage"] = json!("4Gi")
    });
    for (wanted, recreated) in [
        ("2Gi rigid", false),
        ("1Gi rigid", false),
        ("8Gi rigid", true),
        ("512Mi elastic", true),
    ] {
        if recreated {
            world.delete(SET);
            world.turn();
        }
        want(&world, wanted);
        world.settle().await;
        assert_eq!(world.uids(CLAIMS), before, "{wanted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pending_file_system_resize_restarts_the_pod() {
    for leaderless in [false, true] {
        let mut world = cluster("1Gi elastic").await;
        let before = world.uids("pods");
        (0..3).for_each(|at| world.node(at, |node| node.up = !leaderless));
        world.turn();
        let pending = json!({ "type": "FileSystemResizePending", "status": "True", "lastTransitionTime": LONG_AGO });
        world.change(&claim(1), |claim| {
            claim["status"]["conditions"] = json!([pending])
        });
        world.pass().await;
        assert_eq!(world.uids("pods"), [before[0].clone(), before[2].clone()]);
    }
}

#[tokio::test(start_paused = true)]
async fn auto_grow_expands_up_to_the_cap_even_beside_a_stuck_claim() {
    for (max, grown) in [("10Gi", "1536Mi elastic"), ("1200Mi", "1200Mi elastic")] {
        let spec = json!({ "storage": { "size": "1Gi", "autoGrow": { "maxSize": max } } });
        let mut world = World::sizable(spec).await;
        let before = (world.object().spec, world.uids(CLAIMS));
        forecast(&world, 0, 24);
        forecast(&world, 1, 24);
        world.node(1, |node| node.free_bytes = 400 << 20);
        world.node(2, |node| node.free_bytes = 1 << 20);
        world.resizes_stall = true;
        world.run(3).await;
        assert_eq!(world.volumes(), ["1Gi elastic", grown, grown]);
        world.resizes_stall = false;
        world.run(6).await;
        assert_eq!(world.volumes(), ["1Gi elastic", grown, grown]);
        assert_eq!((world.object().spec, world.uids(CLAIMS)), before);
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_the_worst_member_and_ignores_drift() {
    let world = cluster("1Gi elastic").await;
    assert_eq!(world.status().days_until_full, None);
    world.node(1, |node| {
        node.capacity.recommended_memory_bytes = Some(768 << 20)
    });
    forecast(&world, 0, 1_000);
    for (hours, days) in [
        (60, "2.50"),
        (0, "0"),
        (1, "0.0417"),
        (58, "2.42"),
        (60, "2.42"),
    ] {
        forecast(&world, 1, hours);
        let before = world.status();
        world.pass().await;
        assert_eq!(world.status(), before);
        world.edit_all(|all| all["status"]["footprint"]["at"] = json!(LONG_AGO));
        world.pass().await;
        assert_eq!(world.status().days_until_full.unwrap(), days);
    }
    assert_eq!(world.status().recommended_memory.unwrap(), "768Mi");
}
