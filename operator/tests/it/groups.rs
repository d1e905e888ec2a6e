//! Reconciliation of clusters with several groups.

use flower_api::report::{CopiedData, LogEnd};
use flower_operator::controller::reconciliation;
use serde_json::{Value, json};

use super::support::test_env::{SET, TestEnv, pod};

async fn with_groups(count: u32, spec: Value) -> TestEnv {
    let mut env = TestEnv::new(spec);
    env.bundle("first");
    (1..count).for_each(|_| env.add_group());
    env.settle().await;
    env
}

#[tokio::test(start_paused = true)]
async fn growing_restarts_nothing_and_keeps_the_cluster_available() {
    for replicas in [1, 3] {
        let mut env = TestEnv::formed(json!({ "replicas": replicas })).await;
        let (id, set, pods) = (env.status().cluster_id, env.api.get(SET), env.uids("pods"));
        assert!(env.calls("groups").is_empty());
        env.add_group();
        for _ in 0..15 {
            env.restart_operator();
            env.run(1).await;
            assert!(env.is("Available"), "{}", env.condition("Available"));
        }
        let status = env.status();
        assert!(env.is("Ready"), "{status:#?}");
        assert_eq!((&status.cluster_id, env.api.get(SET)), (&id, set));
        assert!(env.uids("pods").starts_with(&pods));
        assert_eq!(status.ready_replicas, 2 * replicas);
        assert!(
            status
                .groups
                .iter()
                .all(|one| one.registered && one.bootstrapped)
        );
        assert_eq!(env.others[0].nodes.0.lock().nodes["10.0.1.0"].cluster, id);
        assert_eq!(env.calls("groups"), ["groups 2"]);
        assert_eq!(env.uids("poddisruptionbudgets").len(), 2);
        for (name, group) in [
            ("orders", None),
            ("orders-leader", Some("0")),
            ("orders-g1", Some("1")),
        ] {
            let service = env
                .api
                .get(&format!("v1/namespaces/shop/services/{name}"))
                .expect(name);
            assert_eq!(
                service["spec"]["selector"]["flowerdb.dev/group"].as_str(),
                group
            );
        }
        env.api.take_log();
        env.run(2).await;
        assert!(env.api.take_log().iter().all(|seen| seen.method == "GET"));
    }
}

#[tokio::test(start_paused = true)]
async fn registered_addresses_follow_the_replicas() {
    let mut env = with_groups(2, json!({ "replicas": 1 })).await;
    env.edit(|spec| spec["replicas"] = json!(3));
    env.settle().await;
    let groups = env.nodes.0.lock().partitioning.groups.clone();
    assert_eq!(
        groups[1].nodes[2].admin,
        "orders-g1-2.orders-g1-peers.shop.svc:7702"
    );
}

#[tokio::test(start_paused = true)]
async fn a_registered_group_is_never_bootstrapped_again() {
    let mut env = with_groups(2, json!({ "replicas": 1 })).await;
    env.others[0].nodes.0.lock().start_fresh("10.0.1.0");
    env.others[0].nodes.0.lock().leader = None;
    env.edit_all(|object| object["status"] = Value::Null);
    env.run(8).await;
    env.assert_holds("MembersLost: group 1");
    assert_eq!(env.others[0].calls("bootstrap").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failing_group_does_not_stop_the_repair_of_another() {
    let mut env = with_groups(2, json!({})).await;
    for ordinal in 0..2 {
        env.node(ordinal, |node| node.up = false);
    }
    env.delete("v1/namespaces/shop/services/orders-g0");
    let new = env.others[0].nodes.0.lock().start_fresh("10.0.1.2");
    for _ in 0..6 {
        env.turn();
        let failure = ("services/orders-g0".to_owned(), "PATCH".to_owned(), 500);
        env.api.0.lock().failures.push_back(failure);
        assert!(
            reconciliation::run(&env.ctx, &env.object().metadata)
                .await
                .is_err()
        );
    }
    assert_eq!(env.others[0].calls(&format!("promote {new}")).len(), 1);
    assert!(
        env.condition("Available")
            .starts_with("False NoLeader: group 0")
    );
    let metrics = env.ctx.metrics.text();
    for (group, margin) in [(0, -1), (1, 1)] {
        let series = format!(
            r#"margin{{flower_cluster="orders",flower_group="{group}",namespace="shop"}} {margin}"#
        );
        assert!(metrics.contains(&series), "{metrics}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fork_gives_all_groups_one_new_id() {
    let mut env = with_groups(2, json!({ "replicas": 1 })).await;
    let source = env.status().cluster_id;
    let groups = [env.nodes.clone(), env.others[0].nodes.clone()];
    for group in &groups {
        let mut group = group.0.lock();
        group.leader = None;
        group.partitioning.groups.clear();
        for node in group.nodes.values_mut() {
            let last_log = LogEnd {
                term: 1,
                leader: node.member,
                index: node.log,
            };
            node.copy = Some(CopiedData {
                source_address: "elsewhere:7701".into(),
                last_log,
            });
            (node.broken, node.configuration) = (true, None);
        }
    }
    env.edit_all(|object| {
        object["metadata"]["annotations"] = json!({ "flowerdb.dev/fork": "shop/orders" })
    });
    for _ in 0..15 {
        env.run(1).await;
        for group in &groups {
            group
                .0
                .lock()
                .nodes
                .values_mut()
                .for_each(|node| node.up = true);
        }
    }
    let status = env.status();
    assert!(
        env.is("Ready") && status.groups[1].registered,
        "{status:#?}"
    );
    assert_ne!(status.cluster_id, source);
    assert_eq!(
        groups[1].0.lock().nodes["10.0.1.0"].cluster,
        status.cluster_id
    );
}

#[tokio::test(start_paused = true)]
async fn leaders_spread_over_nodes_and_then_stay() {
    let mut env = with_groups(3, json!({})).await;
    for (group, ordinal) in (0..9).map(|at| (at / 3, at % 3)) {
        let key = pod(ordinal).replace("g0", &format!("g{group}"));
        env.change(&key, |pod| {
            pod["spec"]["nodeName"] = json!(format!("node-{ordinal}"));
            pod["metadata"]["annotations"]["flowerdb.dev/keep-leader"] =
                json!((group == 2).to_string());
        });
    }
    env.run(10).await;
    assert_eq!(
        env.status().leaders.as_deref(),
        Some("orders-g0-1,orders-g1-2,orders-g2-0")
    );
    assert_eq!(
        env.calls("transfer").len() + env.others[0].calls("transfer").len(),
        2
    );
}

#[tokio::test(start_paused = true)]
async fn a_deployment_reports_unfinished_and_failed_partitions() {
    let app = json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    let env = with_groups(2, json!({ "app": app })).await;
    assert!(env.is("AppDeployed") && env.others[0].calls("deploy").is_empty());
    for (deploying, expected) in [(4, "False Building"), (0, "False PartitionsFailed")] {
        env.others[0].nodes.0.lock().partitioning.deploying = deploying;
        env.others[0].nodes.0.lock().partitioning.failed = 2;
        env.reconcile().await;
        assert!(env.condition("AppDeployed").starts_with(expected));
    }
    assert_eq!(env.status().groups[1].failed_partitions, 2);
    assert!(env.published("PartitionsFailed"));
}
