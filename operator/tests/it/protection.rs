//! `spec.deletionProtection`: the chart's policy, and the condition that says whether it is in force.

use serde_json::{Value, json};

use super::support::{
    policy::Change,
    tenants::{Fleet, wait},
    test_env::{ROOT, TestEnv},
};

#[test]
fn the_policy_refuses_only_the_deletion_of_a_protected_object_and_the_probe() {
    let object = |spec: Value| json!({ "metadata": { "name": "orders" }, "spec": spec });
    let protected = object(json!({ "deletionProtection": true }));
    let unprotected = object(json!({ "deletionProtection": false }));
    let mut probe = protected.clone();
    probe["metadata"]["annotations"] = json!({ "flowerdb.dev/deletion-probe": "true" });
    let bare = json!({ "metadata": { "name": "orders" } });
    for (old, new, dry_run, namespace_terminating, refused) in [
        (&protected, &Value::Null, false, false, true),
        (&protected, &Value::Null, false, true, false),
        (&unprotected, &Value::Null, false, false, false),
        (&object(json!({})), &Value::Null, false, false, false),
        (&bare, &Value::Null, false, false, false),
        (&protected, &unprotected, false, false, false),
        (&protected, &unprotected, true, false, false),
        (&protected, &probe, true, false, true),
        (&protected, &probe, false, false, false),
    ] {
        let change = Change {
            old,
            new: new.clone(),
            dry_run,
            namespace_terminating,
        };
        assert_eq!(change.denial().is_some(), refused, "{old} to {new}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_reported_as_protected_only_while_the_policy_is_in_force() {
    let mut env = TestEnv::formed(json!({})).await;
    let pods = env.uids("pods");
    env.edit(|spec| spec["deletionProtection"] = json!(true));
    for (paused, installed, expected) in [
        (false, false, "False NotEnforced: nothing enforces"),
        (false, true, "True Enforced"),
        (true, false, "False NotEnforced"),
        (false, true, "True Enforced"),
    ] {
        env.edit(|spec| spec["paused"] = json!(paused));
        env.api.0.lock().deletion_policy = installed;
        env.run(2).await;
        let reported = env.condition("DeletionProtected");
        assert!(reported.starts_with(expected), "{reported}");
    }
    assert!(env.api.get(ROOT).unwrap()["metadata"]["annotations"].is_null());
    env.edit(|spec| spec["deletionProtection"] = json!(false));
    env.settle().await;
    let conditions = env.status().conditions;
    assert!(
        conditions
            .iter()
            .all(|one| one.type_ != "DeletionProtected")
    );
    assert_eq!(env.uids("pods"), pods);
}

#[tokio::test(start_paused = true)]
async fn all_protected_tenants_follow_the_policy() {
    let fleet = Fleet::with_groups(1).await;
    let reason = |name: &str| {
        let object = fleet.object(name);
        let mut all = object["status"]["conditions"].as_array().unwrap().iter();
        let found = all.find(|one| one["type"] == "DeletionProtected");
        found.map_or(Value::Null, |one| one["reason"].clone())
    };
    for (name, protected) in [("acme", true), ("bolt", true), ("cork", false)] {
        fleet.declare(name, json!({ "deletionProtection": protected }));
    }
    for (installed, expected) in [
        (false, "NotEnforced"),
        (true, "Enforced"),
        (false, "NotEnforced"),
    ] {
        fleet.env.api.0.lock().deletion_policy = installed;
        wait(150).await;
        let reasons = ["acme", "bolt", "cork"].map(reason);
        assert_eq!(json!(reasons), json!([expected, expected, null]));
        let series = r#"flower_operator_objects_unprotected{flower_cluster="orders",kind="FlowerPartition",namespace="shop"} 2"#;
        assert_eq!(fleet.env.ctx.metrics.text().contains(series), !installed);
    }
}
