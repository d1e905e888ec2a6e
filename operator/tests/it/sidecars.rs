//! The containers, volumes and stop delay of `spec.pod`.

use flower_operator::controller::{build::statefulset::statefulset, validate::validate};
use serde_json::{Value, json};

use super::support::{
    IMAGE, flower_cluster,
    test_env::{SET, TestEnv, pod},
};

/// A `spec.pod` with one sidecar that has these fields.
fn sidecar(mut fields: Value) -> Value {
    fields["image"] = json!("agent:1");
    if fields["name"].is_null() {
        fields["name"] = json!("agent");
    }
    json!({ "sidecars": [fields] })
}

/// A `spec.pod` with a volume that the database container mounts.
fn mounted(name: &str, path: &str) -> Value {
    json!({
        "volumes": [{ "name": name, "emptyDir": {} }],
        "volumeMounts": [{ "name": name, "mountPath": path }],
    })
}

#[track_caller]
fn assert_refused(pod: &Value, reason: &str, text: &str) {
    let object = flower_cluster("orders", json!({ "pod": pod }));
    let refusal = validate(&object, IMAGE).expect_err(&pod.to_string());
    assert_eq!(refusal.reason.name(), reason, "{pod}");
    assert!(refusal.message.contains(text), "{}", refusal.message);
}

fn template(env: &TestEnv) -> Value {
    env.api.get(SET).unwrap()["spec"]["template"]["spec"].take()
}

