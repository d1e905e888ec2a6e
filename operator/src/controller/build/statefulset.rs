//! The StatefulSet of a group and its pod template. Pure.
//!
//! With `OnDelete` and `Retain`, only the operator deletes pods and claims, so scaling or deleting
//! the StatefulSet by hand loses no data.

use flower_api::{limits::MIB, ports, sizing::CachePolicy};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Map, Value, json};

use super::{CONTAINER, Kind, Manifest, containers, hash, manifest, mounts, sealed};
use crate::{
    amount,
    controller::validate::{ValidatedCluster, common::Common, files},
    crd::pod::STOP_DELAY_SECONDS,
    labels,
    names::CLAIM_TEMPLATE,
};

/// User and group of the image.
const USER: u32 = 65_532;
/// Seconds that a pod may take to hand over, finish its calls and checkpoint, besides its stop delay.
const SHUTDOWN_SECONDS: u32 = 55;

/// Variable with the pod's namespace. Not `POD_NAMESPACE`, which `spec.pod.env` may define.
const NAMESPACE_VARIABLE: &str = "POD_OWN_NAMESPACE";
const DATA_DIR: &str = "/var/lib/flower";
const AUTH_DIR: &str = "/etc/flower/auth";

/// The StatefulSet.
pub fn statefulset(cluster: &ValidatedCluster, replicas: u32) -> Manifest {
    manifest(
        cluster,
        Kind::StatefulSet,
        cluster.name.group(cluster.group),
        json!({ "labels": labels::group_object(&cluster.name, cluster.group) }),
        json!({
            "spec": {
                "replicas": replicas,
                "serviceName": cluster.name.peers(cluster.group),
                "podManagementPolicy": "Parallel",
                "updateStrategy": { "type": "OnDelete" },
                "revisionHistoryLimit": 10,
                "persistentVolumeClaimRetentionPolicy": {
                    "whenDeleted": "Retain",
                    "whenScaled": "Retain",
                },
                "selector": {
                    "matchLabels": labels::group_selector(&cluster.name, cluster.group),
                },
                "template": template(cluster),
                "volumeClaimTemplates": [claim_template(cluster)],
            },
        }),
    )
}

/// Hash of the template that pods should have.
pub fn template_hash(cluster: &ValidatedCluster) -> String {
    cluster
        .equivalent_template
        .clone()
        .unwrap_or_else(|| hash(&bare_template(cluster)))
}

/// Hash of the template with every resource quantity in one spelling.
pub(crate) fn value_hash(cluster: &ValidatedCluster) -> String {
    let mut cluster = cluster.clone();
    let resources = &mut cluster.resources;
    for (_, quantity) in resources
        .requests
        .iter_mut()
        .chain(&mut resources.limits)
        .flatten()
    {
        if let Some(milli) = amount::milli(&quantity.0) {
            quantity.0 = format!("{milli}m");
        }
    }
    hash(&bare_template(&cluster))
}

/// Hash of the template without resources. A pod that has it can be resized in place.
pub(crate) fn shape_hash(cluster: &ValidatedCluster) -> String {
    let mut template = bare_template(cluster);
    template["spec"]["containers"][0]["resources"] = Value::Null;
    hash(&template)
}

/// The spec with the backup schedules that a live pod or template has, if those differ.
pub(crate) fn with_schedules_of(
    cluster: &ValidatedCluster,
    pod: &PodSpec,
) -> Option<ValidatedCluster> {
    let (schedule, drill_schedule) = mounts::other_schedules(cluster.backup.as_ref()?, pod)?;
    let mut cluster = cluster.clone();
    let backup = cluster.backup.as_mut()?;
    backup.schedule = schedule.to_owned();
    backup.drill_schedule = drill_schedule.map(str::to_owned);
    Some(cluster)
}

/// Keeps the live template, whatever the spec says.
pub(crate) fn keep_template(manifest: &mut Manifest, live: &Value) {
    let mut template = live["spec"]["template"].clone();
    // That field belongs to kubectl.
    if let Some(annotations) = template["metadata"]["annotations"].as_object_mut() {
        annotations.remove(labels::RESTARTED_AT);
    }
    if let Some(metadata) = template["metadata"].as_object_mut() {
        metadata.remove("creationTimestamp");
    }
    manifest.object["spec"]["template"] = template;
    manifest.object = sealed(manifest.object.take());
}

