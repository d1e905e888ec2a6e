//! Copied volumes: nothing happens until a fork is requested, and then exactly one is forked.

use flower_api::report::{CopiedData, LogEnd};
use serde_json::{Value, json};

use super::support::test_env::{TestEnv, address};

const CLAIMS: &str = "persistentvolumeclaims";

/// A cluster on copied volumes. The highest ordinal has the most complete log.
async fn copied(replicas: u32) -> TestEnv {
    let env = TestEnv::formed(json!({ "replicas": replicas })).await;
    let mut group = env.nodes.0.lock();
    for (index, node) in (0..).zip(group.nodes.values_mut()) {
        (node.broken, node.configuration) = (true, None);
        node.copy = Some(CopiedData {
            source_address: format!("orders-g0-{index}.orders-g0-peers.prod.svc:7701"),
            last_log: LogEnd {
                term: 1,
                leader: node.member,
                index,
            },
        });
    }
    group.leader = None;
    group.log.clear();
    drop(group);
    env
}

fn annotate(env: &TestEnv, value: &str) {
    env.edit_all(|object| {
        object["metadata"]["annotations"] = json!({ "flowerdb.dev/fork": value })
    });
}

fn set_up(env: &TestEnv, ordinal: u32, up: bool) {
    env.nodes
        .0
        .lock()
        .nodes
        .get_mut(&address(ordinal))
        .expect("a node")
        .up = up;
}

fn calls(env: &TestEnv) -> Vec<String> {
    env.nodes.0.lock().log.clone()
}

#[tokio::test(start_paused = true)]
async fn the_most_complete_copy_is_forked_on_request() {
    for (volumes, replicas, with_status) in [
        (1, 1, true),
        (1, 1, false),
        (3, 3, true),
        (3, 3, false),
        (1, 3, false),
        (3, 1, true),
    ] {
        let mut env = copied(volumes).await;
        let (source, best) = (env.status().cluster_id, volumes - 1);
        let claims = env.uids(CLAIMS);
        env.edit_all(|object| {
            object["spec"]["replicas"] = json!(replicas);
            // The source was itself a fork, and had been recovered.
            let group = &mut object["status"]["groups"][0];
            group["recoveries"] = json!(2);
            group["fork"] =
                json!({ "target": "prod/orders", "ordinal": 0, "member": group["firstMember"] });
            if !with_status {
                object["status"] = Value::Null;
            }
        });
        annotate(&env, "prod/orders");
        env.run(4).await;
        assert!(env.condition("Degraded").starts_with("True CopiedVolumes"));
        assert!(
            env.condition("Ready")
                .contains("kubectl annotate flower orders flowerdb.dev/fork=shop/orders")
        );

        set_up(&env, best, false);
        annotate(&env, "shop/orders");
        env.run(4).await;
        assert!(calls(&env).is_empty());

        set_up(&env, best, true);
        env.nodes.0.lock().lose_next_response = true;
        for _ in 0..5 {
            env.run(1).await;
            env.restart_operator();
        }
        assert_eq!(calls(&env), [format!("fork {}", address(best))]);
        assert!(env.uids(CLAIMS).starts_with(&claims));

        set_up(&env, best, true);
        env.settle().await;
        assert!(env.is("Ready"));
        assert_ne!(env.status().cluster_id, source);
        assert_eq!(env.voters(), (0..replicas).collect::<Vec<_>>());
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_fork_is_repeated_only_on_a_new_request() {
    let mut env = copied(3).await;
    annotate(&env, "shop/orders");
    env.run(3).await;
    env.lose_volume(2);
    env.run(5).await;
    assert_eq!(calls(&env), ["fork 10.0.0.2"]);
    for value in ["", "shop/orders"] {
        annotate(&env, value);
        env.run(3).await;
    }
    assert_eq!(calls(&env), ["fork 10.0.0.2", "fork 10.0.0.1"]);
}
