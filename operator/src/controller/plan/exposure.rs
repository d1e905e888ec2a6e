//! The routes that would publish plaintext outside Kubernetes without `spec.expose.allowPlaintext`.
//! A new one is not created, and one that exists keeps serving. Pure.

use serde_json::from_value;

use crate::{
    controller::{build::Kind, observe::groups::Group},
    crd::{FlowerCluster, ServiceType, expose::Route},
};

/// A way to the client port from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::controller) enum Exposure {
    Route(Route),
    /// The client Service, with the type LoadBalancer.
    Service,
}

impl Exposure {
    /// Those of a spec that carry plaintext without permission.
    pub fn in_plaintext(object: &FlowerCluster) -> Vec<Self> {
        let (spec, expose) = (&object.spec, object.spec.expose.clone().unwrap_or_default());
        let is_open = (spec.tls.as_ref()).is_none_or(|tls| tls.allow_plaintext_clients);
        let all = [
            (
                Self::Route(Route::Ingress),
                (expose.ingress).is_some_and(|ingress| ingress.tls_secret_name.is_none()),
            ),
            (
                Self::Route(Route::LoadBalancer),
                is_open && expose.load_balancer.is_some(),
            ),
            (
                Self::Service,
                is_open && spec.service.type_ == ServiceType::LoadBalancer,
            ),
        ];
        let plain = all
            .into_iter()
            .filter(|(_, is)| *is && !expose.allow_plaintext);
        plain.map(|(exposure, _)| exposure).collect()
    }

    fn field_and_remedy(self) -> (&'static str, &'static str) {
        const REQUIRE_TLS: &str = "set spec.tls without allowPlaintextClients";
        match self {
            Self::Route(Route::Ingress) => ("spec.expose.ingress", "set its tlsSecretName"),
            Self::Route(_) => ("spec.expose.loadBalancer", REQUIRE_TLS),
            Self::Service => ("spec.service.type", REQUIRE_TLS),
        }
    }

    fn message(self, verb: &str) -> String {
        let (field, remedy) = self.field_and_remedy();
        format!(
            "{field} {verb} tokens and rows in plaintext; {remedy}, or set spec.expose.allowPlaintext"
        )
    }

    /// Why it is not applied.
    pub fn refusal(self) -> String {
        self.message("is not applied, because it would publish")
    }

    /// The message for one that exists.
    pub fn warning(self) -> String {
        self.message("publishes")
    }
}

/// Keeps the client Service at its live type, unless it may become a load balancer.
pub(in crate::controller) fn withhold_balancer(object: &FlowerCluster, groups: &mut [Group]) {
    if !Exposure::in_plaintext(object).contains(&Exposure::Service) {
        return;
    }
    let Group {
        cluster, observed, ..
    } = &mut groups[0];
    let live = observed.live.get(&(Kind::Service, cluster.name.service()));
    let type_ = live.and_then(|live| from_value(live["spec"]["type"].clone()).ok());
    cluster.service.type_ = type_.unwrap_or_default();
}
