//! `spec.networkPolicy`. The cluster test of the same name checks enforcement.

use serde_json::json;

use super::support::test_env::TestEnv;

const POLICY: &str = "networking.k8s.io/v1/namespaces/shop/networkpolicies/orders";

#[tokio::test(start_paused = true)]
async fn an_empty_list_admits_nobody_and_the_policy_follows_the_spec() {
    let mut env = TestEnv::formed(json!({ "networkPolicy": { "clients": [] } })).await;
    let policy = env.api.get(POLICY).expect("the policy");
    let rules = policy["spec"]["ingress"].as_array().expect("rules");
    assert_eq!(rules.len(), 2);
    assert!(
        rules
            .iter()
            .all(|rule| rule["from"][0]["podSelector"]["matchLabels"].is_object())
    );
    env.edit(|spec| spec["networkPolicy"] = json!(null));
    env.settle().await;
    assert_eq!(env.api.get(POLICY), None);
}

#[tokio::test(start_paused = true)]
async fn a_users_policy_of_the_same_name_is_left_alone() {
    let mut env = TestEnv::new(json!({}));
    env.api
        .put(POLICY, json!({ "metadata": { "name": "orders" } }));
    env.settle().await;
    assert!(env.is("Ready") && env.api.get(POLICY).is_some());
}
