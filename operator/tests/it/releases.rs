//! Pods of a release before 0.6.0, and the variables that later releases refuse.

use flower_operator::controller::preview::{self, EffectKind};
use serde_json::{Value, json};

use super::support::test_env::{SET, TestEnv, pod};

const OLD: &str = "flower:0.5.0";
const BRIDGE: &str = "flower:0.6.0";
const NEW: &str = "flower:0.7.0";
const REMOVED: &str = "FLOWER_BATCH_WAIT_MS";

/// A cluster as an earlier operator left it, which has rolled out `image`.
async fn running(image: &str, mut spec: Value) -> TestEnv {
    spec["image"] = json!(image);
    let mut env = TestEnv::new(spec);
    env.run(40).await;
    env.edit_all(|object| object["status"]["image"] = json!(image));
    env.run(1).await;
    assert!(env.is("Available"), "{:?}", env.status().plan);
    env
}

fn set_image(env: &TestEnv, image: &str) {
    env.edit(|spec| spec["image"] = json!(image));
}

fn variable(name: &str) -> Value {
    json!({ "env": [{ "name": name, "value": "1" }] })
}

fn pods_with(env: &TestEnv, image: &str) -> usize {
    (0..3)
        .filter(|at| env.image(*at).as_deref() == Some(image))
        .count()
}

/// Applies a change, and returns what `kubectl flower plan` says of it.
fn planned(env: &TestEnv, change: impl FnOnce(&mut Value)) -> Vec<(EffectKind, String)> {
    let live = env.object();
    env.edit(change);
    let effects = preview::cluster(Some(&live), &env.object()).into_iter();
    effects
        .map(|effect| (effect.kind, effect.message))
        .collect()
}

/// Checks that the operator changes neither the template nor a pod.
async fn assert_untouched(env: &mut TestEnv) {
    let before = (env.template(), env.uids("pods"));
    env.restart_operator();
    env.run(10).await;
    assert_eq!((env.template(), env.uids("pods")), before);
}

