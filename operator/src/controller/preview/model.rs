//! The planner's input for a preview. Only the operator can reach the nodes, so every pod is taken
//! for a healthy member with the usage that the status shows. Pure.

use flower_api::{
    backup::BackupStatus,
    capacity::{Capacity, Resources},
    ids::{ClusterId, GroupId, MemberId},
    report::{
        ConfigVersion, Configuration, FollowerLag, Identity, Lifecycle, Report, Role, StoredOwner,
        VariableStatus,
    },
};
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use serde_json::{Value, from_value, json};

use crate::{
    controller::{
        build::{CONTAINER, statefulset},
        observe::{
            groups::{self, Checks, Group},
            hosts::{Host, Hosts},
            observed::{AuthView, ClaimView, NodeView, Observed, PodView},
        },
        plan::{cluster::ClusterState, resize, tls_default},
        validate::{self, Refusal, ValidatedCluster},
    },
    crd::{FlowerCluster, FlowerClusterStatus, security::TlsMode},
    names::Ordinal,
    pki::Pki,
};

pub(super) fn validate(object: &FlowerCluster) -> Result<ValidatedCluster, Refusal> {
    validate::validate(object, "the operator's default image")
}

/// Without `children`, the cluster has the objects of its live spec.
pub(super) fn state(
    live: Option<&FlowerCluster>,
    wanted: &FlowerCluster,
    children: Option<&[Value]>,
    now: Timestamp,
) -> Result<ClusterState, Refusal> {
    let old = live.and_then(|live| validate(live).ok());
    let assumed: Vec<_> = (old.iter().filter(|_| children.is_none()))
        .flat_map(ValidatedCluster::each_group)
        .flat_map(|spec| objects(&spec))
        .collect();
    let children = children.unwrap_or(&assumed);
    let object = with_status(wanted, old.as_ref());
    let (cluster, status) = (
        validate(&object)?,
        object.status.clone().unwrap_or_default(),
    );
    let floor = old.as_ref().and_then(resize::floor);
    let mut groups = Vec::new();
    for spec in cluster.each_group() {
        let mut observed = observe(&spec, children, &status, now);
        validate::validate_against(&spec, observed.statefulset.as_ref())?;
        let reports = observed.pods.keys().map(|&ordinal| {
            let report = report(&spec, &observed, ordinal, floor);
            (ordinal, NodeView::Reported(Box::new(report)))
        });
        observed.nodes = reports.collect();
        let mut group = Group::new(spec, observed);
        let hosts = hosts(&group, children);
        group.checks = (!hosts.is_empty()).then(|| Checks {
            hosts,
            ..Checks::default()
        });
        groups.push(group);
    }
    groups::link(&mut groups);
    tls_default::withhold(&object, &mut groups);
    // The operator writes the Secret first, which lets the pods mount it.
    if groups[0].cluster.tls.is_some() {
        let mode = TlsMode::Accept;
        groups[0].observed.pki = Some(Pki {
            mode,
            ..Pki::default()
        });
    }
    let mut state = ClusterState::new(object, groups, now);
    // With unknown keys, a source that is retained now stays so.
    let retained = status.app.into_iter().flat_map(|app| app.retained_sources);
    state.source_keys = retained.map(|title| (title, None)).collect();
    Ok(state)
}

/// The Kubernetes nodes of the pods that are to get more resources.
fn hosts(group: &Group, children: &[Value]) -> Hosts {
    let find = |kind: &str, name: &str| {
        let mut all = children.iter();
        all.find(|child| child["kind"] == kind && child["metadata"]["name"] == name)
            .cloned()
    };
    let host = |ordinal| {
        let name = group.observed.pods.get(&ordinal)?.host.as_deref()?;
        let claim = group.observed.claims.get(&ordinal)?;
        let node = find("Node", name).and_then(|node| from_value(node).ok());
        let volume = claim
            .volume
            .as_deref()
            .and_then(|volume| from_value(find("PersistentVolume", volume)?).ok());
        Some((ordinal, Host::new(name, node.as_ref(), volume.as_ref())))
    };
    resize::growing_pods(group.facts())
        .into_iter()
        .filter_map(host)
        .collect()
}

/// Completes the status, and applies new bounds as the autoscaler of groups would.
fn with_status(wanted: &FlowerCluster, old: Option<&ValidatedCluster>) -> FlowerCluster {
    let mut object = wanted.clone();
    let status = object.status.get_or_insert_default();
    (status.cluster_id).get_or_insert_with(|| ClusterId("unknown".to_owned()));
    if let Some(old) = old.filter(|_| status.groups.is_empty()) {
        for group in (0..old.groups).map(GroupId) {
            status.group_mut(group);
        }
    }
    if let Some(mut restore) = old.and_then(|old| old.restore.clone()) {
        // The data comes from the live spec's restore. That of a standby has no recorded request.
        restore.standby = None;
        status.restore_request = status.restore_request.take().or(restore.request());
        status.restored_groups = status.restored_groups.max(1);
    }
    for group in &mut status.groups {
        // The modelled members know of no recovery.
        group.recoveries = 0;
    }
    if let Some(policy) = wanted.group_scaling() {
        status.scaling.groups = Some(wanted.wanted_groups().max(policy.min).min(policy.max));
    }
    object
}

