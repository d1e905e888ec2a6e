//! The state that one reconciliation observed, with pure accessors. An unreachable node is a value
//! here, not an error. The I/O is in `observe`.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{
    admin::Endpoint,
    ids::{ClusterId, GroupId, MemberId},
    partitions::GroupAddresses,
    report::{Disk, Lifecycle, Report, catch_up::SnapshotRefusal},
};
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, PodSpec},
        storage::v1::StorageClass,
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
    jiff::Timestamp,
};
use serde_json::Value;

use crate::{
    amount::Amount,
    controller::build::{CONTAINER, Kind, mounts},
    controller::validate::ValidatedCluster,
    crd::{FlowerClusterStatus, status::GroupStatus},
    labels,
    names::Ordinal,
    pki::Pki,
};

/// The observed state of one group.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// The group's StatefulSet.
    pub statefulset: Option<StatefulSet>,
    /// Objects that have this cluster's names but another owner.
    pub foreign: Vec<String>,
    /// Some object carries this cluster's labels but has no owner, and is to be adopted.
    pub orphans: bool,
    /// Metadata of the token Secret, if the operator generated it.
    pub generated_secret: Option<ObjectMeta>,
    /// Metadata of the Secret `NAME-pki`.
    pub pki_secret: Option<ObjectMeta>,
    /// Its contents.
    pub pki: Option<Pki>,
    /// The admission error that keeps a missing pod from being created.
    pub pod_rejected: Option<String>,
    /// The complete objects behind `pods`.
    pub pod_objects: BTreeMap<Ordinal, Pod>,
    /// Pods by ordinal.
    pub pods: BTreeMap<Ordinal, PodView>,
    /// Volume claims by ordinal.
    pub claims: BTreeMap<Ordinal, ClaimView>,
    /// Node reports by pod ordinal.
    pub nodes: BTreeMap<Ordinal, NodeView>,
    /// The Secret with the tokens.
    pub auth: AuthView,
    /// The application's bundle.
    pub app: AppView,
    /// The bundle's source code, if available.
    pub bundle: Option<String>,
    /// The reason its deployment was recently deferred. It is retried later.
    pub put_off: Option<String>,
    /// The live StatefulSet and all other objects with this cluster's names.
    pub live: BTreeMap<(Kind, String), Value>,
    /// All StorageClasses, if they were needed and could be read.
    pub storage_classes: Option<Vec<StorageClass>>,
    /// Time of the observation.
    pub now: Timestamp,
    /// The PodMonitor's CRD exists.
    pub pod_monitors: bool,
    /// The status that was read, or the default if there is none.
    pub status: FlowerClusterStatus,
    /// Cluster-wide facts.
    pub topology: Topology,
}

/// Facts derived from all groups.
#[derive(Debug, Clone, Default)]
pub struct Topology {
    /// The groups registered with group 0; `None` while it has no leader.
    pub registered: Option<Vec<GroupAddresses>>,
    /// Number of groups, counted from 0, that are ready to be registered.
    pub formed: u32,
}

impl Topology {
    /// Whether `group` is registered; `None` while group 0 has no leader.
    pub fn has(&self, group: GroupId) -> Option<bool> {
        Some(
            self.registered
                .as_ref()?
                .iter()
                .any(|one| one.group == group),
        )
    }
}

/// A pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodView {
    /// Its uid.
    pub uid: String,
    /// Address, once it has one.
    pub ip: Option<String>,
    /// Its container image.
    pub image: Option<String>,
    /// Its container has started at least once.
    pub started: bool,
    /// Its container is running.
    pub running: bool,
    /// Passes its readiness probe on a Kubernetes node that is still alive.
    pub ready: bool,
    /// It is being deleted.
    pub terminating: bool,
    /// The reason its container is waiting, such as ImagePullBackOff.
    pub waiting: Option<String>,
    /// Hash of the template that it was created from.
    pub template_hash: Option<String>,
    /// The `kubectl rollout restart` annotation that it was created with.
    pub restarted_at: Option<String>,
    /// Its container is configured for TLS.
    pub tls: bool,
    /// Role label.
    pub role: Option<String>,
    /// Kubernetes node that it is scheduled on.
    pub host: Option<String>,
    /// When its container last ended, if that was an OOM kill.
    pub oom_killed: Option<Timestamp>,
}

