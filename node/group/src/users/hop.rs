//! Credentials between nodes. The node that admits a request wraps its `Authorization` header,
//! so that the next node knows its port and source and does not count it a second time.

use base64::{Engine, engine::general_purpose::STANDARD};
use flower_api::access::Caller;
use hmac::{Hmac, KeyInit, Mac};
use http::HeaderValue;
use sha2::Sha256;

use super::tokens::{Api, Tokens};

/// How a wrapped header begins.
pub const SCHEME: &str = "Flower-Hop ";
const SIGNATURE_DIGITS: usize = 64;
/// The credentials of an action. They count only if a node has wrapped them.
const ACTION: &str = "Action";
/// Marks the claims, in base64, of the user as whom an action calls. None stand for an anonymous caller.
const ACTION_AS: &str = "Action-As:";

/// A request's credentials as they reached the first node.
#[derive(Clone)]
pub struct Credentials {
    /// The port that received them.
    pub api: Api,
    /// The client's network address, if it sent no bearer token.
    pub source: String,
    /// The original `Authorization` header; empty if there was none.
    pub header: HeaderValue,
}

impl Credentials {
    /// Those of the application itself, when it calls as `caller`.
    pub fn of_action(caller: &Caller) -> Self {
        let claims = || STANDARD.encode(caller.claims().unwrap_or_default());
        Self {
            api: Api::Client,
            source: match caller.is_end_user() {
                true => format!("{ACTION_AS}{}", claims()),
                false => ACTION.into(),
            },
            header: HeaderValue::from_static(ACTION),
        }
    }

    /// The inverse of [`Self::of_action`]; `None` for any other credentials.
    pub fn action_caller(&self) -> Option<Caller> {
        if self.header != ACTION {
            return None;
        }
        if self.source == ACTION {
            return Some(Caller::Action);
        }
        let claims = STANDARD.decode(self.source.strip_prefix(ACTION_AS)?).ok()?;
        Some(match str::from_utf8(&claims).ok()? {
            "" => Caller::Anonymous,
            claims => Caller::User(claims.into()),
        })
    }

    /// The `Authorization` header for another node.
    pub fn wrap(&self, tokens: &Tokens) -> Option<HeaderValue> {
        let api = if self.api == Api::Admin {
            "admin"
        } else {
            "client"
        };
        let header = String::from_utf8_lossy(self.header.as_bytes());
        let body = format!("{api},{},{header}", self.source);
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
    pub fn unwrap(header: &[u8], tokens: &Tokens) -> Option<Self> {
        let signed = str::from_utf8(header.trim_ascii().strip_prefix(SCHEME.as_bytes())?).ok()?;
        let (signature, body) = signed.split_once(',')?;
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
            header: header.parse().ok()?,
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
