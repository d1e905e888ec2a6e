//! When a cluster without `spec.tls` gets TLS between its members. Pure.
//!
//! A new cluster starts with it. One that runs without it takes it with its next image, so that
//! upgrading the operator restarts nothing.

use super::image_rollout::live_image;
use crate::{
    controller::{
        build::mounts::TLS_VARIABLE,
        observe::groups::{self, Group},
    },
    crd::{FlowerCluster, security::TlsMode},
};

/// Takes TLS out of the groups' specs until the cluster is due for it.
pub(in crate::controller) fn withhold(object: &FlowerCluster, groups: &mut [Group]) {
    if object.spec.tls.is_some() || is_due(object, groups) {
        return;
    }
    for Group {
        cluster, observed, ..
    } in groups
    {
        (cluster.tls, cluster.mount_tls) = (None, false);
        let secret = format!("Secret {}", cluster.name.pki_secret());
        observed.foreign.retain(|name| *name != secret);
    }
}

fn is_due(object: &FlowerCluster, groups: &[Group]) -> bool {
    let observed = &groups[0].observed;
    let has_begun = (observed.pki.as_ref()).is_some_and(|pki| pki.mode != TlsMode::Off);
    let images = object.spec.image.as_deref().zip(live_image(observed));
    has_begun
        || groups::setting(groups, TLS_VARIABLE).max() != Some(false)
        || images.is_some_and(|(wanted, live)| wanted != live)
        || observed.status.tls_was_disabled
}