/// A volume claim.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClaimView {
    /// Its uid.
    pub uid: String,
    /// The volume that it is bound to.
    pub volume: Option<String>,
    /// The name of the deleted Kubernetes node that its volume is pinned to. Not set for a node
    /// that is merely unreachable.
    pub gone_with: Option<String>,
    /// It is being deleted.
    pub terminating: bool,
    /// Creation time.
    pub created: Option<Timestamp>,
    /// Owners.
    pub owners: Vec<OwnerReference>,
    /// Capacity of the bound volume.
    pub capacity: Option<String>,
    /// Requested size in bytes.
    pub requested: Option<u64>,
    /// StorageClass.
    pub class: Option<String>,
    /// Since when the volume has been waiting for its file system to grow.
    pub resize_pending_since: Option<Timestamp>,
    /// Complete metadata.
    pub metadata: ObjectMeta,
}

/// The result of querying a node.
#[derive(Debug, Clone, PartialEq)]
pub enum NodeView {
    /// Its report.
    Reported(Box<Report>),
    /// It did not respond.
    Unreachable {
        /// The reason.
        why: String,
    },
}

/// The Secret with the tokens.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum AuthView {
    /// It does not exist.
    #[default]
    Missing,
    /// A key is missing or empty.
    Invalid(String),
    /// It has all keys; holds the admin tokens, newest first.
    Present(Vec<String>),
    /// It has all keys, but some nodes, possibly including the leader, reject its tokens.
    Unaccepted,
}

/// Shows the number of tokens, never their values.
impl std::fmt::Debug for AuthView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Missing => f.write_str("Missing"),
            Self::Invalid(why) => f.debug_tuple("Invalid").field(why).finish(),
            Self::Present(tokens) => write!(f, "Present({} tokens)", tokens.len()),
            Self::Unaccepted => f.write_str("Unaccepted"),
        }
    }
}

/// The application's bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AppView {
    /// The spec names none.
    #[default]
    Unmanaged,
    /// The ConfigMap or its key is missing, or the bundle is unusable.
    Unusable {
        /// Reason of the condition.
        reason: crate::conditions::Reason,
        /// Human-readable message.
        message: String,
    },
    /// The bundle was found.
    Bundle {
        /// SHA-256, hex.
        hash: String,
        /// The reason, if the group recently rejected this bundle.
        refused: Option<String>,
    },
}

impl PodView {
    /// Summarizes a Kubernetes pod.
    pub fn of(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        let container = status
            .and_then(|status| status.container_statuses.as_ref())
            .and_then(|all| all.iter().find(|one| one.name == CONTAINER));
        let state = container.and_then(|one| one.state.as_ref());
        let annotation = |key: &str| pod.metadata.annotations.as_ref()?.get(key).cloned();
        Self {
            uid: pod.metadata.uid.clone().unwrap_or_default(),
            ip: status
                .and_then(|status| status.pod_ip.clone())
                .filter(|ip| !ip.is_empty()),
            image: pod
                .spec
                .as_ref()
                .and_then(|spec| spec.containers.iter().find(|one| one.name == CONTAINER))
                .and_then(|one| one.image.clone()),
            started: container.is_some_and(|one| {
                one.restart_count > 0
                    || one
                        .state
                        .as_ref()
                        .is_some_and(|s| s.running.is_some() || s.terminated.is_some())
            }),
            running: state.is_some_and(|state| state.running.is_some()),
            ready: container.is_some_and(|one| one.ready) && !marked_unready(pod),
            tls: pod
                .spec
                .as_ref()
                .is_some_and(|spec| mounts::sets(spec, mounts::TLS_VARIABLE)),
            host: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
            oom_killed: container.and_then(oom_killed),
            terminating: pod.metadata.deletion_timestamp.is_some(),
            waiting: waiting(pod, container),
            template_hash: annotation(labels::TEMPLATE_HASH),
            restarted_at: annotation(labels::RESTARTED_AT),
            role: pod
                .metadata
                .labels
                .as_ref()
                .and_then(|all| all.get(labels::ROLE).cloned()),
        }
    }
    /// Its admin API, once it has an address.
    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        let plain = super::endpoint(self.ip.as_deref()?);
        Some(if self.tls {
            Endpoint(plain.0.replacen("http", "https", 1))
        } else {
            plain
        })
    }
    /// Ready and not terminating. A terminating pod can stay ready until its process exits.
    pub fn serves(&self) -> bool {
        self.ready && !self.terminating
    }
}

