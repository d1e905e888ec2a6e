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
    /// Origins that may call, such as `https://example.com` or `capacitor://localhost`, or `*` for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(
            length(max = 300),
            regex(pattern = r"^(\*|[a-z][a-z0-9+.-]*://[a-z0-9.-]+(:([0-9]{1,5}|\*))?)$")
        )
    )]
    pub origins: Vec<String>,
    /// The limit for each user or anonymous address on each pod; 100 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub requests_per_second: Option<i32>,
    /// The header in which a proxy reports an anonymous client's address, such as `X-Forwarded-For`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = "^[A-Za-z0-9_-]+$"))]
    pub client_address_header: Option<String>,
    /// The position of the client's address in that header, counted from the end; 1 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub client_address_hops: Option<i32>,
    /// The origin at which clients reach the cluster, such as `https://example.com`, for the URLs that actions see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 300),
        regex(pattern = r"^https?://[a-z0-9.-]+(:[0-9]{1,5})?/?$")
    )]
    pub public_url: Option<String>,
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
    /// The value that the audience claim must include.
    #[schemars(length(min = 1, max = 2048))]
    pub audience: String,
    /// Further accepted audiences, such as the client ids of mobile apps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(max = 2048), regex(pattern = "^[!-+.-~-]+$"))
    )]
    pub extra_audiences: Vec<String>,
    /// The claim that holds the audience, such as `azp` or `client_id`; `aud` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new("self != 'iss'").message("must be the claim that identifies your application, such as aud, azp or client_id"))]
    pub audience_claim: Option<String>,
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
    /// The claim that names a user's partitions, or a path such as `o.id`; `partition` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub partition_claim: Option<String>,
    /// Whether that claim holds tenant ids such as `org_Ab12`, which are escaped to give partition names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub escape_partitions: Option<bool>,
}
