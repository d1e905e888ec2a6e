//! `status.tls`. Pure.

use k8s_openapi::jiff::Timestamp;

use super::Inputs;
use crate::{
    crd::security::{TlsMode, TlsStatus},
    pki::verify,
};

pub(super) fn status(all: &[Inputs<'_>]) -> Option<TlsStatus> {
    let Inputs {
        cluster, observed, ..
    } = all[0];
    let pki = observed
        .pki
        .as_ref()
        .filter(|pki| pki.mode != TlsMode::Off)?;
    let groups = || all.iter().map(|one| one.observed);
    let plaintext = groups()
        .flat_map(|one| one.pods.values())
        .any(|pod| !pod.tls);
    let loaded = groups()
        .flat_map(|one| one.reports())
        .filter_map(|(_, report)| Some(TlsMode::from(report.tls.as_ref()?.mode)));
    let expiry = verify::validity(&pki.identity.leaf)
        .ok()
        .and_then(|valid| Timestamp::from_second(valid.end).ok());
    Some(TlsStatus {
        mode: if plaintext {
            TlsMode::Off
        } else {
            loaded.fold(pki.mode, Ord::min)
        },
        server_name: cluster.name.server_name(&cluster.namespace),
        ca_bundle: pki.identity.ca_bundle.clone(),
        expires_at: expiry.map(|time| time.to_string()),
    })
}
