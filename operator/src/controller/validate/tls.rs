//! Validation of `spec.tls`, and the names that certificates need.

use flower_api::ids::GroupId;
use kube::ResourceExt;
use rustls::pki_types::ServerName;

use super::{Refusal, ValidatedCluster, refuse, seconds_within};
use crate::{
    conditions::Reason,
    crd::{
        FlowerCluster,
        pod::is_object_name,
        security::{self, TlsMode},
    },
    labels,
    names::ClusterName,
    pki::authority::Policy,
};

/// A third of it is left when a certificate is renewed, so it outlasts an absent operator by a year.
const LIFETIME: &str = "26280h";

/// Valid TLS settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// The user's Secret, if the certificate is not generated.
    pub(crate) secret: Option<String>,
    pub(crate) mode: TlsMode,
    pub(crate) policy: Policy,
    extra_names: Vec<String>,
}

pub(super) fn settings(object: &FlowerCluster, name: &ClusterName) -> Result<Option<Tls>, Refusal> {
    let tls = match (&object.spec.tls, object.spec.disable_tls) {
        (None, true) => return Ok(None),
        (None, false) => &security::Tls::between_members(),
        (Some(tls), false) => tls,
        (Some(_), true) => {
            let message = "set only one of spec.tls and spec.disableTls";
            return refuse(Reason::TlsInvalid, message);
        }
    };
    let (reason, own) = (Reason::TlsInvalid, name.pki_secret());
    if tls
        .secret_name
        .as_ref()
        .is_some_and(|one| !is_object_name(one) || *one == own)
    {
        return refuse(
            reason,
            format!(
                "spec.tls.secretName must name a Secret other than {own}, which the operator manages"
            ),
        );
    }
    let invalid = |name: &&String| {
        ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_err()
            || name.ends_with('.')
    };
    if let Some(name) = tls.extra_names.iter().find(invalid) {
        return refuse(
            reason,
            format!("spec.tls.extraNames contains '{name}'; use a DNS name or an IP address"),
        );
    }
    Ok(Some(Tls {
        secret: tls.secret_name.clone(),
        mode: if tls.allow_plaintext_clients {
            TlsMode::Require
        } else {
            TlsMode::RequireAll
        },
        policy: Policy {
            lifetime_seconds: seconds_within(
                reason,
                "tls.duration",
                tls.duration.as_deref().unwrap_or(LIFETIME),
                ["1h", LIFETIME],
            )?,
            overlap_seconds: seconds_within(
                reason,
                "tls.caOverlap",
                &tls.ca_overlap,
                ["0s", "8760h"],
            )?,
            rotation: object
                .annotations()
                .get(labels::ROTATE_CA)
                .filter(|value| !value.is_empty())
                .cloned(),
        },
        extra_names: tls.extra_names.clone(),
    }))
}

impl ValidatedCluster {
    /// The names by which the operator and the pods connect.
    pub(crate) fn required_names(&self) -> Vec<String> {
        let mut names = vec![self.name.server_name(&self.namespace)];
        for group in (0..self.groups).map(GroupId) {
            names.extend(
                (0..self.replicas).map(|ordinal| self.name.host(&self.namespace, group, ordinal)),
            );
        }
        names
    }

    /// The names of a generated certificate.
    pub(crate) fn certificate_names(&self) -> Vec<String> {
        let (name, namespace) = (&self.name, &self.namespace);
        let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut services = vec![name.service(), name.leader_service()];
        for group in (0..self.groups).map(GroupId) {
            services.push(name.group(group));
            names.push(format!("*.{}.{namespace}.svc", name.peers(group)));
        }
        for service in services {
            names.extend(
                ["", ".svc", ".svc.cluster.local"]
                    .map(|suffix| format!("{service}.{namespace}{suffix}")),
            );
            names.push(service);
        }
        names.extend(self.tls.iter().flat_map(|tls| tls.extra_names.clone()));
        names
    }
}
