//! A ServiceAccount that the user provides.

use serde_json::json;

use super::support::test_env::TestEnv;

fn create(env: &TestEnv, name: &str) -> String {
    let key = format!("v1/namespaces/shop/serviceaccounts/{name}");
    let account =
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": name } });
    env.api.put(&key, account);
    key
}

#[tokio::test(start_paused = true)]
async fn an_existing_account_is_used_unchanged_and_a_missing_one_restarts_nothing() {
    let mut env = TestEnv::new(json!({}));
    let key = create(&env, "orders");
    let account = env.api.get(&key);
    env.run(2).await;
    env.assert_holds("spec.pod.serviceAccountName");
    env.edit(|spec| spec["pod"] = json!({ "serviceAccountName": "orders" }));
    env.settle().await;

    let pods = env.uids("pods");
    env.edit(|spec| spec["pod"] = json!({ "serviceAccountName": "cloud" }));
    env.run(5).await;
    assert!(
        env.condition("ReferencesResolved")
            .starts_with("False ServiceAccountMissing")
    );
    assert_eq!(env.uids("pods"), pods);
    create(&env, "cloud");
    env.settle().await;
    assert_eq!(env.template()["spec"]["serviceAccountName"], "cloud");
    assert_eq!(env.api.get(&key), account);
}