/// When a Kubernetes node dies, only its pods' Ready conditions change, not their container statuses.
fn marked_unready(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|one| one.type_ == "Ready" && one.status != "True")
}

fn oom_killed(container: &ContainerStatus) -> Option<Timestamp> {
    container
        .state
        .iter()
        .chain(&container.last_state)
        .filter_map(|state| state.terminated.as_ref())
        .find(|ended| ended.reason.as_deref() == Some("OOMKilled"))?
        .finished_at
        .as_ref()
        .map(|time| time.0)
}

/// The reason a pod is not running: the kubelet's waiting reason with the last termination, or the
/// scheduler's message.
fn waiting(pod: &Pod, container: Option<&ContainerStatus>) -> Option<String> {
    let detail = |reason: Option<&String>, message: Option<&String>| {
        let reason = reason.filter(|text| !text.is_empty())?;
        let message: String = message.map_or(String::new(), |text| {
            format!(": {}", text.chars().take(300).collect::<String>())
        });
        Some(format!("{reason}{message}"))
    };
    let state = container.and_then(|one| one.state.as_ref());
    if let Some(waits) = state.and_then(|state| state.waiting.as_ref()) {
        let why = detail(waits.reason.as_ref(), waits.message.as_ref())?;
        let last = container.and_then(|one| one.last_state.as_ref()?.terminated.as_ref());
        return Some(match last {
            Some(last) => {
                let (code, name) = (last.exit_code, pod.metadata.name.as_deref());
                let name = name.unwrap_or_default();
                let detail = last.message.as_deref().and_then(last_line);
                let detail = detail.map_or(String::new(), |line| format!(" with '{line}'"));
                format!(
                    "{why} (exited{detail}, exit code {code}; see `kubectl logs {name} --previous`)"
                )
            }
            None => why,
        });
    }
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let scheduled = conditions.iter().find(|one| one.type_ == "PodScheduled")?;
    if scheduled.status == "True" {
        return None;
    }
    detail(scheduled.reason.as_ref(), scheduled.message.as_ref())
}

/// The last line of a termination message that holds the tail of the container's log.
fn last_line(log: &str) -> Option<String> {
    let line = log
        .lines()
        .rev()
        .map(str::trim)
        .find(|line| !line.is_empty())?;
    Some(line.chars().take(300).collect())
}

fn requested_size(claim: &PersistentVolumeClaim) -> Option<Amount> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(Amount(requests.get("storage")?.0.clone()))
}

fn resize_pending_since(claim: &PersistentVolumeClaim) -> Option<Timestamp> {
    let conditions = claim.status.as_ref()?.conditions.as_ref()?;
    let pending = conditions
        .iter()
        .find(|one| one.type_ == "FileSystemResizePending" && one.status == "True")?;
    Some(pending.last_transition_time.as_ref()?.0)
}

