//! Mistakes in the spec or its surroundings: each has a condition that names the object, and a metric.

use flower_api::report::ImageProgress;
use flower_operator::controller::pass::End;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::support::world::{World, claim, pod};

fn merge(world: &World, change: &Value) {
    world.edit(|spec| {
        for (field, value) in change.as_object().expect("an object") {
            spec[field] = value.clone();
        }
    });
}

/// The values of a condition's series, as `REASON VALUE`.
fn series(world: &World, condition: &str) -> Vec<String> {
    let prefix = format!(
        r#"flower_operator_cluster_condition{{condition="{condition}",flower_cluster="orders",namespace="shop",reason=""#
    );
    let text = world.ctx.metrics.text();
    let values = text.lines().filter_map(|line| line.strip_prefix(&prefix));
    values.map(|rest| rest.replace("\"}", "")).collect()
}

#[track_caller]
fn assert_reports(world: &World, condition: &str, start: &str, text: &str) {
    let reported = world.condition(condition);
    assert!(
        reported.starts_with(start) && reported.contains(text),
        "{reported}"
    );
    let (status, reason) = start.split_once(' ').expect("a status and a reason");
    assert_eq!(
        series(world, condition),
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
        let mut world = World::new(change);
        world.run(15).await;
        assert_reports(
            &world,
            "ReferencesResolved",
            &format!("False {reason}"),
            text,
        );
        assert!(world.published(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_keys_leave_the_cluster_ready_and_the_condition_follows_the_secret() {
    let jwt =
        json!({ "issuer": "https://id.example", "audience": "shop", "keysSecretName": "jwt" });
    let world = World::formed(json!({ "endUsers": { "jwt": jwt } })).await;
    for (key, expected) in [("other", "False KeyMissing"), ("keys", "True Resolved")] {
        let secret = json!({ "metadata": { "name": "jwt" }, "data": { key: "e30=" } });
        world.api.put("v1/namespaces/shop/secrets/jwt", secret);
        world.pass().await;
        assert_reports(&world, "ReferencesResolved", expected, "");
        assert!(world.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_bundle_and_a_refused_spec_are_metrics() {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut world = World::new(json!({ "app": { "bundle": bundle } }));
    world.bundle("a syntax error");
    world.settle().await;
    assert_reports(
        &world,
        "AppDeployed",
        "False BundleRefused",
        "ConfigMap app",
    );
    let sources = json!([{ "secretRef": { "name": "typo" } }]);
    merge(
        &world,
        &json!({ "app": { "bundle": bundle, "envFrom": sources } }),
    );
    world.pass().await;
    assert_reports(
        &world,
        "ReferencesResolved",
        "False SecretMissing",
        "Secret typo (spec.app.envFrom",
    );
    merge(&world, &json!({ "replicas": 4 }));
    world.pass().await;
    assert_reports(&world, "Accepted", "False ReplicasInvalid", "spec.replicas");
    merge(
        &world,
        &json!({ "replicas": 3, "app": { "bundle": bundle, "egress": { "allow": ["10.0.0.0/33"] } } }),
    );
    world.pass().await;
    assert_reports(&world, "Accepted", "False EgressInvalid", "10.0.0.0/33");
    let egress = json!({ "allow": [], "deny": ["https://example.org"] });
    merge(
        &world,
        &json!({ "app": { "bundle": bundle, "egress": egress } }),
    );
    world.pass().await;
    assert_reports(&world, "Accepted", "False EgressInvalid", "egress.deny");
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_partitions_reject_is_deployed_only_with_allow_partial() {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut world = World::new(json!({ "app": { "bundle": bundle } }));
    world.bundle("a stricter schema");
    world.run(30).await;
    assert_reports(
        &world,
        "AppDeployed",
        "False PartitionsRejected",
        "acme: a row lacks 'total'",
    );
    assert!(world.published("PartitionsRejected") && !world.published("AppDeployed"));
    assert_eq!(world.calls("validate").len(), 1);
    // A retry takes several passes, which must not reset the alert.
    world.restart_operator();
    world.nodes.0.lock().importing = true;
    world.run(2).await;
    assert_reports(&world, "AppDeployed", "False PartitionsRejected", "acme");
    world.nodes.0.lock().importing = false;
    world.restart_operator();
    world.edit(|spec| spec["app"]["allowPartial"] = json!(true));
    world.settle().await;
    assert!(world.is("AppDeployed"));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_class_is_named_and_its_unbound_claims_follow_a_correction() {
    let mut world = World::sizable(json!({})).await;
    merge(
        &world,
        &json!({ "storage": { "storageClassName": "typo" } }),
    );
    world.run(2).await;
    assert_reports(
        &world,
        "ReferencesResolved",
        "False StorageClassMissing",
        "StorageClass typo",
    );

    for wrong in [
        json!({ "size": "2Gi", "storageClassName": "typo" }),
        json!({ "size": "20Ti" }),
    ] {
        let mut world = World::new(json!({ "storage": wrong }));
        world.add_classes();
        (world.unschedulable, world.resizes_stall) = (vec![0, 1, 2], true);
        world.run(3).await;
        assert_eq!(world.is("ReferencesResolved"), wrong["size"] == "20Ti");
        world.unschedulable.clear();
        merge(
            &world,
            &json!({ "storage": { "size": "2Gi", "storageClassName": "elastic" } }),
        );
        world.settle().await;
        assert_eq!(world.volumes(), ["2Gi elastic"; 3]);
        assert!(world.is("Ready"));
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
        let mut world = World::formed(json!({})).await;
        let (before, key) = (
            world.uids("pods"),
            format!("v1/namespaces/shop/{resource}/typo"),
        );
        merge(&world, &change);
        for _ in 0..2 {
            world.run(6).await;
            world.assert_holds("ReferenceMissing");
            world.assert_holds("typo (spec.");
            assert_eq!(world.uids("pods"), before);
            world.api.put(&key, wrong.clone());
        }
        world.api.put(&key, right);
        world.settle().await;
        assert!(world.uids("pods").iter().all(|uid| !before.contains(uid)));
    }
}

#[tokio::test(start_paused = true)]
async fn auto_grow_warns_at_once_about_a_class_that_cannot_expand() {
    for (class, expected) in [
        ("rigid", "False ExpansionUnsupported"),
        ("elastic", "True Expandable"),
    ] {
        let storage = json!({ "storageClassName": class, "autoGrow": { "maxSize": "1Ti" } });
        let world = World::sizable(json!({ "storage": storage })).await;
        assert_reports(&world, "VolumesExpandable", expected, "StorageClass");
        assert_eq!(world.published("ExpansionUnsupported"), class == "rigid");
        assert!(world.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrected_size_lowers_the_request_and_replaces_nothing() {
    for (corrected, request) in [("2Gi", "2Gi elastic"), ("1Gi", "1025Mi elastic")] {
        let mut world = World::sizable(json!({ "storage": { "size": "1Gi" } })).await;
        let before = world.uids("persistentvolumeclaims");
        world.resizes_stall = true;
        for (size, expected) in [("20Ti", "20480Gi elastic"), (corrected, request)] {
            merge(&world, &json!({ "storage": { "size": size } }));
            world.run(6).await;
            assert_eq!(world.volumes(), [expected; 3]);
        }
        world.resizes_stall = false;
        world.settle().await;
        world.run(3).await;
        assert!(world.is("Ready"));
        assert_eq!(world.uids("persistentvolumeclaims"), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_manual_expansion_is_lowered_only_when_it_is_infeasible() {
    let mut world = World::sizable(json!({ "storage": { "size": "1Gi" } })).await;
    world.resizes_stall = true;
    world.change(&claim(1), |claim| {
        claim["spec"]["resources"]["requests"]["storage"] = json!("20Ti")
    });
    let error =
        json!({ "type": "ControllerResizeError", "status": "True", "message": "the pool is full" });
    world.change(&claim(1), |claim| {
        claim["status"]["conditions"] = json!([error])
    });
    world.run(3).await;
    assert_reports(
        &world,
        "VolumesExpandable",
        "False ExpansionFailed",
        "data-orders-g0-1 cannot be expanded: the pool is full",
    );
    assert_eq!(world.volumes()[1], "20Ti elastic");
    world.change(&claim(1), |claim| {
        claim["status"]["allocatedResourceStatuses"] =
            json!({ "storage": "ControllerResizeInfeasible" });
    });
    world.run(3).await;
    assert_eq!(world.volumes()[1], "1025Mi elastic");
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_someone_lowered_too_far_is_reported() {
    let world = World::sizable(json!({})).await;
    for (limit, expected) in [
        ("262144k", "False MemorySufficient"),
        ("200Mi", "True MemoryLimitTooLow"),
    ] {
        world.change(&pod(1), |pod| {
            pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = json!(limit)
        });
        world.pass().await;
        assert_reports(&world, "MemoryAtRisk", expected, "");
    }
    assert!(
        world
            .condition("MemoryAtRisk")
            .contains("pod orders-g0-1 has a memory limit of 200Mi")
    );
}

#[tokio::test(start_paused = true)]
async fn an_expired_certificate_is_reported() {
    let mut world = World::new(json!({ "tls": { "duration": "24h" } }));
    world.run(3).await;
    assert_reports(&world, "CertificateValid", "True Valid", "");
    let lifetime =
        r#"certificate_lifetime_seconds{flower_cluster="orders",namespace="shop"} 86400"#;
    assert!(world.ctx.metrics.text().contains(lifetime));
    merge(&world, &json!({ "paused": true }));
    let ctx = std::sync::Arc::get_mut(&mut world.ctx).expect("the one owner");
    ctx.now = || Timestamp::constant(1_800_000_000 + 86_401, 0);
    world.pass().await;
    assert_reports(
        &world,
        "CertificateValid",
        "False CertificateExpired",
        "Secret orders-pki expired at 2027-01-16T08:00:00Z",
    );
    assert!(world.published("CertificateExpired"));
    merge(&world, &json!({ "paused": false }));
    world.run(2).await;
    assert_reports(&world, "CertificateValid", "True Valid", "");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_only_follower_needs_a_snapshot_is_not_available() {
    let image = ImageProgress {
        sent_bytes: 0,
        total_bytes: 60 << 20,
    };
    for receiving in [Some(image), None] {
        let mut world = World::formed(json!({})).await;
        world.node(1, |node| (node.stalled, node.receiving) = (true, receiving));
        world.nodes.0.lock().write(10);
        let committed = world.nodes.0.lock().committed;
        world.nodes.0.lock().purged = committed;
        world.pass().await;
        assert!(world.is("Available"));
        world.node(2, |node| node.up = false);
        world.pass().await;
        assert_reports(&world, "Available", "False MajorityBehind", "cannot commit");
        world.node(1, |node| (node.stalled, node.receiving) = (false, None));
        world.run(2).await;
        assert!(world.is("Available"));
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_the_namespace_removes_the_metrics_before_they_can_alert() {
    for terminating in [false, true] {
        let world = World::formed(json!({})).await;
        (0..3).for_each(|ordinal| world.delete(&pod(ordinal)));
        world.api.0.lock().terminating = terminating;
        assert_eq!(world.pass().await, End::Waiting);
        let text = world.ctx.metrics.text();
        assert_eq!(text.contains(r#"flower_cluster="orders""#), !terminating);
        assert_eq!(text.contains(r#"namespace="shop"} -1"#), !terminating);
    }
}
