//! Spec fields for callers without the client token, such as browsers.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::pod::{OBJECT_NAME_MESSAGE, OBJECT_NAME_RULE};

/// Direct access by end users.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EndUsers {
    /// The identity provider whose tokens are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<Jwt>,
    /// Whether callers without a token may use functions that allow anyone.
    #[serde(default = "yes")]
    pub anonymous: bool,
    /// Browser origins that may call, such as `https://example.com`, or `*` for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(
            length(max = 300),
            regex(pattern = r"^(\*|https?://[a-z0-9.-]+(:([0-9]{1,5}|\*))?)$")
        )
    )]
    pub origins: Vec<String>,
    /// The limit for each user or anonymous address on each pod; 100 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub requests_per_second: Option<i32>,
    /// The header whose last value is an anonymous client's address, such as `X-Forwarded-For`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = "^[A-Za-z0-9_-]+$"))]
    pub client_address_header: Option<String>,
}

fn yes() -> bool {
    true
}

/// An identity provider.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.jwksUrl) != has(self.keysSecretName)").message("set exactly one of jwksUrl and keysSecretName"))]
pub struct Jwt {
    /// The required `iss` claim.
    #[schemars(length(min = 1, max = 2048))]
    pub issuer: String,
    /// The required `aud` claim.
    #[schemars(length(min = 1, max = 2048))]
    pub audience: String,
    /// The provider's JWKS endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 2048),
        regex(pattern = "^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[!-~]*)?$")
    )]
    pub jwks_url: Option<String>,
    /// A Secret whose entry `keys` holds a JWKS or PEM public keys. Changes need no restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub keys_secret_name: Option<String>,
    /// The claim that names a user's partitions; `partition` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub partition_claim: Option<String>,
}
