//! Spec and status fields for TLS and the NetworkPolicy.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pod::{OBJECT_NAME_MESSAGE, OBJECT_NAME_RULE};

/// TLS settings.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// A Secret with `tls.crt`, `tls.key` and `ca.crt`, such as cert-manager writes. If absent,
    /// the operator creates and rotates a CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub secret_name: Option<String>,
    /// Also accepts plaintext on the client port, and on the admin port from loopback.
    #[serde(default)]
    pub allow_plaintext_clients: bool,
    /// Additional DNS names or IP addresses for the generated certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub extra_names: Vec<String>,
    /// Lifetime of the generated certificate, from 1h to the default of 26280h (three years). It is
    /// renewed after two thirds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub duration: Option<String>,
    /// Time that clients get to trust a new generated CA before it is used, up to 8760h.
    #[serde(default = "Tls::default_ca_overlap")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub ca_overlap: String,
}

impl Tls {
    /// The settings of a cluster without `spec.tls`.
    pub(crate) fn between_members() -> Self {
        Self {
            secret_name: None,
            allow_plaintext_clients: true,
            extra_names: Vec::new(),
            duration: None,
            ca_overlap: Self::default_ca_overlap(),
        }
    }

    fn default_ca_overlap() -> String {
        "720h".to_owned()
    }
}

/// The stage of enabling TLS.
#[derive(
    Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema,
)]
pub enum TlsMode {
    /// Plaintext only.
    #[default]
    Off,
    /// Pods accept TLS and plaintext.
    Accept,
    /// Pods also connect to each other with TLS.
    Dial,
    /// The peer and admin ports require TLS.
    Require,
    /// The client port requires TLS too.
    RequireAll,
}

/// The state of TLS.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The stage that all pods have reached.
    pub mode: TlsMode,
    /// A name that is valid for every pod.
    pub server_name: String,
    /// The CA certificates that clients should trust, in PEM format.
    pub ca_bundle: String,
    /// Expiry of the certificate, in RFC 3339 format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Who may connect, besides the cluster's own pods and the operator.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// NetworkPolicy peers that may use the client port. If absent, all pods in the namespace; if
    /// empty, nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub clients: Option<Vec<NetworkPolicyPeer>>,
    /// NetworkPolicy peers that may use the admin port, such as Prometheus.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub admins: Vec<NetworkPolicyPeer>,
}