/// Like [`keep_template`], but takes the spec's image. No spec yields the resulting template, so
/// its hash also replaces those that would let a pod pass for one of some spec.
pub(crate) fn keep_template_but_image(
    manifest: &mut Manifest,
    cluster: &ValidatedCluster,
    live: &Value,
) {
    let mut live = live.clone();
    let template = &mut live["spec"]["template"];
    let containers = template["spec"]["containers"].as_array_mut();
    let container = containers.and_then(|all| all.iter_mut().find(|one| one["name"] == CONTAINER));
    if let Some(container) = container.filter(|one| one["image"] != cluster.image) {
        container["image"] = json!(cluster.image);
        for key in [
            labels::TEMPLATE_HASH,
            labels::VALUE_HASH,
            labels::SHAPE_HASH,
        ] {
            template["metadata"]["annotations"][key] = json!(template_hash(cluster));
        }
    }
    keep_template(manifest, &live);
}

/// Records the last template that ran. The applied hash covers it, so that it is also removed.
pub(crate) fn note_fallback(manifest: &mut Manifest, fallback: &Value) {
    manifest.object["metadata"]["annotations"][labels::FALLBACK] = json!(fallback.to_string());
    manifest.object = sealed(manifest.object.take());
}

/// Records the additions of others to the template that stay. All later ones are undone.
pub(crate) fn note_kept_edits(manifest: &mut Manifest, paths: &[&String]) {
    manifest.object["metadata"]["annotations"][labels::KEPT_EDITS] =
        json!(json!(paths).to_string());
}

/// The complete pod template. Additions made here are not hashed, so rolling back the operator
/// restarts nothing.
pub(crate) fn template(cluster: &ValidatedCluster) -> Value {
    let mut template = bare_template(cluster);
    Common::for_pods(cluster).fill(&mut template["metadata"]);
    let annotations = &mut template["metadata"]["annotations"];
    annotations[labels::TEMPLATE_HASH] = json!(template_hash(cluster));
    annotations[labels::VALUE_HASH] = json!(value_hash(cluster));
    annotations[labels::SHAPE_HASH] = json!(shape_hash(cluster));
    let default_container = &mut annotations["kubectl.kubernetes.io/default-container"];
    if default_container.is_null() {
        *default_container = json!(CONTAINER);
    }
    if cluster.pod.topology_spread_constraints.is_empty() {
        template["spec"]["topologySpreadConstraints"] = json!([{
            "maxSkew": 1,
            "topologyKey": "topology.kubernetes.io/zone",
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": labels::group_selector(&cluster.name, cluster.group) },
        }]);
    }
    if cluster.pod.affinity.is_some() {
        add_spread(cluster, &mut template["spec"]["affinity"]);
    }
    let container = &mut template["spec"]["containers"][0];
    // Lets the conditions quote the last log line of a node that cannot start.
    container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
    // A pod restored into another namespace must advertise that namespace, or its node could
    // not tell that its volume is a copy.
    let mut variables = vec![field_variable(NAMESPACE_VARIABLE, "metadata.namespace")];
    variables.extend(env(cluster, &format!("$({NAMESPACE_VARIABLE})")));
    container["env"] = json!(variables);
    template
}

/// The hashed part of the template. For a given spec it must not change between releases.
fn bare_template(cluster: &ValidatedCluster) -> Value {
    let mut all = cluster.pod.labels.clone();
    all.extend(labels::group_object(&cluster.name, cluster.group));
    let mut metadata = json!({ "labels": all });
    if !cluster.pod.annotations.is_empty() {
        metadata["annotations"] = json!(cluster.pod.annotations);
    }
    json!({ "metadata": metadata, "spec": pod_spec(cluster) })
}

fn claim_template(cluster: &ValidatedCluster) -> Value {
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "volumeMode": "Filesystem",
        "resources": { "requests": { "storage": cluster.storage_size } },
    });
    if let Some(class) = &cluster.storage_class {
        spec["storageClassName"] = json!(class);
    }
    json!({
        "metadata": {
            "name": CLAIM_TEMPLATE,
            "labels": labels::group_object(&cluster.name, cluster.group),
        },
        "spec": spec,
    })
}

