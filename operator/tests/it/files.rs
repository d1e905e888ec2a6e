//! `spec.files`.

use flower_api::files::FileStoreStatus;
use flower_operator::controller::{
    build::statefulset::statefulset,
    preview::{self, EffectKind},
    validate::validate,
};
use serde_json::{Value, json};

use super::support::{
    IMAGE, flower_cluster,
    test_env::{SET, TestEnv},
};

fn bucket() -> Value {
    json!({ "store": { "url": "s3://media/orders", "region": "eu-west-1", "secretName": "media" } })
}

fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    let mut all = list.as_array().expect("a list").iter();
    all.find(|one| one["name"] == name).unwrap_or(&Value::Null)
}

#[tokio::test(start_paused = true)]
async fn a_store_reaches_the_pods_even_if_its_secret_is_missing() {
    let mut env = TestEnv::formed(json!({})).await;
    let (before, template) = (env.uids("pods"), |env: &TestEnv| {
        env.api.get(SET).unwrap()["spec"]["template"]["spec"].take()
    });
    let without = template(&env);
    env.edit(|spec| spec["files"] = bucket());
    env.settle().await;
    assert!(env.uids("pods").iter().all(|uid| !before.contains(uid)));
    let pod = template(&env);
    let container = &pod["containers"][0];
    for (name, value) in [
        ("FLOWER_FILES_URL", "s3://media/orders"),
        ("FLOWER_FILES_REGION", "eu-west-1"),
        ("FLOWER_FILES_CREDENTIALS_DIR", "/etc/flower/files"),
        ("FLOWER_FILES_GRACE_MS", "86400000"),
    ] {
        assert_eq!(named(&container["env"], name)["value"], value);
    }
    let mount = named(&container["volumeMounts"], "flower-files");
    assert!(mount["mountPath"] == "/etc/flower/files" && mount["readOnly"] == true);
    let secret = &named(&pod["volumes"], "flower-files")["secret"];
    assert!(secret["secretName"] == "media" && secret["optional"] == true);
    let unresolved = env.condition("ReferencesResolved");
    assert!(
        unresolved.contains("Secret media (spec.files.store.secretName)"),
        "{unresolved}"
    );

    env.edit(|spec| spec["files"] = Value::Null);
    env.settle().await;
    assert_eq!(template(&env), without);
}

#[test]
fn a_claim_is_writable_and_files_take_a_share_of_the_memory() {
    let cluster = |files: Value| {
        let spec = json!({ "files": files, "resources": { "limits": { "memory": "256Mi" } } });
        validate(&flower_cluster("orders", spec), IMAGE).unwrap()
    };
    let with = cluster(json!({ "store": { "url": "file:///media", "claimName": "shared" } }));
    assert!(with.memory.fixed_bytes > cluster(Value::Null).memory.fixed_bytes);
    let pod = statefulset(&with, 3).object["spec"]["template"]["spec"].take();
    let container = &pod["containers"][0];
    let url = &named(&container["env"], "FLOWER_FILES_URL")["value"];
    assert_eq!(url, "file:///etc/flower/files/media");
    assert!(named(&container["volumeMounts"], "flower-files")["readOnly"].is_null());
    let claim = &named(&pod["volumes"], "flower-files")["persistentVolumeClaim"];
    assert_eq!(claim, &json!({ "claimName": "shared" }));
}

#[test]
fn invalid_settings_are_refused() {
    let shared = json!({ "store": { "url": "file:///a", "claimName": "shared" } });
    let variable = json!([{ "name": "FLOWER_FILES_URL", "value": "file:///tmp" }]);
    for (spec, reason, text) in [
        (
            json!({ "files": { "store": { "url": "ftp://a" } } }),
            "FilesInvalid",
            "spec.files.store",
        ),
        (
            json!({ "files": { "store": { "url": "file:///a" } } }),
            "FilesInvalid",
            "claimName",
        ),
        (
            json!({ "files": { "store": bucket()["store"], "grace": "1s" } }),
            "FilesInvalid",
            "1h",
        ),
        (
            json!({ "files": shared, "backup": shared }),
            "FilesInvalid",
            "claim shared",
        ),
        (
            json!({ "pod": { "env": variable } }),
            "EnvironmentReserved",
            "FLOWER_FILES_URL",
        ),
    ] {
        let refusal = validate(&flower_cluster("orders", spec), IMAGE).expect_err(text);
        assert_eq!(refusal.reason.name(), reason);
        assert!(refusal.message.contains(text), "{}", refusal.message);
    }
}

#[test]
fn a_preview_warns_of_another_store_but_not_of_other_credentials() {
    let live = flower_cluster("orders", json!({ "files": bucket() }));
    for (field, value, kind) in [
        ("url", "s3://other", EffectKind::DataAtRisk),
        ("secretName", "rotated", EffectKind::Restart),
    ] {
        let mut files = bucket();
        files["store"][field] = json!(value);
        let wanted = flower_cluster("orders", json!({ "files": files }));
        assert_eq!(preview::cluster(Some(&live), &wanted)[0].kind, kind);
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_says_why_uploads_fail() {
    let mut env = TestEnv::formed(json!({ "files": bucket() })).await;
    let status = |folder_taken, error: Option<&str>| FileStoreStatus {
        folder_taken,
        error: error.map(Into::into),
    };
    for (report, expected) in [
        (Some(status(false, None)), "True FolderOwned"),
        (
            Some(status(false, Some("denied"))),
            "False FileStoreFailed: denied",
        ),
        (
            Some(status(true, Some("same id"))),
            "False FolderTaken: same id",
        ),
        (None, "False FolderTaken"),
    ] {
        env.nodes.0.lock().files = report;
        env.reconcile().await;
        let condition = env.condition("FileStoreReady");
        assert!(condition.starts_with(expected), "{condition}");
    }
    assert!(env.published("FolderTaken"));
    env.edit(|spec| spec["files"] = Value::Null);
    env.settle().await;
    let conditions = env.status().conditions;
    assert!(
        conditions
            .iter()
            .all(|condition| condition.type_ != "FileStoreReady")
    );
}
