//! No working pod is given up for one that no Kubernetes node would take.

use flower_operator::controller::preview::{self, EffectKind};
use serde_json::{Value, json};

use super::support::{
    sizing::LONG_AGO,
    test_env::{SET, TestEnv, claim, pod},
};

const HOSTNAME: &str = "kubernetes.io/hostname";

fn put_node(env: &TestEnv, number: u32, zone: u32, spec: &Value) {
    let name = format!("node-{number}");
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "spec": spec,
        "metadata": { "name": name, "labels": { HOSTNAME: name, "zone": zone.to_string() } },
        "status": { "allocatable": { "memory": "8Gi" } },
    });
    env.api.put(&format!("v1/nodes/{name}"), node);
}

/// A ready cluster whose pod N runs on node N in zone N, with a volume that is bound to `topology`.
async fn placed(spec: Value, topology: &str) -> TestEnv {
    let env = TestEnv::sizable(spec).await;
    for ordinal in env.voters() {
        let name = format!("node-{ordinal}");
        put_node(&env, ordinal, ordinal, &json!({}));
        env.change(&pod(ordinal), |pod| pod["spec"]["nodeName"] = json!(name));
        env.change(&claim(ordinal), |claim| {
            claim["spec"]["volumeName"] = json!(name)
        });
        let value = if topology == "zone" {
            ordinal.to_string()
        } else {
            name.clone()
        };
        let term = json!({ "matchExpressions": [{ "key": topology, "operator": "In", "values": [value] }] });
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
            "spec": { "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } },
        });
        env.api.put(&format!("v1/persistentvolumes/{name}"), volume);
    }
    env
}

