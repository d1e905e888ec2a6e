//! `spec.backup.encryption`, and the stores of earlier backups.

use flower_operator::controller::build::statefulset::statefulset;
use serde_json::{Value, json};

use super::{
    backup::{archive, store},
    restores::{KEY, declare},
    support::{
        tenants::{Fleet, wait},
        validated,
        world::{SET, World},
    },
};

fn encrypted() -> Value {
    json!({ "store": store(), "encryption": { "secretName": "keys" } })
}

fn report(world: &World, encryption: Value) {
    let backup = &mut world.nodes.0.lock().backup;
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
async fn nodes_that_cannot_encrypt_send_plaintext_only_where_they_already_do() {
    let mut world = World::formed(json!({ "backup": { "store": store() } })).await;
    let template =
        |world: &World| world.api.get(SET).expect("the set")["spec"]["template"].to_string();
    let before = template(&world);
    world.edit(|spec| spec["backup"] = encrypted());
    world.run(3).await;
    world.assert_holds("UpgradeRequired");
    assert_eq!(template(&world), before);
    world.edit(|spec| spec["backup"]["store"]["url"] = json!("s3://bucket/encrypted"));
    world.run(1).await;
    assert!(!template(&world).contains("FLOWER_BACKUP_URL"));
    world.nodes.0.lock().backup.can_encrypt = true;
    world.run(1).await;
    assert!(template(&world).contains("FLOWER_BACKUP_KEYS_FILE"));
}

#[tokio::test(start_paused = true)]
async fn a_key_is_listed_until_no_group_needs_it() {
    let mut world = World::new(json!({ "replicas": 1, "backup": encrypted() }));
    world.add_group();
    world.settle().await;
    assert!(
        world
            .condition("ReferencesResolved")
            .contains("backup.encryption.secretName")
    );
    let second = &world.others[0];
    let needed =
        |ids: &[&str]| Value::from_iter(ids.iter().map(|id| json!({ "id": id, "lastUsedMs": 1 })));
    archive(&world, 600, 10);
    archive(second, 600, 10);
    report(
        &world,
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
        world.pass().await;
        assert_eq!(json!(world.status())["backup"]["encryption"], expected);
        assert!(world.is("Archiving"));
    }
    report(second, json!({ "error": "no backup key" }));
    world.pass().await;
    assert_eq!(
        world.condition("Archiving"),
        "False BackupKeyMissing: group 1: no backup key"
    );
    assert!(world.published("BackupKeyMissing") && world.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_names_the_previous_stores_once_the_pods_have_them() {
    let mut world = World::new(json!({ "replicas": 1, "backup": { "store": store() } }));
    world.settle().await;
    let previous = json!([{ "store": store(), "encryption": { "secretName": "old-keys" } }]);
    world.edit(|spec| spec["backup"]["previousStores"] = previous);
    let mut fleet = Fleet::start(world).await;
    fleet.create("acme", 0, 1);
    declare(&fleet, json!({ "sourceClusterId": "earlier" }));
    wait(30).await;
    let status = |fleet: &Fleet| fleet.world.api.get(KEY).expect("the restore")["status"].take();
    assert!(
        status(&fleet)["message"]
            .to_string()
            .contains("previousStores")
    );
    assert_eq!(fleet.calls(), [""; 0]);

    fleet.world.settle().await;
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