/// The StatefulSet, pods and claims of a group that matches its spec.
fn objects(spec: &ValidatedCluster) -> Vec<Value> {
    let replicas = if spec.hibernated { 0 } else { spec.replicas };
    let set = statefulset::statefulset(spec, replicas).object;
    let pods = (0..replicas).map(|ordinal| {
        let mut pod = set["spec"]["template"].clone();
        pod["kind"] = json!("Pod");
        pod["metadata"]["name"] = json!(spec.name.pod(spec.group, ordinal));
        pod["status"]["containerStatuses"] = json!([{
            "name": CONTAINER, "image": spec.image, "imageID": "", "ready": true, "restartCount": 0,
            "state": { "running": {} },
        }]);
        pod
    });
    let claims = (0..spec.replicas).map(|ordinal| {
        let mut claim = set["spec"]["volumeClaimTemplates"][0].clone();
        claim["kind"] = json!("PersistentVolumeClaim");
        claim["metadata"]["name"] = json!(spec.name.claim(spec.group, ordinal));
        claim["status"] = json!({ "capacity": { "storage": spec.storage_size } });
        claim
    });
    pods.chain(claims).chain([set.clone()]).collect()
}

fn observe(
    spec: &ValidatedCluster,
    children: &[Value],
    status: &FlowerClusterStatus,
    now: Timestamp,
) -> Observed {
    let mut observed = Observed {
        auth: AuthView::Present(Vec::new()),
        status: status.clone(),
        now,
        ..Observed::default()
    };
    let mut classes = Vec::new();
    for child in children {
        let name = child["metadata"]["name"].as_str().unwrap_or_default();
        match child["kind"].as_str().unwrap_or_default() {
            "StatefulSet" if name == spec.name.group(spec.group) => {
                observed.statefulset = from_value(child.clone()).ok();
            }
            "Pod" => {
                if let Some(ordinal) = spec.name.ordinal_of_pod(spec.group, name)
                    && let Ok(pod) = from_value::<Pod>(child.clone())
                {
                    observed.pods.insert(ordinal, PodView::of(&pod));
                    observed.pod_objects.insert(ordinal, pod);
                }
            }
            "PersistentVolumeClaim" => {
                if let Some(ordinal) = spec.name.ordinal_of_claim(spec.group, name)
                    && let Ok(claim) = from_value::<PersistentVolumeClaim>(child.clone())
                {
                    observed.claims.insert(ordinal, ClaimView::of(&claim));
                }
            }
            "StorageClass" => classes.push(child.clone()),
            _ => {}
        }
    }
    if classes.is_empty() {
        let used = observed.claims.values().map(|claim| &claim.class);
        classes.extend(used.chain([&spec.storage_class]).map(|name| {
            let annotations = json!({ "storageclass.kubernetes.io/is-default-class": "true" });
            let metadata = json!({ "name": name, "annotations": annotations });
            json!({ "metadata": metadata, "provisioner": "", "allowVolumeExpansion": true })
        }));
    }
    observed.storage_classes = from_value(Value::Array(classes)).ok();
    observed
}

/// `floor` is the lowest memory limit that the node takes without a restart.
fn report(spec: &ValidatedCluster, observed: &Observed, at: Ordinal, floor: Option<u64>) -> Report {
    let (status, id) = (&observed.status, |at: Ordinal| MemberId(u64::from(at) + 1));
    let ordinals = || observed.pods.keys().copied();
    let leader = ordinals().next().map(id);
    let identity = Identity {
        cluster: status.cluster_id.clone(),
        group: spec.group,
        member: Some(id(at)),
        lifecycle: Lifecycle::Member,
        broken: None,
        copy: None,
        version: version(spec, status, at).unwrap_or_default(),
        name: spec.name.pod(spec.group, at),
    };
    let address = |at| {
        (
            id(at),
            spec.name.peer_address(&spec.namespace, spec.group, at),
        )
    };
    let follower = |at| FollowerLag {
        member: id(at),
        matched: Some(0),
        lag_entries: 0,
        contact_ms: Some(0),
        image: None,
    };
    let mut report = Report {
        role: match leader == Some(id(at)) {
            true => Role::Leader,
            false => Role::Follower,
        },
        leader,
        quorum_lease: true,
        configuration: Some(Configuration {
            version: ConfigVersion { term: 0, index: 0 },
            committed: true,
            voters: vec![ordinals().map(id).collect()],
            members: ordinals().map(address).collect(),
        }),
        followers: ordinals().map(follower).collect(),
        formed: true,
        owner: Some(StoredOwner {
            uid: spec.uid.clone(),
            generation: spec.generation,
        }),
        capacity: Some(Capacity::default()),
        resources: Some(Resources {
            min_memory_bytes: floor,
            // The status does not show which file is bloated, so none is.
            encoded_bytes: Some(u64::MAX),
            ..Resources::default()
        }),
        partitioning: Some(Default::default()),
        backup: Some(BackupStatus::default()),
        variables: Some(VariableStatus {
            required: vec![String::new()],
            missing: Vec::new(),
        }),
        ..Report::bare(identity, String::new())
    };
    if let Some(total) = &status.footprint {
        let share = |bytes: i64, among: i32| bytes.unsigned_abs() / among.max(1) as u64;
        report.footprint.stored_bytes = share(total.stored_bytes, status.group_count);
        report.footprint.state_file_bytes = share(total.file_bytes, status.replicas);
    }
    report
}

/// The version that a pod reported last.
fn version(spec: &ValidatedCluster, status: &FlowerClusterStatus, at: Ordinal) -> Option<String> {
    let pod = spec.name.pod(spec.group, at);
    let mut members = status.group(spec.group)?.members.iter();
    members.find(|member| member.pod == pod)?.version.clone()
}
