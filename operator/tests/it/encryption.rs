//! `spec.backup.encryption`, and the stores of earlier backups.

use flower_operator::controller::build::statefulset::statefulset;
use serde_json::{Value, json};

use super::{
    backup::{archive, store},
    restores::{KEY, declare},
    support::{
        tenants::{Fleet, wait},
        test_env::TestEnv,
        validated,
    },
};

fn encrypted() -> Value {
    json!({ "store": store(), "encryption": { "secretName": "keys" } })
}

fn report(env: &TestEnv, encryption: Value) {
    let backup = &mut env.nodes.0.lock().backup;
    backup.error = encryption["error"].as_str().map(Into::into);
    backup.encryption = Some(serde_json::from_value(encryption).expect("a status"));
}

#[test]
fn pods_start_without_their_keys_and_list_each_claim_once() {
    let claim = |path: &str| json!({ "url": format!("file:///{path}"), "claimName": "nfs" });
    let spec = json!({
        "backup": {
            "store": claim("new"), "encryption": { "secretName": "new-keys" },
            "previousStores": [
                { "store": claim("old") },
                { "store": store(), "encryption": { "secretName": "old-keys" } },
            ],
        },
        "restore": { "store": store(), "encryption": { "secretName": "source-keys" } },
    });
    let set = statefulset(&validated("orders", spec), 3).object;
    let pod = &set["spec"]["template"]["spec"];
    let find = |list: &Value, field: &str, value: &Value| {
        let mut items = list.as_array().expect("a list").iter();
        items
            .find(|item| item[field] == *value)
            .expect(field)
            .clone()
    };
    let volume = |path: &str| {
        let mount = find(
            &pod["containers"][0]["volumeMounts"],
            "mountPath",
            &json!(path),
        );
        assert_eq!(mount["readOnly"], true, "{path}");
        find(&pod["volumes"], "name", &mount["name"])
    };
    for (path, secret) in [
        ("/etc/flower/backup-keys", "new-keys"),
        ("/etc/flower/restore-keys", "source-keys"),
        ("/etc/flower/previous-1", "s3"),
        ("/etc/flower/previous-1-keys", "old-keys"),
    ] {
        assert_eq!(
            volume(path)["secret"],
            json!({ "secretName": secret, "optional": true })
        );
    }
    assert_eq!(volume("/etc/flower/previous-0")["name"], "backup");
    assert_eq!(set.to_string().matches("claimName").count(), 1);
    let variable = find(
        &pod["containers"][0]["env"],
        "name",
        &json!("FLOWER_BACKUP_KEYS_FILE"),
    );
    assert_eq!(variable["value"], "/etc/flower/backup-keys/keys");
}

#[tokio::test(start_paused = true)]
async fn a_key_is_listed_until_no_group_needs_it() {
    let mut env = TestEnv::new(json!({ "replicas": 1, "backup": encrypted() }));
    env.add_group();
    env.settle().await;
    assert!(
        env.condition("ReferencesResolved")
            .contains("backup.encryption.secretName")
    );
    let second = &env.others[0];
    let needed =
        |ids: &[&str]| Value::from_iter(ids.iter().map(|id| json!({ "id": id, "lastUsedMs": 1 })));
    archive(&env, 600, 10);
    archive(second, 600, 10);
    report(
        &env,
        json!({ "keys": ["b", "a"], "needed": needed(&["b"]) }),
    );
    for (reported, expected) in [
        (json!({ "keys": ["b", "a"] }), json!({ "keys": ["b", "a"] })),
        (
            json!({ "keys": ["b"], "needed": needed(&["plaintext", "a"]) }),
            json!({ "keys": ["b", "a"], "neededKeys": ["b", "plaintext", "a"], "missingKeys": ["a"] }),
        ),
        // A new leader has not read the archive yet.
        (
            json!({ "keys": ["b", "a"] }),
            json!({ "keys": ["b", "a"], "neededKeys": ["b", "plaintext", "a"] }),
        ),
        (
            json!({ "keys": ["b", "a"], "needed": needed(&["b"]) }),
            json!({ "keys": ["b", "a"], "neededKeys": ["b"] }),
        ),
    ] {
        report(second, reported);
        env.reconcile().await;
        assert_eq!(json!(env.status())["backup"]["encryption"], expected);
        assert!(env.is("Archiving"));
    }
    report(second, json!({ "error": "no backup key" }));
    env.reconcile().await;
    assert_eq!(
        env.condition("Archiving"),
        "False BackupKeyMissing: group 1: no backup key"
    );
    assert!(env.published("BackupKeyMissing") && env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_names_the_previous_stores_once_the_pods_have_them() {
    let mut env = TestEnv::new(json!({ "replicas": 1, "backup": { "store": store() } }));
    env.settle().await;
    let previous = json!([{ "store": store(), "encryption": { "secretName": "old-keys" } }]);
    env.edit(|spec| spec["backup"]["previousStores"] = previous);
    let mut fleet = Fleet::start(env).await;
    fleet.create("acme", 0, 1);
    declare(&fleet, json!({ "sourceClusterId": "earlier" }));
    wait(30).await;
    let status = |fleet: &Fleet| fleet.env.api.get(KEY).expect("the restore")["status"].take();
    assert!(
        status(&fleet)["message"]
            .to_string()
            .contains("previousStores")
    );
    assert_eq!(fleet.calls(), [""; 0]);

    fleet.env.settle().await;
    wait(600).await;
    assert_eq!(status(&fleet)["phase"], "Completed");
    let searched = fleet.catalog.lock().operations.searched.clone();
    assert_eq!(searched["source"], "earlier");
    assert_eq!(
        searched["stores"][0]["credentialsDir"],
        "/etc/flower/previous-0"
    );
    assert_eq!(
        searched["stores"][0]["keysFile"],
        "/etc/flower/previous-0-keys/keys"
    );
}