#[tokio::test(start_paused = true)]
async fn a_new_operator_restarts_nothing() {
    for (image, reason) in [(OLD, "UpgradeRequired"), (BRIDGE, "AsDesired")] {
        let mut env = running(image, json!({ "pod": variable(REMOVED) })).await;
        assert_untouched(&mut env).await;
        env.assert_holds(reason);
        let kinds = Vec::from_iter(planned(&env, |_| {}).into_iter().map(|(kind, _)| kind));
        assert_eq!(
            kinds,
            Vec::from_iter((image == OLD).then_some(EffectKind::Info))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_template_without_the_unhashed_additions_gets_them_with_its_next_image() {
    let mut env = running("flower:0.1.0", json!({})).await;
    env.change(SET, |set| {
        let template = &mut set["spec"]["template"];
        let annotations = template["metadata"]["annotations"].as_object_mut().unwrap();
        annotations.retain(|key, _| key == "flowerdb.dev/template-hash");
        template["spec"]
            .as_object_mut()
            .unwrap()
            .remove("topologySpreadConstraints");
    });
    assert_untouched(&mut env).await;
    set_image(&env, BRIDGE);
    env.settle().await;
    assert_eq!(env.notes("PodRestarted").len(), 3);
    assert!(env.template()["spec"]["topologySpreadConstraints"].is_array());
}

#[tokio::test(start_paused = true)]
async fn other_changes_wait_until_no_pod_is_too_old() {
    for policy in [json!(null), json!({ "image": {} })] {
        let mut env = running(OLD, json!({ "rollout": policy })).await;
        let effects = planned(&env, |spec| {
            spec["pod"] = variable("LATER");
            spec["tls"] = json!({});
        });
        assert!(
            effects[0].0 == EffectKind::Refused && effects[0].1.contains("0.6.0 first"),
            "{effects:?}"
        );
        assert_untouched(&mut env).await;
        // Silence does not end the hold.
        (0..3).for_each(|at| env.node(at, |node| node.reachable = false));
        assert_untouched(&mut env).await;
        (0..3).for_each(|at| env.node(at, |node| node.reachable = true));
        env.edit(|spec| spec["tls"] = Value::Null);
        set_image(&env, BRIDGE);
        for _ in 0..60 {
            if pods_with(&env, OLD) > 0 {
                assert!(!env.template().to_string().contains("LATER"));
            }
            env.run(1).await;
        }
        assert_eq!(pods_with(&env, BRIDGE), 3);
        assert!(env.template().to_string().contains("LATER"));
        if policy.is_null() {
            env.settle().await;
            assert!((0..3).all(|at| env.api.get(&pod(at)).unwrap().to_string().contains("LATER")));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_waits_until_no_pod_is_too_old() {
    let mut env = running(OLD, json!({})).await;
    env.add_group();
    assert_untouched(&mut env).await;
    set_image(&env, BRIDGE);
    env.settle().await;
    assert!(env.status().groups[1].registered);
}

#[tokio::test(start_paused = true)]
async fn a_tag_above_0_6_0_reaches_no_pod_until_all_have_stopped() {
    let mut env = running(OLD, json!({})).await;
    let effects = planned(&env, |spec| spec["image"] = json!(NEW));
    assert!(
        matches!(&effects[..], [(EffectKind::Refused, why), (EffectKind::Info, _)] if why.contains(NEW)),
        "{effects:?}"
    );
    assert_untouched(&mut env).await;
    env.assert_holds("UpgradeRequired");
    env.assert_holds("no rolling upgrade");
    for hibernated in [true, false] {
        env.edit(|spec| spec["hibernated"] = json!(hibernated));
        env.settle().await;
    }
    assert_eq!(pods_with(&env, NEW), 3);
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn an_only_pod_can_skip_0_6_0() {
    let mut env = running(OLD, json!({ "replicas": 1 })).await;
    set_image(&env, NEW);
    env.settle().await;
    assert_eq!(pods_with(&env, NEW), 1);
}

#[tokio::test(start_paused = true)]
async fn without_a_tag_the_first_pods_report_decides() {
    let (later, bridge) = ("flower-0.7.0:custom", "flower-0.6.0:custom");
    for policy in [json!(null), json!({ "image": {} })] {
        let mut env = running(OLD, json!({ "rollout": policy })).await;
        set_image(&env, later);
        env.run(20).await;
        assert_untouched(&mut env).await;
        assert_eq!(pods_with(&env, later), 1);
        env.assert_holds("no rolling upgrade");
        set_image(&env, bridge);
        env.run(60).await;
        assert_eq!(pods_with(&env, bridge), 3, "{:?}", env.status().plan);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_variable_keeps_a_new_image_from_the_pods() {
    for image in [NEW, "flower-0.7.0:custom"] {
        let mut env = running(BRIDGE, json!({ "pod": variable(REMOVED) })).await;
        let effects = planned(&env, |spec| {
            spec["image"] = json!(image);
            spec["pod"]["labels"] = json!({ "team": "shop" });
        });
        assert!(
            matches!(&effects[..], [(EffectKind::Refused, why), (EffectKind::Info, _)] if why.contains(REMOVED)),
            "{effects:?}"
        );
        assert_untouched(&mut env).await;
        env.assert_holds("SettingRemoved");
        env.assert_holds(REMOVED);
        env.edit(|spec| spec["pod"] = json!({}));
        env.settle().await;
        assert_eq!(pods_with(&env, image), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_variable_goes_to_0_6_0_from_either_side() {
    for (from, to) in [
        (OLD, BRIDGE),
        (OLD, "flower-0.6.0:custom"),
        (NEW, BRIDGE),
        (BRIDGE, "flower:0.6.1"),
    ] {
        let mut env = running(from, json!({})).await;
        set_image(&env, to);
        env.edit(|spec| spec["pod"] = variable(REMOVED));
        env.settle().await;
        assert_eq!(pods_with(&env, to), 3);
        assert!(env.template().to_string().contains(REMOVED));
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_variable_reaches_no_pod_of_a_later_release() {
    let mut env = running(NEW, json!({})).await;
    env.edit(|spec| spec["pod"] = variable(REMOVED));
    assert_untouched(&mut env).await;
    env.assert_holds("SettingRemoved");

    let mut env = TestEnv::new(json!({ "image": NEW, "pod": variable(REMOVED) }));
    env.run(3).await;
    env.assert_holds(REMOVED);
    assert_eq!(env.api.get(SET), None);
}
