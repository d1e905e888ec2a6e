//! The spec that each group is to reach, and the one that it can take now. Pure.

use super::{
    Hold,
    cluster::{ClusterPlan, ClusterState},
    image_rollout, sources, support,
};
use crate::{
    controller::{
        build::mounts::{self, BACKUP_VARIABLE, TLS_VARIABLE},
        observe::groups::Group,
        validate::{ValidatedCluster, backup::Backup},
    },
    crd::security::TlsMode,
};

/// The specs once every staged change is complete.
pub(super) fn wanted(state: &ClusterState, plan: &mut ClusterPlan) -> Vec<ValidatedCluster> {
    let image = image(state);
    let sources = sources::with_retained(state, plan);
    let spec = |group: &Group| {
        let mut spec = group.cluster.clone();
        spec.image.clone_from(&image);
        if let Some(sources) = &sources {
            sources::mount(&mut spec, sources.clone());
        }
        spec
    };
    state.groups.iter().map(spec).collect()
}

/// If neither the spec nor the status names an image, keeps the one that has already run. The
/// status may have been lost, and an operator upgrade must not restart a cluster.
fn image(state: &ClusterState) -> String {
    let (object, first) = (&state.object, &state.groups[0]);
    let recorded = object.status.as_ref().and_then(|one| one.image.as_ref());
    let is_named = object.spec.image.is_some() || recorded.is_some();
    let running = image_rollout::live_image(&first.observed)
        .filter(|image| !is_named && first.observed.has_run(image));
    running.unwrap_or(&first.cluster.image).to_owned()
}

/// The specs without the settings that the pods cannot take yet, and the hold for backups.
pub(super) fn staged(
    state: &ClusterState,
    wanted: &[ValidatedCluster],
) -> (Vec<ValidatedCluster>, Option<Hold>) {
    let (spec, groups) = (&state.object.spec, &state.groups);
    let mount_tls = match &groups[0].observed.pki {
        Some(pki) => pki.mode != TlsMode::Off,
        // The pods of a new cluster wait for the Secret instead of starting in plaintext.
        None => spec.tls.is_some() && support::setting(groups, TLS_VARIABLE).max() != Some(false),
    };
    let backup = spec.backup.as_ref();
    let hold = backup.and_then(|_| support::postponed(groups, BACKUP_VARIABLE, "backup"));
    let encryption = backup.and_then(|one| one.encryption.as_ref());
    let keys_hold = encryption.and_then(|_| support::postponed_encryption(groups));
    let keep = backup
        .and_then(|one| one.keep)
        .filter(|keep| *keep != Default::default());
    let keep_hold = keep
        .and_then(|_| support::postponed_addition(groups, mounts::KEEP_VARIABLE, "backup.keep"));
    let copy = backup.and_then(|one| one.copy.as_ref());
    let copy_hold = copy
        .and_then(|_| support::postponed_addition(groups, mounts::COPY_VARIABLE, "backup.copy"));
    let supported = |backup: Backup| Backup {
        keep: backup.keep.filter(|_| keep_hold.is_none()),
        copy: backup.copy.filter(|_| copy_hold.is_none()),
        ..backup
    };
    let stage = |wanted: &ValidatedCluster| ValidatedCluster {
        mount_tls,
        backup: match (&hold, &keys_hold) {
            (Some(_), _) => None,
            (None, Some(_)) => (wanted.backup.clone()).and_then(|one| unencrypted(state, one)),
            (None, None) => wanted.backup.clone(),
        }
        .map(supported),
        ..wanted.clone()
    };
    let staged = wanted.iter().map(stage).collect();
    (staged, hold.or(keys_hold).or(keep_hold).or(copy_hold))
}

/// The backups of pods that cannot encrypt yet. Plaintext goes only where it already does.
fn unencrypted(state: &ClusterState, mut backup: Backup) -> Option<Backup> {
    (backup.location.keys, backup.location.store.keys_file) = (None, None);
    let url = Some(backup.location.store.url.as_str());
    let mut pods = (state.groups.iter()).flat_map(|group| group.observed.pod_specs());
    let is_in_use = pods.any(|pod| mounts::value(pod, BACKUP_VARIABLE) == url);
    is_in_use.then_some(backup)
}
