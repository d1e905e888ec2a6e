//! A bundle waits for the disk space that its backfill is predicted to need.

use flower_api::{
    limits::MIB,
    partitions::{CopySize, Volume},
};
use flower_operator::controller::preview::{EffectKind, deployment};
use serde_json::{Value, json};

use super::support::{tenants::Fleet, test_env::TestEnv};

/// Three volumes of 1 GiB hold 200 MiB, and a second bundle would add this much.
async fn deploying(mib: u64, storage: Value) -> Fleet {
    let env = TestEnv::holding(200, json!({ "storage": storage })).await;
    env.bundle("first");
    let app = json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    env.edit(|spec| spec["app"] = app);
    let mut fleet = Fleet::start(env).await;
    fleet.run(10).await;
    fleet.catalog.lock().operations.growth = CopySize::plain(mib * MIB);
    fleet.env.bundle("second");
    fleet.run(20).await;
    fleet
}

fn bundle(fleet: &Fleet) -> String {
    fleet.env.node(0, |node| node.bundle.clone().unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_may_fit_is_deployed_with_at_most_a_warning() {
    for (mib, warning) in [(10, ""), (250, "for a snapshot"), (600, "may fail")] {
        let fleet = deploying(mib, json!({})).await;
        assert_eq!(bundle(&fleet), "second");
        let warnings = fleet.notes("SpaceLow").join("\n");
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
        assert!(fleet.env.published("GrowthPredicted") && fleet.env.status().app_growth.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_cannot_fit_waits_for_the_advised_size_or_an_override() {
    for is_overridden in [false, true] {
        let mut fleet = deploying(900, json!({})).await;
        let condition = fleet.env.condition("AppDeployed");
        assert!(condition.starts_with("False NoRoomForApp"), "{condition}");
        assert!(bundle(&fleet) == "first" && fleet.env.is("Stalled"));
        let (_, advice) = condition.split_once("spec.storage.size to ").unwrap();
        let (size, _) = advice
            .split_once(", or set spec.app.ignoreDiskSpace")
            .unwrap();
        fleet.restart_operator().await;
        fleet.env.edit(|spec| match is_overridden {
            true => spec["app"]["ignoreDiskSpace"] = json!(true),
            false => spec["storage"]["size"] = json!(size),
        });
        fleet.run(40).await;
        assert_eq!(bundle(&fleet), "second");
        assert_eq!(
            fleet.notes("SpaceLow").join("").contains("may fail"),
            is_overridden
        );
        assert_eq!(fleet.notes("SpaceLow").is_empty(), !is_overridden);
    }
}

#[tokio::test(start_paused = true)]
async fn a_preview_refuses_exactly_the_bundles_that_the_operator_holds() {
    let grows = json!({ "maxSize": "4Gi" });
    for (mib, storage, is_held) in [
        (600, json!({}), false),
        (900, json!({}), true),
        (900, json!({ "autoGrow": grows }), false),
        (9_000, json!({ "autoGrow": grows }), true),
        (
            900,
            json!({ "autoGrow": grows, "storageClassName": "rigid" }),
            true,
        ),
    ] {
        let mut fleet = deploying(0, storage.clone()).await;
        let (env, size) = (&fleet.env, CopySize::plain(mib * MIB));
        let reports = Vec::from_iter((0..3).map(|ordinal| env.report(ordinal)));
        let groups = json!([{
            "group": 0, "added": [], "rebuilt": [], "size": size, "sampledRows": 1,
            "volume": Volume::of(&reports[0]),
        }]);
        let prediction = deployment::Prediction {
            source: "third",
            growth: serde_json::from_value(json!({ "groups": groups })).unwrap(),
            reports,
        };
        let children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
        let (object, now) = (env.object(), (env.ctx.now)());
        let effects = deployment::growth(&object, &object, Some(&children), prediction, now);
        let is_refused = effects[0].kind == EffectKind::Refused;
        fleet.catalog.lock().operations.growth = size;
        fleet.env.bundle("third");
        fleet.run(40).await;
        let seen = (is_refused, bundle(&fleet) == "second");
        assert_eq!(seen, (is_held, is_held), "{mib} {storage} {effects:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_may_not_fit_waits_for_volumes_that_can_grow() {
    let fleet = deploying(600, json!({ "autoGrow": { "maxSize": "4Gi" } })).await;
    assert_eq!(bundle(&fleet), "second");
    assert!(fleet.env.published("GrowingVolumes"));
    assert_eq!(fleet.notes("SpaceLow"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn volumes_grow_first_unless_even_their_maximum_is_too_small() {
    for (mib, expected, volume) in [(900, "second", "4Gi"), (9_000, "first", "1Gi")] {
        let fleet = deploying(mib, json!({ "autoGrow": { "maxSize": "4Gi" } })).await;
        assert_eq!(fleet.env.volumes(), vec![format!("{volume} elastic"); 3]);
        assert_eq!(bundle(&fleet), expected);
        let condition = fleet.env.condition("AppDeployed");
        assert_eq!(
            condition.contains("raise spec.storage.autoGrow.maxSize"),
            expected == "first"
        );
        assert!(!fleet.notes("SpaceLow").join("").contains("may fail"));
    }
}
