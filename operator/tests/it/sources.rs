//! The Secrets of `spec.app.envFrom`, and the values that active bundles need from them.

use flower_api::report::VariableStatus;
use serde_json::{Value, json};

use super::support::test_env::TestEnv;

fn sources(names: &[&str]) -> Value {
    Value::from_iter(
        names
            .iter()
            .map(|name| json!({ "secretRef": { "name": name } })),
    )
}

fn mounted(env: &TestEnv) -> Vec<String> {
    let volumes = env.template()["spec"]["volumes"].take();
    let mut volumes = volumes.as_array().unwrap().iter();
    let volume = volumes.find(|one| one["name"] == "app-env");
    let all = volume.and_then(|one| one["projected"]["sources"].as_array());
    let names = all.into_iter().flatten().map(|one| &one["secret"]["name"]);
    names
        .map(|name| name.as_str().unwrap().to_owned())
        .collect()
}

fn report(env: &TestEnv, required: &[&str], missing: &[&str]) {
    let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    env.nodes.0.lock().variables = Some(VariableStatus {
        required: owned(required),
        missing: owned(missing),
    });
}

async fn with_secrets() -> TestEnv {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let app = json!({ "bundle": bundle, "envFrom": sources(&["mail", "pay"]) });
    let mut env = TestEnv::new(json!({ "app": app }));
    for (name, key) in [("mail", "MAIL"), ("pay", "PAY"), ("pay2", "PAY")] {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "data": { key: "eA==" },
        });
        env.api
            .put(&format!("v1/namespaces/shop/secrets/{name}"), secret);
    }
    env.bundle("first");
    env.settle().await;
    env
}

#[tokio::test(start_paused = true)]
async fn a_source_stays_mounted_while_an_active_bundle_needs_it() {
    type Change = fn(&mut Value);
    let changes: [(Change, &[&str]); 2] = [
        (|spec| spec["app"]["envFrom"] = sources(&["pay"]), &["pay"]),
        (|spec| spec["app"] = Value::Null, &[]),
    ];
    for (change, remaining) in changes {
        let mut env = with_secrets().await;
        report(&env, &["MAIL", "PAY"], &[]);
        let pods = env.uids("pods");
        env.edit(change);
        env.settle().await;
        assert_eq!(env.uids("pods"), pods);
        assert_eq!(env.status().app.unwrap().retained_sources[0], "Secret mail");
        assert!(env.is("Ready") && env.published("SourceRetained"));
        report(&env, &[], &[]);
        env.settle().await;
        assert_eq!(mounted(&env), remaining);
        assert!(env.status().app.unwrap().retained_sources.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_released_source_does_not_return_while_no_member_responds() {
    let mut env = with_secrets().await;
    report(&env, &["PAY"], &[]);
    // The pods keep the source that the template has dropped.
    env.reject_pods(true);
    env.edit(|spec| spec["app"]["envFrom"] = sources(&["pay"]));
    env.run(3).await;
    (0..3).for_each(|at| env.node(at, |node| node.reachable = false));
    env.run(3).await;
    assert_eq!(mounted(&env), ["pay"]);
    assert!(!env.published("SourceRetained"));
}

#[tokio::test(start_paused = true)]
async fn a_source_goes_at_once_if_another_has_its_keys() {
    let mut env = with_secrets().await;
    report(&env, &["MAIL", "PAY"], &[]);
    env.edit(|spec| spec["app"]["envFrom"] = sources(&["mail", "pay2"]));
    env.run(1).await;
    assert_eq!(mounted(&env), ["mail", "pay2"]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_value_is_named_in_a_condition() {
    let mut env = with_secrets().await;
    report(&env, &["MAIL", "PAY"], &["PAY"]);
    env.settle().await;
    let condition = env.condition("ReferencesResolved");
    assert!(
        condition.starts_with("False VariableMissing") && condition.contains("for PAY,"),
        "{condition}"
    );
    assert!(env.published("VariableMissing"));
    report(&env, &["MAIL", "PAY"], &[]);
    env.settle().await;
    assert!(env.is("ReferencesResolved"));
}
