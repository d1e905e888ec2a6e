//! Credentials between nodes. The node that admits a request wraps its `Authorization` header,
//! so that the next node knows its port and source and does not count it a second time.

use flower_group::users::tokens::{Api, Tokens};
use hmac::{Hmac, KeyInit, Mac};
use http::HeaderValue;
use sha2::Sha256;

pub(crate) const SCHEME: &str = "Flower-Hop ";
const SIGNATURE_DIGITS: usize = 64;

/// A request's credentials as they reached the first node.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub api: Api,
    /// The client's network address, if it sent no bearer token.
    pub source: String,
    /// The original `Authorization` header; empty if there was none.
    pub header: String,
}

impl Credentials {
    pub fn wrap(&self, tokens: &Tokens) -> Option<HeaderValue> {
        let api = if self.api == Api::Admin {
            "admin"
        } else {
            "client"
        };
        let body = format!("{api},{},{}", self.source, self.header);
        let signature = mac(tokens.peer_secrets().first()?, &body)?
            .finalize()
            .into_bytes();
        let mut value =
            HeaderValue::try_from(format!("{SCHEME}{},{body}", hex::encode(signature))).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    /// Whether a header claims to wrap credentials from the admin port. It verifies nothing.
    pub fn is_from_admin_port(header: &[u8]) -> bool {
        let signed = header.strip_prefix(SCHEME.as_bytes());
        let body = signed.and_then(|signed| signed.get(SIGNATURE_DIGITS..));
        body.is_some_and(|body| body.starts_with(b",admin,"))
    }

    /// `None` unless a node of this cluster wrapped the header.
    pub fn unwrap(header: &str, tokens: &Tokens) -> Option<Self> {
        let (signature, body) = header.strip_prefix(SCHEME)?.split_once(',')?;
        let signature = hex::decode(signature).ok()?;
        tokens
            .peer_secrets()
            .iter()
            .find_map(|secret| mac(secret, body)?.verify_slice(&signature).ok())?;
        let (api, rest) = body.split_once(',')?;
        let (source, header) = rest.split_once(',')?;
        let api = if api == "admin" {
            Api::Admin
        } else {
            Api::Client
        };
        Some(Self {
            api,
            source: source.into(),
            header: header.into(),
        })
    }
}

fn mac(secret: &str, body: &str) -> Option<Hmac<Sha256>> {
    Some(
        Hmac::<Sha256>::new_from_slice(secret.as_bytes())
            .ok()?
            .chain_update(SCHEME)
            .chain_update(body),
    )
}
