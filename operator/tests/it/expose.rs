//! `spec.expose`. The cluster test of the same name sends traffic through the routes.

use serde_json::{Value, json};

use super::support::test_env::TestEnv;

const INGRESS: &str = "networking.k8s.io/v1/namespaces/shop/ingresses/orders";
const ROUTE: &str = "gateway.networking.k8s.io/v1/namespaces/shop/httproutes/orders";
const BALANCER: &str = "v1/namespaces/shop/services/orders-external";

pub fn all_routes() -> Value {
    json!({
        "ingress": { "host": "db.example.com", "className": "edge", "tlsSecretName": "edge-tls" },
        "httpRoute": { "parentRefs": [{ "name": "edge" }], "hostnames": ["db.example.com"] },
        "loadBalancer": { "sourceRanges": ["192.0.2.0/24"], "annotations": { "a": "b" } },
        "allowPlaintext": true,
    })
}

fn fail(env: &TestEnv, path: &str, method: &str, code: u16) {
    let failure = (path.to_owned(), method.to_owned(), code);
    env.api.0.lock().failures.push_back(failure);
}

#[tokio::test(start_paused = true)]
async fn routes_follow_the_spec_and_restart_nothing() {
    let mut env = TestEnv::formed(json!({})).await;
    let pods = env.uids("pods");
    env.edit(|spec| spec["expose"] = all_routes());
    env.settle().await;
    let ingress = &env.api.get(INGRESS).unwrap()["spec"];
    assert_eq!(ingress["tls"][0]["hosts"], json!(["db.example.com"]));
    assert_eq!(
        ingress["rules"][0]["http"]["paths"][0]["backend"]["service"],
        json!({ "name": "orders", "port": { "number": 7700 } })
    );
    let rule = &env.api.get(ROUTE).unwrap()["spec"]["rules"][0];
    assert_eq!(rule["timeouts"]["request"], "0s");
    let balancer = env.api.get(BALANCER).unwrap();
    assert_eq!(balancer["spec"]["ports"].as_array().unwrap().len(), 1);
    assert_eq!(balancer["metadata"]["annotations"]["a"], "b");

    env.api.take_log();
    env.reconcile().await;
    assert!(env.api.take_log().iter().all(|seen| seen.method == "GET"));

    env.edit(|spec| spec["expose"] = json!(null));
    env.settle().await;
    assert_eq!(
        [INGRESS, ROUTE, BALANCER].map(|key| env.api.get(key)),
        [None, None, None]
    );
    assert!(env.status().exposed.is_empty() && env.is("Ready"));
    assert_eq!(env.uids("pods"), pods);
}

#[tokio::test(start_paused = true)]
async fn a_users_ingress_of_the_same_name_is_left_alone() {
    let mut env = TestEnv::formed(json!({})).await;
    env.api
        .put(INGRESS, json!({ "metadata": { "name": "orders" } }));
    let theirs = env.api.get(INGRESS);
    env.edit(|spec| spec["expose"] = all_routes());
    env.run(3).await;
    env.assert_holds("ExposeFailed: Ingress orders already exists");
    assert!(env.is("Available") && env.api.get(ROUTE).is_some());
    env.edit(|spec| spec["expose"] = json!(null));
    env.settle().await;
    assert_eq!(env.api.get(INGRESS), theirs);
}

