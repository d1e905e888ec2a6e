//! Mistakes in the spec or its surroundings: each has a condition that names the object, and a metric.

use flower_api::report::SnapshotProgress;
use flower_operator::controller::reconciliation::End;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::support::test_env::{TestEnv, claim, pod};

fn merge(env: &TestEnv, change: &Value) {
    env.edit(|spec| {
        for (field, value) in change.as_object().expect("an object") {
            spec[field] = value.clone();
        }
    });
}

/// The values of a condition's series, as `REASON VALUE`.
fn series(env: &TestEnv, condition: &str) -> Vec<String> {
    let prefix = format!(
        r#"flower_operator_cluster_condition{{condition="{condition}",flower_cluster="orders",namespace="shop",reason=""#
    );
    let text = env.ctx.metrics.text();
    let values = text.lines().filter_map(|line| line.strip_prefix(&prefix));
    values.map(|rest| rest.replace("\"}", "")).collect()
}

#[track_caller]
fn assert_reports(env: &TestEnv, condition: &str, start: &str, text: &str) {
    let reported = env.condition(condition);
    assert!(
        reported.starts_with(start) && reported.contains(text),
        "{reported}"
    );
    let (status, reason) = start.split_once(' ').expect("a status and a reason");
    assert_eq!(
        series(env, condition),
        [format!("{reason} {}", u8::from(status == "True"))]
    );
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_is_named_in_a_condition() {
    let jwt =
        json!({ "issuer": "https://id.example", "audience": "shop", "keysSecretName": "typo" });
    let bundle = json!({ "configMapKeyRef": { "name": "typo", "key": "app.js" } });
    for (change, reason, text) in [
        (
            json!({ "tls": { "secretName": "typo" } }),
            "SecretMissing",
            "Secret typo (spec.tls.",
        ),
        (
            json!({ "auth": { "secretName": "typo" } }),
            "SecretMissing",
            "Secret typo (spec.auth.",
        ),
        (
            json!({ "endUsers": { "jwt": jwt } }),
            "SecretMissing",
            "Secret typo (spec.endUsers.",
        ),
        (
            json!({ "backup": { "store": { "url": "s3://b/p", "secretName": "typo" } } }),
            "SecretMissing",
            "Secret typo (spec.backup.",
        ),
        (
            json!({ "app": { "bundle": bundle } }),
            "ConfigMapMissing",
            "ConfigMap typo",
        ),
    ] {
        let mut env = TestEnv::new(change);
        env.run(15).await;
        assert_reports(&env, "ReferencesResolved", &format!("False {reason}"), text);
        assert!(env.published(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_keys_leave_the_cluster_ready_and_the_condition_follows_the_secret() {
    let jwt =
        json!({ "issuer": "https://id.example", "audience": "shop", "keysSecretName": "jwt" });
    let env = TestEnv::formed(json!({ "endUsers": { "jwt": jwt } })).await;
    for (key, expected) in [("other", "False KeyMissing"), ("keys", "True Resolved")] {
        let secret = json!({ "metadata": { "name": "jwt" }, "data": { key: "e30=" } });
        env.api.put("v1/namespaces/shop/secrets/jwt", secret);
        env.reconcile().await;
        assert_reports(&env, "ReferencesResolved", expected, "");
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_bundle_and_a_refused_spec_are_metrics() {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut env = TestEnv::new(json!({ "app": { "bundle": bundle } }));
    env.bundle("a syntax error");
    env.settle().await;
    assert_reports(&env, "AppDeployed", "False BundleRefused", "ConfigMap app");
    let sources = json!([{ "secretRef": { "name": "typo" } }]);
    merge(
        &env,
        &json!({ "app": { "bundle": bundle, "envFrom": sources } }),
    );
    env.reconcile().await;
    assert_reports(
        &env,
        "ReferencesResolved",
        "False SecretMissing",
        "Secret typo (spec.app.envFrom",
    );
    merge(&env, &json!({ "replicas": 4 }));
    env.reconcile().await;
    assert_reports(&env, "Accepted", "False ReplicasInvalid", "spec.replicas");
    merge(
        &env,
        &json!({ "replicas": 3, "app": { "bundle": bundle, "egress": { "allow": ["10.0.0.0/33"] } } }),
    );
    env.reconcile().await;
    assert_reports(&env, "Accepted", "False EgressInvalid", "10.0.0.0/33");
    let egress = json!({ "allow": [], "deny": ["https://example.org"] });
    merge(
        &env,
        &json!({ "app": { "bundle": bundle, "egress": egress } }),
    );
    env.reconcile().await;
    assert_reports(&env, "Accepted", "False EgressInvalid", "egress.deny");
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_partitions_reject_is_deployed_only_with_allow_partial() {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut env = TestEnv::new(json!({ "app": { "bundle": bundle } }));
    env.bundle("a stricter schema");
    env.run(30).await;
    assert_reports(
        &env,
        "AppDeployed",
        "False PartitionsRejected",
        "acme: a row lacks 'total'",
    );
    assert!(env.published("PartitionsRejected") && !env.published("AppDeployed"));
    assert_eq!(env.calls("validate").len(), 1);
    // A retry takes several passes, which must not reset the alert.
    env.restart_operator();
    env.nodes.0.lock().importing = true;
    env.run(2).await;
    assert_reports(&env, "AppDeployed", "False PartitionsRejected", "acme");
    env.nodes.0.lock().importing = false;
    env.restart_operator();
    env.edit(|spec| spec["app"]["allowPartial"] = json!(true));
    env.settle().await;
    assert!(env.is("AppDeployed"));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_class_is_named_and_its_unbound_claims_follow_a_correction() {
    let mut env = TestEnv::sizable(json!({})).await;
    merge(&env, &json!({ "storage": { "storageClassName": "typo" } }));
    env.run(2).await;
    assert_reports(
        &env,
        "ReferencesResolved",
        "False StorageClassMissing",
        "StorageClass typo",
    );

    for wrong in [
        json!({ "size": "2Gi", "storageClassName": "typo" }),
        json!({ "size": "20Ti" }),
    ] {
        let mut env = TestEnv::new(json!({ "storage": wrong }));
        env.add_classes();
        (env.unschedulable, env.resizes_stall) = (vec![0, 1, 2], true);
        env.run(3).await;
        assert_eq!(env.is("ReferencesResolved"), wrong["size"] == "20Ti");
        env.unschedulable.clear();
        merge(
            &env,
            &json!({ "storage": { "size": "2Gi", "storageClassName": "elastic" } }),
        );
        env.settle().await;
        assert_eq!(env.volumes(), ["2Gi elastic"; 3]);
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn no_member_is_stopped_for_a_pod_that_could_not_start() {
    let variable =
        json!({ "name": "X", "valueFrom": { "secretKeyRef": { "name": "typo", "key": "x" } } });
    let backup = json!({ "backup": { "store": { "url": "file:///shop", "claimName": "typo" } } });
    let claim = |phase: &str| json!({ "metadata": { "name": "typo" }, "spec": {}, "status": { "phase": phase } });
    for (change, resource, wrong, right) in [
        (
            backup,
            "persistentvolumeclaims",
            claim("Pending"),
            claim("Bound"),
        ),
        (
            json!({ "pod": { "env": [variable] } }),
            "secrets",
            json!({ "metadata": { "name": "typo" } }),
            json!({ "metadata": { "name": "typo" }, "data": { "x": "eA==" } }),
        ),
    ] {
        let mut env = TestEnv::formed(json!({})).await;
        let (before, key) = (
            env.uids("pods"),
            format!("v1/namespaces/shop/{resource}/typo"),
        );
        merge(&env, &change);
        for _ in 0..2 {
            env.run(6).await;
            env.assert_holds("ReferenceMissing");
            env.assert_holds("typo (spec.");
            assert_eq!(env.uids("pods"), before);
            env.api.put(&key, wrong.clone());
        }
        env.api.put(&key, right);
        env.settle().await;
        assert!(env.uids("pods").iter().all(|uid| !before.contains(uid)));
    }
}

#[tokio::test(start_paused = true)]
async fn auto_grow_warns_at_once_about_a_class_that_cannot_expand() {
    for (class, expected) in [
        ("rigid", "False ExpansionUnsupported"),
        ("elastic", "True Expandable"),
    ] {
        let storage = json!({ "storageClassName": class, "autoGrow": { "maxSize": "1Ti" } });
        let env = TestEnv::sizable(json!({ "storage": storage })).await;
        assert_reports(&env, "VolumesExpandable", expected, "StorageClass");
        assert_eq!(env.published("ExpansionUnsupported"), class == "rigid");
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrected_size_lowers_the_request_and_replaces_nothing() {
    for (corrected, request) in [("2Gi", "2Gi elastic"), ("1Gi", "1025Mi elastic")] {
        let mut env = TestEnv::sizable(json!({ "storage": { "size": "1Gi" } })).await;
        let before = env.uids("persistentvolumeclaims");
        env.resizes_stall = true;
        for (size, expected) in [("20Ti", "20480Gi elastic"), (corrected, request)] {
            merge(&env, &json!({ "storage": { "size": size } }));
            env.run(6).await;
            assert_eq!(env.volumes(), [expected; 3]);
        }
        env.resizes_stall = false;
        env.settle().await;
        env.run(3).await;
        assert!(env.is("Ready"));
        assert_eq!(env.uids("persistentvolumeclaims"), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_manual_expansion_is_lowered_only_when_it_is_infeasible() {
    let mut env = TestEnv::sizable(json!({ "storage": { "size": "1Gi" } })).await;
    env.resizes_stall = true;
    env.change(&claim(1), |claim| {
        claim["spec"]["resources"]["requests"]["storage"] = json!("20Ti")
    });
    let error =
        json!({ "type": "ControllerResizeError", "status": "True", "message": "the pool is full" });
    env.change(&claim(1), |claim| {
        claim["status"]["conditions"] = json!([error])
    });
    env.run(3).await;
    assert_reports(
        &env,
        "VolumesExpandable",
        "False ExpansionFailed",
        "data-orders-g0-1 cannot be expanded: the pool is full",
    );
    assert_eq!(env.volumes()[1], "20Ti elastic");
    env.change(&claim(1), |claim| {
        claim["status"]["allocatedResourceStatuses"] =
            json!({ "storage": "ControllerResizeInfeasible" });
    });
    env.run(3).await;
    assert_eq!(env.volumes()[1], "1025Mi elastic");
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_someone_lowered_too_far_is_reported() {
    let env = TestEnv::sizable(json!({})).await;
    for (limit, expected) in [
        ("262144k", "False MemorySufficient"),
        ("200Mi", "True MemoryLimitTooLow"),
    ] {
        env.change(&pod(1), |pod| {
            pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = json!(limit)
        });
        env.reconcile().await;
        assert_reports(&env, "MemoryAtRisk", expected, "");
    }
    assert!(
        env.condition("MemoryAtRisk")
            .contains("pod orders-g0-1 has a memory limit of 200Mi")
    );
}

#[tokio::test(start_paused = true)]
async fn an_expired_certificate_is_reported() {
    let mut env = TestEnv::new(json!({ "tls": { "duration": "24h" } }));
    env.run(3).await;
    assert_reports(&env, "CertificateValid", "True Valid", "");
    let lifetime =
        r#"certificate_lifetime_seconds{flower_cluster="orders",namespace="shop"} 86400"#;
    assert!(env.ctx.metrics.text().contains(lifetime));
    merge(&env, &json!({ "paused": true }));
    let ctx = std::sync::Arc::get_mut(&mut env.ctx).expect("the one owner");
    ctx.now = || Timestamp::constant(1_800_000_000 + 86_401, 0);
    env.reconcile().await;
    assert_reports(
        &env,
        "CertificateValid",
        "False CertificateExpired",
        "Secret orders-pki expired at 2027-01-16T08:00:00Z",
    );
    assert!(env.published("CertificateExpired"));
    merge(&env, &json!({ "paused": false }));
    env.run(2).await;
    assert_reports(&env, "CertificateValid", "True Valid", "");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_only_follower_needs_a_snapshot_is_not_available() {
    let image = SnapshotProgress {
        sent_bytes: 0,
        total_bytes: 60 << 20,
    };
    for receiving in [Some(image), None] {
        let mut env = TestEnv::formed(json!({})).await;
        env.node(1, |node| (node.stalled, node.receiving) = (true, receiving));
        env.nodes.0.lock().write(10);
        let committed = env.nodes.0.lock().committed;
        env.nodes.0.lock().purged = committed;
        env.reconcile().await;
        assert!(env.is("Available"));
        env.node(2, |node| node.up = false);
        env.reconcile().await;
        assert_reports(&env, "Available", "False MajorityBehind", "cannot commit");
        env.node(1, |node| (node.stalled, node.receiving) = (false, None));
        env.run(2).await;
        assert!(env.is("Available"));
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_the_namespace_removes_the_metrics_before_they_can_alert() {
    for terminating in [false, true] {
        let env = TestEnv::formed(json!({})).await;
        (0..3).for_each(|ordinal| env.delete(&pod(ordinal)));
        env.api.0.lock().terminating = terminating;
        assert_eq!(env.reconcile().await, End::Waiting);
        let text = env.ctx.metrics.text();
        assert_eq!(text.contains(r#"flower_cluster="orders""#), !terminating);
        assert_eq!(text.contains(r#"namespace="shop"} -1"#), !terminating);
    }
}
