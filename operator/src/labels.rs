//! Labels and annotations that the operator writes. Selector labels are separate, because selectors
//! are immutable. Pure.

use std::collections::BTreeMap;

use flower_api::ids::GroupId;

use crate::names::ClusterName;

/// Identifies the managing tool. Child objects are watched and listed by this label.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Value of `MANAGED_BY`, and field manager of every apply.
pub const MANAGER: &str = "flower-operator";
/// The FlowerCluster's name.
pub const CLUSTER: &str = "flowerdb.dev/cluster";
/// The group's number.
pub const GROUP: &str = "flowerdb.dev/group";
/// The pod's role in the group, kept by the operator: `leader`, `follower`, `learner`.
pub const ROLE: &str = "flowerdb.dev/role";
/// Hash of the template that a pod was created from.
pub const TEMPLATE_HASH: &str = "flowerdb.dev/template-hash";
/// Like `TEMPLATE_HASH`, but independent of how quantities are spelled.
pub const VALUE_HASH: &str = "flowerdb.dev/template-value-hash";
/// Like `TEMPLATE_HASH`, but without the resources.
pub const SHAPE_HASH: &str = "flowerdb.dev/template-shape-hash";
/// An unfinished in-place resize: the target template hash, then its start time or `RESIZE_REFUSED`.
pub const RESIZE: &str = "flowerdb.dev/resize";
/// Marks a resize that the API server rejected.
pub const RESIZE_REFUSED: &str = "refused";
/// Marks a resize that the API server rejected because the pod's node is too small.
pub(crate) const RESIZE_TOO_LARGE: &str = "too-large";
/// Marks a resize that a ResourceQuota rejects for now.
pub(crate) const RESIZE_OVER_QUOTA: &str = "over-quota";
/// Pod annotation that requests a snapshot for its member, with the value `true`.
pub const CATCH_UP: &str = "flowerdb.dev/catch-up";
/// Time of the last snapshot request for a pod.
pub const CATCH_UP_AT: &str = "flowerdb.dev/last-snapshot-request";
/// Pod annotation that requests a compaction, with the value `true`.
pub const COMPACT: &str = "flowerdb.dev/compact";
/// Pod annotation: `true` on the first pod of a group that has lost all its volumes restores that
/// group from its archive.
pub(crate) const RESTORE: &str = "flowerdb.dev/restore";
/// Pod annotation, with the value `true`, that exempts a leader from leader spreading.
pub const KEEP_LEADER: &str = "flowerdb.dev/keep-leader";
/// Annotation of a FlowerCluster. Each new value starts a rotation of the generated CA.
pub const ROTATE_CA: &str = "flowerdb.dev/rotate-ca";
/// Annotation of a FlowerCluster that approves the restarts with this `status.maintenance.id`.
pub const APPROVE_RESTART: &str = "flowerdb.dev/approve-restart";
/// Hash of the TLS files that a pod should load. Changing it makes the kubelet refresh them at once.
pub const TLS_HASH: &str = "flowerdb.dev/tls-hash";
/// On a claim: the FlowerCluster's uid, then the edits of `spec.storage` that are still to apply.
pub const STORAGE_CHANGE: &str = "flowerdb.dev/storage-change";
/// Annotation that requests a fork of copied volumes. Its value is `NAMESPACE/NAME`.
pub const FORK: &str = "flowerdb.dev/fork";
/// Finalizer that holds a deleted FlowerCluster until `whenDeleted` has been applied.
pub const FINALIZER: &str = "flowerdb.dev/volume-claims";
/// Hash of the last applied manifest, which detects removed fields.
pub const APPLIED_HASH: &str = "flowerdb.dev/applied-hash";
/// On a StatefulSet: the additions to its template that are not undone, as a JSON list of paths.
pub(crate) const KEPT_EDITS: &str = "flowerdb.dev/kept-edits";
/// On a StatefulSet whose template has changed: the last one that ran, as JSON.
pub const FALLBACK: &str = "flowerdb.dev/fallback";
/// Written by `kubectl rollout restart`. The operator restarts the pods in its own order.
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// The label by which a StatefulSet counts its updated pods.
pub(crate) const REVISION: &str = "controller-revision-hash";

/// The selector labels, which must never change.
pub fn selector(cluster: &ClusterName) -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "flower"),
        ("app.kubernetes.io/instance", cluster.as_str()),
        (CLUSTER, cluster.as_str()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .collect()
}

/// Selector of one group's pods.
pub fn group_selector(cluster: &ClusterName, group: GroupId) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(GROUP.to_owned(), group.to_string());
    labels
}

/// Labels of every object of a cluster.
pub fn object(cluster: &ClusterName) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(MANAGED_BY.to_owned(), MANAGER.to_owned());
    labels.insert(
        "app.kubernetes.io/component".to_owned(),
        "database".to_owned(),
    );
    labels
}

/// Labels of a group's objects and pods.
pub fn group_object(cluster: &ClusterName, group: GroupId) -> BTreeMap<String, String> {
    let mut labels = object(cluster);
    labels.insert(GROUP.to_owned(), group.to_string());
    labels
}

/// A label selector as text.
pub fn text(labels: &BTreeMap<String, String>) -> String {
    labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect::<Vec<_>>()
        .join(",")
}

/// Whether `found` includes all the labels that the operator gives this cluster's objects.
pub fn belong_to(found: &BTreeMap<String, String>, cluster: &ClusterName) -> bool {
    object(cluster)
        .iter()
        .all(|(key, value)| found.get(key) == Some(value))
}
