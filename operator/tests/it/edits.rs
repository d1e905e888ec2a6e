//! Edits of a StatefulSet's pod template. The fake API server has no owners of fields, so the cluster
//! test `surprises` checks what remains in the template.

use serde_json::{Value, json};

use super::support::test_env::TestEnv;

const SET: &str = "apps/v1/namespaces/shop/statefulsets/orders-g0";

/// As `kubectl set env` does.
fn set_env(env: &TestEnv, name: &str) {
    env.change(SET, |set| {
        let variables = &mut set["spec"]["template"]["spec"]["containers"][0]["env"];
        variables
            .as_array_mut()
            .unwrap()
            .push(json!({ "name": name, "value": "1" }));
        let mut manager = set["metadata"]["managedFields"]
            .get(0)
            .cloned()
            .unwrap_or_default();
        manager["manager"] = json!("kubectl-set");
        let containers = &mut manager["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:containers"];
        containers[r#"k:{"name":"flower"}"#]["f:env"][format!(r#"k:{{"name":"{name}"}}"#)] =
            json!({ ".": {}, "f:name": {}, "f:value": {} });
        set["metadata"]["managedFields"] = Value::Array(vec![manager]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_new_edit_is_told_from_one_before_the_upgrade() {
    let mut env = TestEnv::formed(json!({})).await;
    let pods = env.uids("pods");
    set_env(&env, "EARLIER");
    env.change(SET, |set| {
        let annotations = set["metadata"]["annotations"].as_object_mut().unwrap();
        annotations.remove("flowerdb.dev/kept-edits").unwrap();
    });
    env.settle().await;
    set_env(&env, "LATER");
    env.settle().await;
    assert_eq!(env.uids("pods"), pods);
    for (reason, name) in [("EditKept", "EARLIER"), ("EditUndone", "LATER")] {
        let notes = env.notes(reason);
        let path = format!("(spec.containers[flower].env[{name}])");
        assert!(notes.len() == 1 && notes[0].contains(&path), "{notes:?}");
    }
}
