//! Validates `spec.files`, and turns it into variables and a volume of the pods. Pure.

use flower_api::files::store_error;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, SecretVolumeSource};

use super::{Refusal, backup::locate, refuse, seconds_within};
use crate::{
    conditions::Reason::FilesInvalid,
    crd::{
        EnvVar, FlowerClusterSpec, Pod,
        containers::{Volume, VolumeMount},
    },
};

/// The volume with the store's Secret or claim.
pub(crate) const VOLUME: &str = "flower-files";
const DIRECTORY: &str = "/etc/flower/files";
const URL_VARIABLE: &str = "FLOWER_FILES_URL";
/// Set only to keep files out of the backups.
pub(crate) const BACKUP_VARIABLE: &str = "FLOWER_FILES_BACKUP";

/// Whether a validated pod has a file store.
pub(crate) fn are_enabled(pod: &Pod) -> bool {
    pod.env.iter().any(|one| one.name == URL_VARIABLE)
}

/// `spec.pod`, with what the file store needs.
pub(super) fn pod(spec: &FlowerClusterSpec) -> Result<Pod, Refusal> {
    let mut pod = spec.pod.clone();
    let Some(files) = &spec.files else {
        return Ok(pod);
    };
    let invalid = |why: &str| format!("spec.files.store is invalid: {}", store_error(why));
    let location = locate(&files.store, DIRECTORY.to_owned());
    let location = location.or_else(|why| refuse(FilesInvalid, invalid(why)))?;
    if let Some(claim) = location.claim.as_ref().filter(|claim| is_used(spec, claim)) {
        let why =
            format!("spec.backup, spec.restore or spec.pod also has claim {claim}; use another");
        return refuse(FilesInvalid, invalid(&why));
    }
    let grace = seconds_within(FilesInvalid, "files.grace", &files.grace, ["1h", "87600h"])?;
    let store = location.store;
    let identity = store.workload_identity.then(|| "true".to_owned());
    for (name, value) in [
        (URL_VARIABLE, Some(store.url)),
        ("FLOWER_FILES_ENDPOINT", store.endpoint),
        ("FLOWER_FILES_REGION", store.region),
        ("FLOWER_FILES_CREDENTIALS_DIR", store.credentials_dir),
        ("FLOWER_FILES_WORKLOAD_IDENTITY", identity),
        (
            BACKUP_VARIABLE,
            files
                .backup
                .filter(|is_on| !is_on)
                .map(|off| off.to_string()),
        ),
        ("FLOWER_FILES_GRACE_MS", Some((grace * 1_000).to_string())),
    ] {
        pod.env.extend(value.map(|value| EnvVar {
            name: name.to_owned(),
            value: Some(value),
            value_from: None,
        }));
    }
    if location.claim.is_some() || location.secret.is_some() {
        pod.volume_mounts.push(VolumeMount {
            name: VOLUME.to_owned(),
            mount_path: location.directory,
            sub_path: None,
            read_only: location.claim.is_none(),
        });
        pod.volumes.push(volume(location.claim, location.secret));
    }
    Ok(pod)
}

/// A pod that lists one claim as two volumes never starts.
fn is_used(spec: &FlowerClusterSpec, claim: &String) -> bool {
    let backup = spec.backup.iter().map(|one| &one.store);
    let previous = spec.backup.iter().flat_map(|one| &one.previous_stores);
    let backup = backup.chain(previous.map(|one| &one.store));
    let copy = spec.backup.iter().flat_map(|one| &one.copy);
    let backup = backup.chain(copy.map(|one| &one.store));
    let stores = backup.chain(spec.restore.iter().map(|one| &one.store));
    let volumes = spec.pod.volumes.iter();
    let volumes = volumes.filter_map(|one| Some(&one.persistent_volume_claim.as_ref()?.claim_name));
    (stores
        .filter_map(|one| one.claim_name.as_ref())
        .chain(volumes))
    .any(|used| used == claim)
}

fn volume(claim: Option<String>, secret: Option<String>) -> Volume {
    Volume {
        name: VOLUME.to_owned(),
        persistent_volume_claim: claim.map(|claim_name| PersistentVolumeClaimVolumeSource {
            claim_name,
            read_only: None,
        }),
        secret: secret.map(|name| SecretVolumeSource {
            secret_name: Some(name),
            // Missing credentials must not keep the database from starting.
            optional: Some(true),
            ..SecretVolumeSource::default()
        }),
        config_map: None,
        csi: None,
        downward_api: None,
        empty_dir: None,
        projected: None,
    }
}
