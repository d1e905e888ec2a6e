//! The settings for end users.

use std::path::PathBuf;

use super::value::Reader;

/// Settings for callers that hold neither the client token nor the admin token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserSettings {
    /// The accepted tokens; `None` accepts none.
    pub jwt: Option<JwtSettings>,
    /// The claim that names a user's partitions.
    pub partition_claim: String,
    /// Whether requests without a token may call functions that allow anyone.
    pub anonymous: bool,
    /// The header in which a reverse proxy reports the client's address.
    pub address_header: Option<http::HeaderName>,
    /// Requests per second for each caller.
    pub rate: u64,
    /// Open watch streams for each caller.
    pub watches: u64,
    /// The claim that must hold the audience.
    pub audience_claim: String,
    /// Audiences that are accepted besides [`JwtSettings::audience`].
    pub extra_audiences: Vec<String>,
    /// Whether the partition claim holds tenant ids, which are escaped to give partition names.
    pub escape_partitions: bool,
    /// The position of the client's address in its header, counted from the end.
    pub address_hops: usize,
}

impl Default for UserSettings {
    fn default() -> Self {
        super::Config::default().users
    }
}

/// An identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtSettings {
    /// The required `iss` claim.
    pub issuer: String,
    /// The required `aud` claim.
    pub audience: String,
    /// The location of its keys.
    pub keys: KeySource,
}

/// The location of verification keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A JWKS endpoint.
    Url(reqwest::Url),
    /// A file with a JWKS or with PEM public keys.
    File(PathBuf),
}

pub(super) fn read(read: &mut Reader<'_>) -> UserSettings {
    let jwt = jwt(read).unwrap_or_else(|why| {
        read.wrong(why.into());
        None
    });
    let address_header = read.text("client-address-header").and_then(|name| {
        let why = format!(
            "FLOWER_CLIENT_ADDRESS_HEADER: '{name}' is not a header name, such as X-Forwarded-For"
        );
        name.parse().map_err(|_| read.wrong(why)).ok()
    });
    let audience_claim = read.text("jwt-audience-claim").unwrap_or_default();
    // Every token of an issuer has the same `iss`, whichever application it is for.
    if audience_claim == "iss" {
        read.wrong(
            "FLOWER_JWT_AUDIENCE_CLAIM must name the claim that identifies your application, \
             such as aud, azp or client_id"
                .into(),
        );
    }
    let extra = read.text("jwt-extra-audiences").unwrap_or_default();
    let extra = extra.split(',').map(str::trim).filter(|a| !a.is_empty());
    UserSettings {
        anonymous: match read.one_of("anonymous", &["auto", "true", "false"]) {
            "auto" => jwt.is_some(),
            choice => choice == "true",
        },
        jwt,
        audience_claim,
        extra_audiences: extra.map(str::to_owned).collect(),
        escape_partitions: read.switch("jwt-escape-partitions"),
        address_hops: read.number("client-address-hops", 1..=16) as usize,
        address_header,
        partition_claim: read.text("jwt-partition-claim").unwrap_or_default(),
        rate: read.number("limit-caller-rate", 1..=1_000_000),
        watches: read.number("limit-caller-watches", 1..=1_000_000),
    }
}

fn jwt(read: &mut Reader<'_>) -> Result<Option<JwtSettings>, &'static str> {
    let flags = [
        "jwt-issuer",
        "jwt-audience",
        "jwt-jwks-url",
        "jwt-keys-file",
    ];
    let (issuer, audience, keys) = match flags.map(|flag| read.text(flag)) {
        [None, None, None, None] => return Ok(None),
        [Some(issuer), Some(audience), None, Some(path)] => {
            (issuer, audience, KeySource::File(path.into()))
        }
        [Some(issuer), Some(audience), Some(url), None] => {
            let url = reqwest::Url::parse(&url)
                .ok()
                .filter(|url| matches!(url.scheme(), "https" | "http"));
            (
                issuer,
                audience,
                KeySource::Url(
                    url.ok_or("FLOWER_JWT_JWKS_URL must be an https:// or http:// URL")?,
                ),
            )
        }
        _ => {
            return Err(
                "user tokens need FLOWER_JWT_ISSUER, FLOWER_JWT_AUDIENCE, and exactly one of \
                        FLOWER_JWT_JWKS_URL and FLOWER_JWT_KEYS_FILE",
            );
        }
    };
    Ok(Some(JwtSettings {
        issuer,
        audience,
        keys,
    }))
}