/// How long a stopping node keeps serving, until traffic is no longer routed to it.
fn stop_delay_seconds(cluster: &ValidatedCluster) -> u32 {
    let default = *STOP_DELAY_SECONDS.start();
    cluster.pod.stop_delay_seconds.unwrap_or(default)
}

fn pod_spec(cluster: &ValidatedCluster) -> Value {
    let pod = &cluster.pod;
    let account = pod.service_account_name.clone();
    let mut spec = json!({
        "serviceAccountName": account.unwrap_or_else(|| cluster.name.service()),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": stop_delay_seconds(cluster) + SHUTDOWN_SECONDS,
        "securityContext": security_context(cluster),
        "affinity": pod.affinity.as_ref().map_or_else(|| spread(cluster), |given| json!(given)),
        "containers": [container(cluster)],
        "volumes": [
            { "name": "auth", "secret": { "secretName": cluster.auth_secret } },
            { "name": "tmp", "emptyDir": {} },
        ],
    });
    mounts::add_volumes(cluster, &mut spec);
    containers::add(pod, &mut spec);
    let mut optional = Map::new();
    if !cluster.pull_secrets.is_empty() {
        let names: Vec<Value> = cluster
            .pull_secrets
            .iter()
            .map(|name| json!({ "name": name }))
            .collect();
        optional.insert("imagePullSecrets".to_owned(), json!(names));
    }
    if !pod.tolerations.is_empty() {
        optional.insert("tolerations".to_owned(), json!(pod.tolerations));
    }
    if !pod.node_selector.is_empty() {
        optional.insert("nodeSelector".to_owned(), json!(pod.node_selector));
    }
    if !pod.topology_spread_constraints.is_empty() {
        optional.insert(
            "topologySpreadConstraints".to_owned(),
            json!(pod.topology_spread_constraints),
        );
    }
    if let Some(class) = &pod.priority_class_name {
        optional.insert("priorityClassName".to_owned(), json!(class));
    }
    if let Value::Object(spec) = &mut spec {
        spec.extend(optional);
    }
    spec
}

/// Adds the operator's anti-affinity to the user's rules, so that choosing a node pool keeps it.
fn add_spread(cluster: &ValidatedCluster, affinity: &mut Value) {
    const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
    let own = spread(cluster)["podAntiAffinity"][PREFERRED][0].take();
    let terms = &mut affinity["podAntiAffinity"][PREFERRED];
    let mut all = terms.as_array().cloned().unwrap_or_default();
    all.extend(Some(own).filter(|own| !all.contains(own)));
    *terms = all.into();
}

/// Anti-affinity is preferred, not required, so that pods also start in a small Kubernetes cluster.
fn spread(cluster: &ValidatedCluster) -> Value {
    json!({
        "podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [{
                "weight": 100,
                "podAffinityTerm": {
                    "topologyKey": "kubernetes.io/hostname",
                    "labelSelector": {
                        "matchLabels": labels::group_selector(&cluster.name, cluster.group),
                    },
                },
            }],
        },
    })
}

fn container(cluster: &ValidatedCluster) -> Value {
    let port = |name: &str, number: u16| json!({ "name": name, "containerPort": number, "protocol": "TCP" });
    let probe = |path: &str| json!({ "path": path, "port": "admin", "scheme": "HTTP" });
    json!({
        "name": CONTAINER,
        "image": cluster.image,
        "imagePullPolicy": cluster.pull_policy,
        "args": ["serve"],
        "env": env(cluster, &cluster.namespace),
        "ports": [
            port("client", ports::CLIENT),
            port("peer", ports::PEER),
            port("admin", ports::ADMIN),
        ],
        "resources": cluster.resources,
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        },
        // Recovery, repair and snapshot installation can be slow, but /livez responds meanwhile, so
        // this limit only catches a process that does not start at all.
        "startupProbe": {
            "httpGet": probe("/livez"), "periodSeconds": 1, "timeoutSeconds": 2, "failureThreshold": 300,
        },
        "livenessProbe": {
            "httpGet": probe("/livez"), "periodSeconds": 10, "timeoutSeconds": 5, "failureThreshold": 6,
        },
        "readinessProbe": {
            "httpGet": probe("/readyz"), "periodSeconds": 2, "timeoutSeconds": 2, "failureThreshold": 2,
        },
        "lifecycle": { "preStop": { "exec": { "command": ["/usr/bin/flower", "prepare-stop"] } } },
        "volumeMounts": [
            { "name": CLAIM_TEMPLATE, "mountPath": DATA_DIR },
            { "name": "auth", "mountPath": AUTH_DIR, "readOnly": true },
            { "name": "tmp", "mountPath": "/tmp" },
        ],
    })
}