#[tokio::test(start_paused = true)]
async fn a_missing_gateway_api_is_reported() {
    let mut env = TestEnv::formed(json!({})).await;
    env.edit(|spec| spec["expose"] = all_routes());
    (0..3).for_each(|_| fail(&env, "httproutes", "PATCH", 404));
    env.run(3).await;
    env.assert_holds("HTTPRoute orders cannot be created because its CRD is not installed");
    env.settle().await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_failed_deletion_is_reported_and_retried_after_a_restart() {
    let mut env = TestEnv::formed(json!({ "expose": all_routes() })).await;
    env.edit(|spec| spec["expose"] = json!(null));
    (0..3).for_each(|_| fail(&env, "ingresses", "DELETE", 403));
    env.run(3).await;
    env.assert_holds("ExposeFailed: deleting Ingress orders failed");
    env.restart_operator();
    env.settle().await;
    assert_eq!(env.api.get(INGRESS), None);
}

#[tokio::test(start_paused = true)]
async fn the_gateways_verdict_on_the_current_route_is_reported() {
    let env = TestEnv::formed(json!({ "expose": all_routes() })).await;
    assert!(
        env.condition("RouteAccepted")
            .starts_with("False RoutePending")
    );
    let response = |status: &str, reason: &str| {
        env.change(ROUTE, |route| {
            let generation = route["metadata"]["generation"].clone();
            let accepted = json!({ "type": "Accepted", "status": status, "reason": reason, "observedGeneration": generation });
            route["status"]["parents"] = json!([{ "parentRef": { "name": "edge" }, "conditions": [accepted] }]);
        });
    };
    response("False", "UnsupportedValue");
    env.reconcile().await;
    let reported = env.condition("RouteAccepted");
    assert!(reported.starts_with("False RouteRejected") && reported.ends_with("omitTimeouts"));

    env.edit(|spec| spec["expose"]["httpRoute"]["omitTimeouts"] = json!(true));
    env.reconcile().await;
    assert!(env.api.get(ROUTE).unwrap()["spec"]["rules"][0]["timeouts"].is_null());
    assert!(
        env.condition("RouteAccepted")
            .starts_with("False RoutePending")
    );
    response("True", "Accepted");
    env.reconcile().await;
    assert!(env.is("RouteAccepted"));
}

#[tokio::test(start_paused = true)]
async fn a_load_balancer_takes_a_class_and_a_traffic_policy() {
    let balancer = json!({ "className": "example.com/nlb", "externalTrafficPolicy": "Local" });
    let env = TestEnv::formed(json!({ "expose": { "loadBalancer": balancer }, "tls": {} })).await;
    let spec = &env.api.get(BALANCER).unwrap()["spec"];
    assert_eq!(spec["loadBalancerClass"], "example.com/nlb");
    assert_eq!(spec["externalTrafficPolicy"], "Local");
}

#[tokio::test(start_paused = true)]
async fn plaintext_is_published_only_on_request_and_an_existing_route_keeps_serving() {
    let ingress = json!({ "expose": { "ingress": { "host": "db.example.com" } } });
    let balancer = json!({ "expose": { "loadBalancer": {} } });
    let service = json!({ "service": { "type": "LoadBalancer" } });
    let client = "v1/namespaces/shop/services/orders";
    for (spec, key) in [(ingress, INGRESS), (balancer, BALANCER), (service, client)] {
        let is_published = |env: &TestEnv| {
            let live = env.api.get(key);
            live.is_some_and(|live| live["spec"]["type"] != "ClusterIP")
        };
        let mut env = TestEnv::new(spec);
        env.run(20).await;
        env.assert_holds("or set spec.expose.allowPlaintext");
        assert!(env.is("Available") && !is_published(&env), "{key}");
        let planned = flower_operator::controller::preview::cluster(None, &env.object());
        assert!(planned[0].message.contains("allowPlaintext"), "{planned:?}");

        env.edit(|spec| spec["expose"]["allowPlaintext"] = json!(true));
        env.settle().await;
        assert!(is_published(&env) && !env.is("PlaintextExposed"));
        env.edit(|spec| spec["expose"]["allowPlaintext"] = json!(false));
        env.settle().await;
        assert!(is_published(&env) && env.is("PlaintextExposed") && env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ingress_keeps_its_certificate_and_a_balancer_with_tls_needs_no_permission() {
    let mut expose = all_routes();
    expose["allowPlaintext"] = json!(false);
    let mut env = TestEnv::formed(json!({ "tls": {}, "expose": expose })).await;
    assert!(env.api.get(BALANCER).is_some() && !env.is("PlaintextExposed"));
    env.edit(|spec| spec["expose"]["ingress"] = json!({ "host": "db.example.com" }));
    env.run(3).await;
    env.assert_holds("spec.expose.ingress is not applied");
    assert!(env.api.get(INGRESS).unwrap()["spec"]["tls"].is_array());
}