impl ClaimView {
    /// Capacity of the bound volume in bytes.
    pub fn capacity_bytes(&self) -> Option<u64> {
        Amount::from(self.capacity.as_deref()?).bytes()
    }
    /// Whether it is bound and requests more than its volume has.
    pub(crate) fn is_expanding(&self) -> bool {
        !self.terminating && self.capacity.is_some() && self.requested > self.capacity_bytes()
    }
    /// Summarizes a Kubernetes claim.
    pub fn of(claim: &PersistentVolumeClaim) -> Self {
        Self {
            uid: claim.metadata.uid.clone().unwrap_or_default(),
            volume: claim
                .status
                .as_ref()
                .filter(|status| status.phase.as_deref() == Some("Bound"))
                .and(claim.spec.as_ref())
                .and_then(|spec| spec.volume_name.clone()),
            gone_with: None,
            requested: requested_size(claim).and_then(|size| size.bytes()),
            class: claim
                .spec
                .as_ref()
                .and_then(|spec| spec.storage_class_name.clone()),
            resize_pending_since: resize_pending_since(claim),
            capacity: claim
                .status
                .as_ref()
                .and_then(|status| status.capacity.as_ref()?.get("storage"))
                .map(|size| size.0.clone()),
            metadata: claim.metadata.clone(),
            terminating: claim.metadata.deletion_timestamp.is_some(),
            created: claim
                .metadata
                .creation_timestamp
                .as_ref()
                .map(|time| time.0),
            owners: claim.metadata.owner_references.clone().unwrap_or_default(),
        }
    }
}

/// The disk space of the log that a node keeps for lagging voters.
pub(crate) fn retained_log_bytes(report: &Report) -> u64 {
    let catch_up = report.catch_up.as_ref();
    catch_up.map_or(0, |catch_up| catch_up.retained_log_bytes)
}

