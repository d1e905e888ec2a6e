//! Validation of the containers, volumes and mounts in `spec.pod`. Pure.
//!
//! A name or path is refused even if the setting that needs it is off, so that enabling TLS or
//! backups later cannot make a spec invalid.

use std::{
    collections::HashSet,
    path::{Component, Path},
};

use flower_api::ports::{ADMIN, CLIENT, PEER};

use super::{Refusal, refuse};
use crate::{
    conditions::Reason::{PodConflict, PodInvalid, QuantityInvalid},
    crd::{
        FlowerClusterSpec, Pod,
        containers::{Container, OPERATOR_VOLUME_PREFIX, OPERATOR_VOLUMES, Volume, VolumeMount},
        pod::STOP_DELAY_SECONDS,
    },
    names::{CLAIM_TEMPLATE, CONTAINER, ClusterName},
};

/// No mount of the database container may be one of these, or lie above or below one.
const OPERATOR_PATHS: [&str; 6] = [
    "/var/lib/flower",
    "/etc/flower",
    "/mnt/backup",
    "/mnt/restore",
    "/tmp",
    "/usr/bin/flower",
];
/// The operator's volumes that other containers may read.
const READABLE_VOLUMES: [&str; 2] = [CLAIM_TEMPLATE, "auth"];

pub(super) fn check(spec: &FlowerClusterSpec, cluster: &ClusterName) -> Result<(), Refusal> {
    let pod = &spec.pod;
    if let Some(delay) = pod
        .stop_delay_seconds
        .filter(|delay| !STOP_DELAY_SECONDS.contains(delay))
    {
        let (min, max) = STOP_DELAY_SECONDS.into_inner();
        return refuse(
            PodInvalid,
            format!("spec.pod.stopDelaySeconds is {delay}; it must be from {min} to {max}"),
        );
    }
    check_volumes(pod, cluster)?;
    check_claims(spec, cluster)?;
    check_mounts("volumeMounts", &pod.volume_mounts, pod, &[])?;
    for mount in &pod.volume_mounts {
        let path = Path::new(&mount.mount_path);
        let overlaps = |ours: &&str| path.starts_with(ours) || Path::new(ours).starts_with(path);
        if let Some(ours) = OPERATOR_PATHS.into_iter().find(overlaps) {
            return refuse(
                PodConflict,
                format!(
                    "spec.pod.volumeMounts: the path {} overlaps {ours}, which is reserved for the database; use another path",
                    mount.mount_path
                ),
            );
        }
    }
    let mut names = HashSet::from([CONTAINER]);
    for (list, container) in pod.containers() {
        let field = format!("{list}[{}]", container.name);
        if !names.insert(&container.name) {
            return refuse(
                PodConflict,
                format!(
                    "spec.pod.{field}: the database or another container has this name; rename it"
                ),
            );
        }
        check_container(&field, container)?;
        check_mounts(
            &format!("{field}.volumeMounts"),
            &container.volume_mounts,
            pod,
            &READABLE_VOLUMES,
        )?;
    }
    let has_probe = |one: &&Container| one.startup_probe.is_some() || one.liveness_probe.is_some();
    if let Some(Container { name, .. }) = pod.init_containers.iter().find(has_probe) {
        return refuse(
            PodInvalid,
            format!(
                "spec.pod.initContainers[{name}] has a probe; remove it, or move the container to spec.pod.sidecars"
            ),
        );
    }
    check_ports(pod)
}

fn check_container(field: &str, container: &Container) -> Result<(), Refusal> {
    let resources = &container.resources;
    let mut amounts = resources.requests.iter().chain(&resources.limits);
    if let Some((resource, amount)) = amounts.find(|(_, amount)| amount.milli().is_none()) {
        return refuse(
            QuantityInvalid,
            format!(
                "spec.pod.{field}.resources: {resource} '{amount}' is not a valid quantity; use a value such as 64Mi or 0.1"
            ),
        );
    }
    let mut names = HashSet::new();
    match container.env.iter().find(|one| !names.insert(&one.name)) {
        Some(variable) => refuse(
            PodInvalid,
            format!(
                "spec.pod.{field}.env sets {} twice; remove one",
                variable.name
            ),
        ),
        None => Ok(()),
    }
}

/// All containers of a pod share its address.
fn check_ports(pod: &Pod) -> Result<(), Refusal> {
    let ours = [CLIENT, PEER, ADMIN].map(i32::from);
    let mut names = HashSet::from(["client", "peer", "admin"]);
    let mut numbers = HashSet::new();
    for (list, container) in pod.containers() {
        for port in &container.ports {
            let number = port.container_port;
            let taken = match port.name.as_deref() {
                _ if ours.contains(&number) || !numbers.insert((number, port.protocol)) => {
                    format!("port {number}")
                }
                Some(name) if !names.insert(name) => format!("the port name {name}"),
                _ => continue,
            };
            return refuse(
                PodConflict,
                format!(
                    "spec.pod.{list}[{}].ports: the database or another container has {taken}; choose another",
                    container.name
                ),
            );
        }
    }
    Ok(())
}