fn security_context(cluster: &ValidatedCluster) -> Value {
    let (mut context, policy) = match &cluster.pod.security_context {
        // `Always` keeps existing files writable when only the user changes.
        Some(ids) => (json!(ids), "Always"),
        None => (
            json!({ "runAsUser": USER, "runAsGroup": USER, "fsGroup": USER }),
            "OnRootMismatch",
        ),
    };
    context["runAsNonRoot"] = json!(true);
    context["fsGroupChangePolicy"] = json!(policy);
    context["seccompProfile"] = json!({ "type": "RuntimeDefault" });
    context
}

fn field_variable(name: &str, path: &str) -> Value {
    json!({ "name": name, "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": path } } })
}

fn env(cluster: &ValidatedCluster, namespace: &str) -> Vec<Value> {
    let var = |name: &str, value: String| json!({ "name": name, "value": value });
    let advertise = format!(
        "$(POD_NAME).{}.{}.svc:{}",
        cluster.name.peers(cluster.group),
        namespace,
        ports::PEER
    );
    let mut all = vec![
        field_variable("POD_NAME", "metadata.name"),
        var("FLOWER_DATA", DATA_DIR.to_owned()),
        var("FLOWER_NAME", "$(POD_NAME)".to_owned()),
        var("FLOWER_GROUP", cluster.group.to_string()),
        var("FLOWER_ADVERTISE", advertise),
        var("FLOWER_AUTH_DIR", AUTH_DIR.to_owned()),
    ];
    let (mode, headroom) = match cluster.cache {
        CachePolicy::Auto { headroom_percent } => ("auto", headroom_percent),
        CachePolicy::Fixed {
            headroom_percent, ..
        } => ("fixed", headroom_percent),
    };
    all.push(var("FLOWER_CACHE_MODE", mode.to_owned()));
    if let CachePolicy::Fixed {
        page_cache_bytes,
        value_cache_bytes,
        ..
    } = cluster.cache
    {
        all.push(var("FLOWER_PAGE_CACHE_BYTES", page_cache_bytes.to_string()));
        all.push(var(
            "FLOWER_VALUE_CACHE_BYTES",
            value_cache_bytes.to_string(),
        ));
    }
    all.extend([
        var("FLOWER_HEADROOM_PERCENT", headroom.to_string()),
        var(
            "FLOWER_SNAPSHOT_AFTER_LOG_BYTES",
            cluster.snapshot_after_log_bytes.max(MIB).to_string(),
        ),
        var(
            "FLOWER_RECEIPT_RETENTION_MS",
            cluster.receipt_retention_ms.to_string(),
        ),
        var("FLOWER_LOG_FORMAT", "json".to_owned()),
        var(
            "FLOWER_STOP_GRACE_MS",
            (stop_delay_seconds(cluster) * 1_000).to_string(),
        ),
    ]);
    if let Some(format) = cluster.capacity.format {
        all.push(var("FLOWER_STORAGE_FORMAT", format.name().to_owned()));
    }
    if let Some(checksums) = cluster.capacity.checksums {
        let value = if checksums { "on" } else { "off" };
        all.push(var("FLOWER_STORAGE_CHECKSUMS", value.to_owned()));
    }
    if !cluster.is_first_group() {
        all.push(var("FLOWER_JOIN_CLUSTER", "true".to_owned()));
    }
    all.extend(mounts::variables(cluster));
    // Release 0.6.0 backs up no files, and would not start with the variable after a rollback.
    let is_known = |name: &str| name != files::BACKUP_VARIABLE || !cluster.image.contains(":0.6.");
    let own = cluster.pod.env.iter().filter(|one| is_known(&one.name));
    all.extend(own.map(|one| json!(one)));
    all
}