#[tokio::test(start_paused = true)]
async fn containers_and_volumes_are_added_by_one_rolling_restart() {
    let mut env = TestEnv::formed(json!({})).await;
    let before = env.uids("pods");
    let mut given = mounted("shared", "/mnt/shared");
    given["initContainers"] = json!([{ "name": "setup", "image": "setup:1" }]);
    given["sidecars"] = sidecar(json!({
        "resources": { "limits": { "memory": "0.5Gi" } },
        "volumeMounts": [{ "name": "data", "mountPath": "/data", "readOnly": true }],
    }))["sidecars"]
        .take();
    given["stopDelaySeconds"] = json!(30);
    env.edit(|spec| spec["pod"] = given);
    env.settle().await;
    let restarted = env.uids("pods");
    assert!(restarted.iter().all(|uid| !before.contains(uid)));
    let pod = template(&env);
    let (setup, agent) = (&pod["initContainers"][0], &pod["initContainers"][1]);
    assert!(setup["name"] == "setup" && setup["restartPolicy"].is_null());
    assert_eq!(agent["restartPolicy"], "Always");
    assert_eq!(agent["securityContext"]["capabilities"]["drop"][0], "ALL");
    assert_eq!(pod["terminationGracePeriodSeconds"], 85);
    let database = pod["containers"].to_string();
    assert!(database.contains("/mnt/shared"));
    assert!(database.contains(r#"{"name":"FLOWER_STOP_GRACE_MS","value":"30000"}"#));
    assert!(env.is("SidecarsHealthy"));

    env.edit(|spec| spec["pod"]["sidecars"][0]["resources"]["limits"]["memory"] = json!("512Mi"));
    env.settle().await;
    assert_eq!(env.uids("pods"), restarted);
}

#[test]
fn every_name_port_and_path_that_any_setting_adds_is_refused() {
    let store = |claim: &str| json!({ "url": "file:///shop", "claimName": claim });
    let jwt =
        json!({ "issuer": "https://id.example", "audience": "shop", "keysSecretName": "keys" });
    let spec = json!({
        "tls": {}, "endUsers": { "jwt": jwt },
        "backup": { "store": store("new") }, "restore": { "store": store("old") },
        "app": {
            "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } },
            "envFrom": [{ "secretRef": { "name": "env" } }],
            "egress": { "caBundle": { "configMapName": "ca" } },
        },
    });
    let cluster = validate(&flower_cluster("orders", spec), IMAGE).unwrap();
    let set = statefulset(&cluster, 3).object;
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    let mounts = container["volumeMounts"].as_array().unwrap();
    assert!(mounts.len() >= 8, "{mounts:?}");
    for mount in mounts {
        let [name, path] = ["name", "mountPath"].map(|field| mount[field].as_str().unwrap());
        assert_refused(&mounted(name, "/mnt/own"), "PodConflict", "reserved");
        let parent = &path[..=path.rfind('/').unwrap()];
        for path in [path, parent, &format!("{path}/sub"), &format!("/{path}/.")] {
            assert_refused(&mounted("own", path), "PodConflict", "overlaps");
        }
    }
    for port in container["ports"].as_array().unwrap() {
        let by_number = json!({ "containerPort": port["containerPort"] });
        for port in [
            by_number,
            json!({ "name": port["name"], "containerPort": 9000 }),
        ] {
            assert_refused(
                &sidecar(json!({ "ports": [port] })),
                "PodConflict",
                "choose another",
            );
        }
    }
    assert_refused(
        &sidecar(json!({ "name": container["name"] })),
        "PodConflict",
        "rename",
    );
}

#[test]
fn other_mistakes_are_refused_with_the_field() {
    let mount =
        |name: &str| sidecar(json!({ "volumeMounts": [{ "name": name, "mountPath": "/x" }] }));
    let volume =
        |source: &str, value: Value| json!({ "volumes": [{ "name": "own", source: value }] });
    let probed =
        json!({ "name": "setup", "image": "a", "livenessProbe": { "tcpSocket": { "port": 80 } } });
    let data_claim = volume(
        "persistentVolumeClaim",
        json!({ "claimName": "data-orders-g0-1" }),
    );
    for (pod, reason, text) in [
        (
            mount("data"),
            "PodConflict",
            "sidecars[agent].volumeMounts[data]: only the database",
        ),
        (mount("tls"), "PodInvalid", "no such volume"),
        (mounted("own", "/mnt/../tmp"), "PodInvalid", "absolute path"),
        (data_claim, "PodConflict", "holds a member's data"),
        (
            volume("secret", json!({ "secretName": "orders-pki" })),
            "PodConflict",
            "the CA's key",
        ),
        (
            json!({ "initContainers": [probed] }),
            "PodInvalid",
            "has a probe",
        ),
        (
            sidecar(json!({ "resources": { "limits": { "cpu": "lots" } } })),
            "QuantityInvalid",
            "lots",
        ),
        (
            json!({ "stopDelaySeconds": 600 }),
            "PodInvalid",
            "from 5 to 50",
        ),
    ] {
        assert_refused(&pod, reason, text);
    }
}

#[tokio::test(start_paused = true)]
async fn no_member_is_stopped_while_a_container_or_volume_lacks_its_source() {
    let volume =
        |source: &str, value: Value| json!({ "volumes": [{ "name": "own", source: value }] });
    let claim = volume("persistentVolumeClaim", json!({ "claimName": "typo" }));
    let projected = json!({ "sources": [{ "configMap": { "name": "typo" } }] });
    for (given, resource) in [
        (
            sidecar(json!({ "envFrom": [{ "secretRef": { "name": "typo" } }] })),
            "secrets",
        ),
        (volume("secret", json!({ "secretName": "typo" })), "secrets"),
        (volume("projected", projected), "configmaps"),
        (claim, "persistentvolumeclaims"),
    ] {
        let mut env = TestEnv::formed(json!({})).await;
        let before = env.uids("pods");
        env.edit(|spec| spec["pod"] = given);
        env.run(6).await;
        env.assert_holds("ReferenceMissing");
        env.assert_holds("typo (spec.pod.");
        let key = format!("v1/namespaces/shop/{resource}/typo");
        let mut object = json!({ "metadata": { "name": "typo" } });
        if resource == "persistentvolumeclaims" {
            object["status"] = json!({ "phase": "Bound" });
            object["spec"] = json!({ "accessModes": ["ReadWriteOnce"] });
            env.api.put(&key, object.clone());
            env.run(6).await;
            env.assert_holds("needs the access mode ReadWriteMany");
            object["spec"] = json!({ "accessModes": ["ReadWriteMany"] });
        }
        assert_eq!(env.uids("pods"), before);
        env.api.put(&key, object);
        env.settle().await;
        assert!(env.uids("pods").iter().all(|uid| !before.contains(uid)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_resize_restarts_the_pod_only_if_the_qos_class_of_the_whole_pod_changes() {
    let guaranteed = json!({ "limits": { "cpu": 1, "memory": "512Mi" } });
    for (resources, restart) in [(json!({}), false), (guaranteed.clone(), true)] {
        let pod = sidecar(json!({ "resources": resources }));
        let mut env = TestEnv::sizable(json!({ "resources": guaranteed, "pod": pod })).await;
        let before = env.uids("pods");
        env.edit(|spec| spec["resources"]["requests"] = json!({ "cpu": "500m" }));
        env.settle().await;
        assert_eq!(env.uids("pods") != before, restart);
        assert_eq!(env.published("PodResized"), !restart);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_sidecar_is_named() {
    let env = TestEnv::formed(json!({ "pod": sidecar(json!({})) })).await;
    env.change(&pod(1), |pod| {
        pod["status"]["initContainerStatuses"] = json!([{
            "name": "agent", "ready": false, "restartCount": 4, "image": "", "imageID": "",
            "state": { "waiting": { "reason": "CrashLoopBackOff" } },
        }]);
    });
    env.reconcile().await;
    let reported = env.condition("SidecarsHealthy");
    let expected = "False ContainerFailing: container agent of pod orders-g0-1 is waiting with CrashLoopBackOff";
    assert!(reported.starts_with(expected), "{reported}");
    env.change(&pod(1), |pod| {
        pod["status"]["initContainerStatuses"][0]["state"] =
            json!({ "terminated": { "exitCode": 0 } });
    });
    env.reconcile().await;
    assert!(
        env.condition("SidecarsHealthy")
            .contains("has exited with code 0")
    );
}