fn want_memory(env: &TestEnv, memory: &str) {
    env.edit(|spec| spec["resources"] = json!({ "limits": { "memory": memory } }));
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_outgrows_its_node_restarts_only_if_it_can_move() {
    for (replicas, topology, is_kept) in [
        (3, HOSTNAME, true),
        (3, "topology.topolvm.io/node", true),
        (1, "zone", true),
        (3, "zone", false),
    ] {
        let mut env = placed(json!({ "replicas": replicas }), topology).await;
        let live = env.object();
        let pods = env.uids("pods");
        want_memory(&env, "64Gi");
        env.edit(|spec| spec["image"] = json!("flower:2"));
        let children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
        let effects =
            preview::observed_cluster(Some(&live), &env.object(), Some(&children), (env.ctx.now)());
        let expected = if is_kept {
            EffectKind::Refused
        } else {
            EffectKind::Restart
        };
        assert_eq!(
            Vec::from_iter(effects.iter().map(|effect| effect.kind)),
            [vec![expected; replicas], vec![EffectKind::Info]].concat()
        );
        env.run(5).await;
        assert_eq!(env.uids("pods") == pods, is_kept, "{topology}");
        assert_eq!(env.is("Stalled"), is_kept);
        if is_kept {
            env.assert_holds("node node-0 has only 8.0 GiB of memory");
        }
        want_memory(&env, "1Gi");
        env.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_resize_that_the_kubelet_refuses_restarts_a_pod_only_if_that_helps() {
    for (reason, message, is_kept) in [
        (
            "Infeasible",
            "Node didn't have enough capacity: memory",
            true,
        ),
        ("Deferred", "Node didn't have enough resource: memory", true),
        (
            "Infeasible",
            "In-place resize of containers with swap is not supported",
            false,
        ),
    ] {
        let mut env = placed(json!({ "replicas": 1 }), HOSTNAME).await;
        let pods = env.uids("pods");
        env.resizes_stall = true;
        want_memory(&env, "7Gi");
        env.run(3).await;
        env.change(&pod(0), |pod| {
            pod["status"]["conditions"] = json!([{ "type": "PodResizePending", "status": "True", "reason": reason, "message": message }]);
            let annotation = &mut pod["metadata"]["annotations"]["flowerdb.dev/resize"];
            let (hash, _) = annotation.as_str().unwrap().split_once(' ').unwrap();
            *annotation = json!(format!("{hash} {LONG_AGO}"));
        });
        env.run(3).await;
        assert_eq!(env.published("ResizeBlocked"), is_kept, "{message}");
        env.resizes_stall = false;
        env.settle().await;
        assert_eq!(env.uids("pods") == pods, is_kept, "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_outlasts_a_resize_that_the_api_server_refuses() {
    for (refusal, hold, is_retried) in [
        (("exceeded quota: team", ""), "ResourceQuota has room", true),
        (
            ("not enough capacity", "NodeCapacity"),
            "is too small",
            false,
        ),
    ] {
        let mut env = placed(json!({ "replicas": 1 }), "zone").await;
        let pods = env.uids("pods");
        env.api.0.lock().resize_refusal = Some(refusal);
        want_memory(&env, "7Gi");
        env.run(5).await;
        env.assert_holds(hold);
        assert_eq!(env.notes("ResizeRefused").len(), 1);
        env.api.0.lock().resize_refusal = None;
        if !is_retried {
            want_memory(&env, "1Gi");
        }
        env.settle().await;
        assert!(env.uids("pods") == pods && env.published("PodResized"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_while_no_node_matches_its_successor_and_its_volume() {
    for (replicas, topology, zone, is_kept) in [
        (1, "zone", "typo", true),
        (3, "zone", "typo", true),
        (1, "zone", "5", true),
        (1, "zone", "0", false),
    ] {
        let mut env = placed(json!({ "replicas": replicas }), topology).await;
        put_node(&env, 5, 5, &json!({}));
        let (live, pods) = (env.object(), env.uids("pods"));
        env.edit(|spec| spec["pod"]["nodeSelector"] = json!({ "zone": zone }));
        let children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
        let effects =
            preview::observed_cluster(Some(&live), &env.object(), Some(&children), (env.ctx.now)());
        assert_eq!(
            effects[0].kind == EffectKind::Refused,
            is_kept,
            "{effects:?}"
        );
        env.run(5).await;
        assert_eq!(
            (env.uids("pods") == pods, env.is("Stalled")),
            (is_kept, is_kept)
        );
        assert_eq!(env.published("PodUnschedulable"), is_kept);
        env.edit(|spec| spec["pod"]["nodeSelector"] = json!({}));
        env.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_preview_counts_the_pods_for_which_a_quota_has_room() {
    let env = placed(json!({}), "zone").await;
    let live = env.object();
    want_memory(&env, "1Gi");
    let mut children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
    children.push(json!({
        "kind": "ResourceQuota", "metadata": { "name": "team" },
        "status": { "hard": { "limits.memory": "2Gi" }, "used": { "limits.memory": "1536Mi" } },
    }));
    let effects =
        preview::observed_cluster(Some(&live), &env.object(), Some(&children), (env.ctx.now)());
    let kinds = Vec::from_iter(effects.iter().map(|effect| effect.kind));
    assert_eq!(
        kinds,
        [EffectKind::Refused, EffectKind::Refused, EffectKind::Info]
    );
    assert!(effects[0].message.contains("ResourceQuota team"));
}

fn selector() -> Value {
    json!({ "matchLabels": { "flowerdb.dev/cluster": "orders" } })
}

fn apart(topology: &str) -> Value {
    let terms = [json!({ "topologyKey": topology, "labelSelector": selector() })];
    json!({ "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": terms } } })
}

#[tokio::test(start_paused = true)]
async fn a_damaged_member_on_a_cordoned_node_waits_for_a_node() {
    let spread = json!({ "topologySpreadConstraints": [{
        "topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector(),
    }] });
    let tainted = json!({ "taints": [{ "key": "gpu", "effect": "NoSchedule" }] });
    let tolerant = json!({ "tolerations": [{ "key": "gpu", "operator": "Exists" }] });
    let zoned = json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "zone", "operator": "Gt", "values": ["1"] }] }],
    } } } });
    let cordoned = json!({ "unschedulable": true });
    for (placement, spare_zone, spare, waits) in [
        (json!({}), 2, &json!({}), false),
        (json!({}), 2, &tainted, true),
        (tolerant, 2, &tainted, false),
        (zoned, 0, &json!({}), true),
        (apart(HOSTNAME), 2, &json!({}), true),
        (spread, 2, &json!({}), true),
    ] {
        let mut env = placed(json!({ "pod": placement }), HOSTNAME).await;
        (0..3).for_each(|node| put_node(&env, node, node, &cordoned));
        put_node(&env, 3, spare_zone, spare);
        env.node(2, |node| node.damaged = true);
        env.run(3).await;
        assert_eq!(env.calls("remove").is_empty(), waits, "{placement}");
        put_node(&env, 2, 2, &json!({}));
        env.settle().await;
        assert!(!env.node(2, |node| node.damaged));
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_class_waits_for_a_node_too() {
    let mut env = placed(json!({ "pod": apart(HOSTNAME) }), HOSTNAME).await;
    put_node(&env, 1, 1, &json!({ "unschedulable": true }));
    env.edit(|spec| spec["storage"]["storageClassName"] = json!("rigid"));
    env.run(8).await;
    env.assert_holds("node node-1 is cordoned");
    assert!(!env.published("ClaimDeleted"));
}

#[tokio::test(start_paused = true)]
async fn a_removed_toleration_keeps_the_pod_that_needs_it() {
    let tolerations = json!([{ "key": "dedicated", "operator": "Exists" }]);
    let spec = json!({ "replicas": 1, "pod": { "tolerations": tolerations } });
    let mut env = placed(spec, HOSTNAME).await;
    let taints = json!({ "taints": [{ "key": "dedicated", "effect": "NoSchedule" }] });
    put_node(&env, 0, 0, &taints);
    let (live, pods) = (env.object(), env.uids("pods"));
    env.edit(|spec| spec["pod"] = json!({}));
    let children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
    let effects =
        preview::observed_cluster(Some(&live), &env.object(), Some(&children), (env.ctx.now)());
    assert_eq!(effects[0].kind, EffectKind::Refused, "{effects:?}");
    env.run(5).await;
    env.assert_holds("has a taint");
    assert_eq!(env.uids("pods"), pods);
}

#[tokio::test(start_paused = true)]
async fn a_template_that_stays_unschedulable_gives_way_to_the_last_one_that_ran() {
    for replicas in [1, 3] {
        let mut env = placed(json!({ "replicas": replicas }), "zone").await;
        let template = env.template();
        env.unschedulable.extend(0..replicas);
        env.edit(|spec| spec["pod"]["priorityClassName"] = json!("typo"));
        env.run(10).await;
        let is_pending = |at: &u32| env.api.get(&pod(*at)).unwrap()["status"]["phase"] == "Pending";
        let pending = (0..replicas).find(is_pending).unwrap();
        let unschedulable = |env: &TestEnv, since: &str| {
            env.change(&pod(pending), |pod| {
                pod["status"]["conditions"] = json!([{
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                    "message": "0/3 nodes are available: 3 Insufficient cpu.", "lastTransitionTime": since,
                }]);
            });
        };
        unschedulable(&env, &(env.ctx.now)().to_string());
        env.run(3).await;
        assert_ne!(env.template(), template);
        env.unschedulable.clear();
        unschedulable(&env, LONG_AGO);
        env.run(15).await;
        assert_eq!(env.template(), template);
        assert!(env.is("Stalled") && env.is("Available"));
        env.assert_holds("3 Insufficient cpu");

        // Another edit does not take the pod down again, but a restart tries once more.
        let pods = env.uids("pods");
        env.restart_operator();
        env.edit(|spec| spec["monitoring"] = json!({ "podMonitor": false }));
        env.run(10).await;
        assert!(env.uids("pods") == pods && env.is("Stalled"));
        env.change(SET, |set| {
            let annotations = &mut set["spec"]["template"]["metadata"]["annotations"];
            annotations["kubectl.kubernetes.io/restartedAt"] = json!(LONG_AGO);
        });
        env.settle().await;
        assert_eq!(env.template()["spec"]["priorityClassName"], "typo");
        let set = env.api.get(SET).unwrap();
        assert!(set["metadata"]["annotations"]["flowerdb.dev/fallback"].is_null());
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_keeps_a_rebuild_and_forgets_a_restart() {
    let mut env = TestEnv::formed(json!({})).await;
    let group = |env: &TestEnv| env.status().groups.remove(0);
    env.edit(|spec| spec["image"] = json!("flower:2"));
    env.settle().await;
    assert_eq!(
        (group(&env).lost_member, group(&env).last_rebuild),
        (None, None)
    );
    env.lose_volume(2);
    env.settle().await;
    assert!(group(&env).lost_member.is_none() && group(&env).last_rebuild.is_some());
}