impl Observed {
    /// The report of the node with this ordinal, if it responded.
    pub fn report(&self, ordinal: Ordinal) -> Option<&Report> {
        match self.nodes.get(&ordinal) {
            Some(NodeView::Reported(report)) => Some(report),
            _ => None,
        }
    }
    /// The version that a pod reports. While it is silent, its last report counts if it has the
    /// image that was rolled out last.
    pub(crate) fn version(&self, cluster: &ValidatedCluster, ordinal: Ordinal) -> Option<&str> {
        if let Some(report) = self.report(ordinal) {
            return Some(&report.identity.version);
        }
        let image = self.pods.get(&ordinal)?.image.as_ref();
        image.filter(|image| self.status.image.as_ref() == Some(image))?;
        let pod = cluster.name.pod(cluster.group, ordinal);
        let mut members = self.group(cluster.group)?.members.iter();
        members.find(|member| member.pod == pod)?.version.as_deref()
    }
    /// Whether any pod has run this image. An image that cannot be pulled is no fallback.
    pub fn has_run(&self, image: &str) -> bool {
        let mut pods = self.pods.values().filter(|pod| pod.started);
        pods.any(|pod| pod.image.as_deref() == Some(image))
    }
    /// All reports.
    pub fn reports(&self) -> impl Iterator<Item = (Ordinal, &Report)> {
        self.nodes.iter().filter_map(|(ordinal, node)| match node {
            NodeView::Reported(report) => Some((*ordinal, report.as_ref())),
            NodeView::Unreachable { .. } => None,
        })
    }
    /// A node's volume, if it is known. Retained log counts as free, because it gives way.
    pub(crate) fn disk(&self, ordinal: Ordinal) -> Option<Disk> {
        let report = self.report(ordinal)?;
        let disk = Disk {
            free_bytes: report.disk.free_bytes + retained_log_bytes(report),
            ..report.disk
        };
        (disk.capacity_bytes > 0).then_some(disk)
    }
    /// All known volumes.
    pub(crate) fn disks(&self) -> impl Iterator<Item = (Ordinal, Disk)> {
        self.reports()
            .filter_map(|(ordinal, _)| Some((ordinal, self.disk(ordinal)?)))
    }
    /// Set while a node refuses snapshots for lack of space.
    pub(crate) fn snapshot_refusal(&self, ordinal: Ordinal) -> Option<SnapshotRefusal> {
        self.report(ordinal)?.catch_up.as_ref()?.refusal
    }
    /// The nodes that may need a new volume, because they are damaged or refuse snapshots.
    pub(crate) fn faulty_members(&self) -> impl Iterator<Item = Ordinal> {
        self.reports()
            .filter(|(ordinal, report)| {
                report.damage().is_some() || self.snapshot_refusal(*ordinal).is_some()
            })
            .map(|(ordinal, _)| ordinal)
    }
    /// Key and value bytes on the largest replica.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let sizes = self
            .reports()
            .map(|(_, report)| report.footprint.stored_bytes);
        sizes.max().unwrap_or(0)
    }
    /// A node's current member id; `None` if it did not report one.
    pub fn member(&self, ordinal: Ordinal) -> Option<MemberId> {
        self.report(ordinal)?.identity.member
    }
    /// Whether a pod responds and is in its group's configuration.
    pub(crate) fn is_member(&self, ordinal: Ordinal) -> bool {
        self.report(ordinal)
            .is_some_and(|one| one.identity.lifecycle == Lifecycle::Member)
    }
    /// A group's entry in the saved status.
    pub fn group(&self, group: GroupId) -> Option<&GroupStatus> {
        self.status.group(group)
    }
    /// The number of recoveries of a group, according to the saved status.
    pub fn recoveries(&self, group: GroupId) -> u32 {
        let known = self.group(group).map_or(0, |one| one.recoveries);
        u32::try_from(known).unwrap_or(0)
    }
    /// Cluster ids found on volumes other than copies.
    pub fn clusters_on_volumes(&self) -> BTreeSet<&ClusterId> {
        self.reports()
            .filter(|(_, report)| report.identity.copy.is_none())
            .filter_map(|(_, report)| report.identity.cluster.as_ref())
            .collect()
    }
    /// Size and class of the claims that the live StatefulSet creates.
    pub fn claim_template(&self) -> Option<(Amount, Option<String>)> {
        let set = self.statefulset.as_ref()?.spec.as_ref()?;
        let claim = set.volume_claim_templates.as_ref()?.first()?;
        Some((
            requested_size(claim)?,
            claim.spec.as_ref()?.storage_class_name.clone(),
        ))
    }
    /// The specs of the live pod template and of all pods.
    pub(crate) fn pod_specs(&self) -> impl Iterator<Item = &PodSpec> {
        let template = self
            .statefulset
            .iter()
            .filter_map(|set| set.spec.as_ref()?.template.spec.as_ref());
        template.chain(
            self.pod_objects
                .values()
                .filter_map(|pod| pod.spec.as_ref()),
        )
    }
    /// Whether the StatefulSet is being deleted.
    pub fn statefulset_terminating(&self) -> bool {
        self.statefulset
            .as_ref()
            .is_some_and(|set| set.metadata.deletion_timestamp.is_some())
    }
    /// Replicas of the live StatefulSet.
    pub fn statefulset_replicas(&self) -> Option<u32> {
        let spec = self.statefulset.as_ref()?.spec.as_ref()?;
        u32::try_from(spec.replicas.unwrap_or(1)).ok()
    }
    /// The `kubectl rollout restart` annotation of the live template.
    pub fn restarted_at(&self) -> Option<&str> {
        self.statefulset
            .as_ref()?
            .spec
            .as_ref()?
            .template
            .metadata
            .as_ref()?
            .annotations
            .as_ref()?
            .get(labels::RESTARTED_AT)
            .map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_looping_node_reports_the_cause() {
        let pod = |message: &str| {
            let ended = serde_json::json!({ "exitCode": 1, "message": message });
            let container = serde_json::json!({
                "name": "flower", "image": "flower", "imageID": "", "ready": false, "restartCount": 3,
                "state": { "waiting": { "reason": "CrashLoopBackOff" } },
                "lastState": { "terminated": ended },
            });
            let pod = serde_json::json!({
                "metadata": { "name": "db-g0-0" },
                "status": { "containerStatuses": [container] },
            });
            let pod: Pod = serde_json::from_value(pod).unwrap();
            let status = pod.status.clone().unwrap().container_statuses.unwrap();
            waiting(&pod, status.first()).unwrap()
        };
        let end = "exit code 1; see `kubectl logs db-g0-0 --previous`)";
        assert_eq!(
            pod("{\"level\":\"INFO\"}\nflower: FLOWER_WORKERS is 'x'\n\n"),
            format!("CrashLoopBackOff (exited with 'flower: FLOWER_WORKERS is 'x'', {end}"),
        );
        assert_eq!(pod(""), format!("CrashLoopBackOff (exited, {end}"));
    }
}
