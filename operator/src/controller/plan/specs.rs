//! The spec that each group is to reach, and the one that it can take now. Pure.

use super::{
    cluster::{ClusterPlan, ClusterState},
    image_rollout, sources,
};
use crate::{
    controller::{
        build::mounts::TLS_VARIABLE,
        observe::groups::{self, Group},
        validate::ValidatedCluster,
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

/// The specs with the TLS files mounted as the current stage needs.
pub(super) fn staged(state: &ClusterState, wanted: &[ValidatedCluster]) -> Vec<ValidatedCluster> {
    let groups = &state.groups;
    let mount_tls = match &groups[0].observed.pki {
        Some(pki) => pki.mode != TlsMode::Off,
        // The pods of a new cluster wait for the Secret instead of starting in plaintext.
        None => {
            wanted[0].tls.is_some() && groups::setting(groups, TLS_VARIABLE).max() != Some(false)
        }
    };
    let stage = |wanted: &ValidatedCluster| ValidatedCluster {
        mount_tls,
        ..wanted.clone()
    };
    wanted.iter().map(stage).collect()
}