fn check_volumes(pod: &Pod, cluster: &ClusterName) -> Result<(), Refusal> {
    let mut names = HashSet::new();
    for volume in &pod.volumes {
        let name = volume.name.as_str();
        let (reason, problem) = if OPERATOR_VOLUMES.contains(&name)
            || name.starts_with(OPERATOR_VOLUME_PREFIX)
        {
            (
                PodConflict,
                "the name is reserved for the operator; rename it",
            )
        } else if !names.insert(name) {
            (PodConflict, "another volume has this name; rename it")
        } else if sources(volume) != 1 {
            (
                PodInvalid,
                "set exactly one of configMap, csi, downwardAPI, emptyDir, persistentVolumeClaim, projected and secret",
            )
        } else if mounts_whole(volume, &cluster.pki_secret()) {
            (
                PodConflict,
                "this Secret holds the CA's key, which pods must not see; list the keys that you need under items",
            )
        } else {
            continue;
        };
        return refuse(reason, format!("spec.pod.volumes[{name}]: {problem}"));
    }
    Ok(())
}

fn sources(volume: &Volume) -> usize {
    let set = [
        volume.config_map.is_some(),
        volume.csi.is_some(),
        volume.downward_api.is_some(),
        volume.empty_dir.is_some(),
        volume.persistent_volume_claim.is_some(),
        volume.projected.is_some(),
        volume.secret.is_some(),
    ];
    set.into_iter().filter(|set| *set).count()
}

/// Whether the volume has all keys of a Secret.
fn mounts_whole(volume: &Volume, secret: &str) -> bool {
    let direct = volume
        .secret
        .iter()
        .map(|one| (one.secret_name.as_deref(), &one.items));
    let projected = volume
        .projected
        .iter()
        .flat_map(|one| one.sources.iter().flatten());
    let projected = projected.filter_map(|source| source.secret.as_ref());
    direct
        .chain(projected.map(|one| (Some(one.name.as_str()), &one.items)))
        .any(|(name, items)| name == Some(secret) && items.as_ref().is_none_or(Vec::is_empty))
}

/// A pod that lists one claim as two volumes never starts.
fn check_claims(spec: &FlowerClusterSpec, cluster: &ClusterName) -> Result<(), Refusal> {
    let backup = spec.backup.iter().map(|one| &one.store);
    let previous = spec.backup.iter().flat_map(|one| &one.previous_stores);
    let backup = backup.chain(previous.map(|one| &one.store));
    let copy = spec.backup.iter().flat_map(|one| &one.copy);
    let backup = backup.chain(copy.map(|one| &one.store));
    let stores = backup.chain(spec.restore.iter().map(|one| &one.store));
    let mut used: HashSet<&String> = stores.filter_map(|one| one.claim_name.as_ref()).collect();
    let data = format!("{CLAIM_TEMPLATE}-{cluster}-g");
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    for volume in &spec.pod.volumes {
        let Some(claim) = volume
            .persistent_volume_claim
            .as_ref()
            .map(|one| &one.claim_name)
        else {
            continue;
        };
        let member = claim
            .strip_prefix(&data)
            .and_then(|rest| rest.split_once('-'));
        let problem = if member.is_some_and(|(group, pod)| is_number(group) && is_number(pod)) {
            "holds a member's data; mount the volume data with readOnly: true instead"
        } else if !used.insert(claim) {
            "is also that of another volume, spec.backup or spec.restore; use another claim"
        } else {
            continue;
        };
        return refuse(
            PodConflict,
            format!("spec.pod.volumes[{}]: claim {claim} {problem}", volume.name),
        );
    }
    Ok(())
}

fn check_mounts(
    field: &str,
    mounts: &[VolumeMount],
    pod: &Pod,
    readable: &[&str],
) -> Result<(), Refusal> {
    let mut paths = HashSet::new();
    for mount in mounts {
        let (name, path) = (mount.name.as_str(), Path::new(&mount.mount_path));
        let is_readable = readable.contains(&name);
        let (reason, problem) = if is_readable && !mount.read_only {
            (
                PodConflict,
                "only the database may write to this volume; set readOnly: true",
            )
        } else if !is_readable && pod.volumes.iter().all(|one| one.name != name) {
            (PodInvalid, "spec.pod.volumes has no such volume")
        } else if !path.has_root() || path.components().any(|part| part == Component::ParentDir) {
            (
                PodInvalid,
                "mountPath must be an absolute path without '..'",
            )
        } else if !paths.insert(path) {
            (PodConflict, "another mount has the same path")
        } else {
            continue;
        };
        return refuse(reason, format!("spec.pod.{field}[{name}]: {problem}"));
    }
    Ok(())
}
