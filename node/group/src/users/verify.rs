//! Verifies tokens against one set of keys. Pure: time is an argument.

use std::sync::Arc;

use flower_api::{
    access::{Claims, unauthenticated},
    errors,
    wire::Problem,
};
use flower_store::sabotage::{Bug, has_bug};
use jsonwebtoken::{
    Validation,
    errors::{Error, ErrorKind},
};
use quick_cache::{Weighter, sync::Cache};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::{
    ClaimRules,
    keys::{Fingerprint, Key},
    revocations::{self, Position},
};

const MAX_TOKEN_BYTES: usize = 16 << 10;
const MAX_SUBJECT_BYTES: usize = 255;
const CACHE_BYTES: u64 = 2 << 20;
/// How far the provider's clock may be ahead of this node's.
const SKEW_MS: u64 = 60_000;
/// Hidden from handlers, so that cached results stay valid when a token is refreshed.
const PER_TOKEN: [&str; 5] = ["exp", "iat", "nbf", "jti", revocations::CLAIM];
const SUBJECT_PREFIX: &str = "user:";

/// The contents of a token with a valid signature, issuer and audience.
pub struct User {
    /// The scope of the user's receipts and quota.
    pub subject: String,
    /// All claims, as JSON.
    pub claims: Claims,
    /// The partitions that it opens.
    pub partitions: Vec<String>,
    /// Its `iat` claim.
    pub issued_ms: Option<u64>,
    /// The last revocation that the token reflects, if it can be revoked.
    pub seen: Option<Position>,
    /// The session of such a token.
    pub session: String,
    valid_ms: std::ops::Range<u64>,
    key: Fingerprint,
}

impl User {
    /// The `sub` claim.
    pub fn id(&self) -> &str {
        &self.subject[SUBJECT_PREFIX.len()..]
    }
}

/// The error that makes clients get a new token.
pub fn outdated(why: &str) -> Box<Problem> {
    let detail = format!("the user token {why}; get a new one from the identity provider");
    Box::new(errors::TOKEN_EXPIRED.problem(detail))
}

pub(crate) enum Rejection {
    /// A newer set of keys may accept the token.
    UnknownKey,
    Invalid(String),
}

impl From<Rejection> for Box<Problem> {
    fn from(rejection: Rejection) -> Self {
        let why = match &rejection {
            Rejection::UnknownKey => "it is not signed by any of the issuer's current keys",
            Rejection::Invalid(why) => why,
        };
        Box::new(unauthenticated(format!("invalid user token: {why}")))
    }
}

#[derive(Clone)]
struct Size;

impl Weighter<Fingerprint, Arc<User>> for Size {
    fn weight(&self, _: &Fingerprint, user: &Arc<User>) -> u64 {
        (256 + user.subject.len() + user.claims.len() + 96 * user.partitions.len()) as u64
    }
}

pub(crate) struct Verifier {
    issuer: String,
    audience: String,
    rules: ClaimRules,
    keys: Vec<Key>,
    /// Accepted tokens by hash: checking a signature costs more than a cached query.
    accepted: Cache<Fingerprint, Arc<User>, Size>,
}

impl Verifier {
    pub(super) fn new(issuer: &str, audience: &str, rules: ClaimRules, keys: Vec<Key>) -> Self {
        super::crypto::install();
        Self {
            issuer: issuer.into(),
            audience: audience.into(),
            rules,
            keys,
            accepted: Cache::with_weighter(1_024, CACHE_BYTES, Size),
        }
    }

    /// Checks everything except the time; see [`Self::check_current`].
    pub fn verify(&self, token: &[u8]) -> Result<Arc<User>, Rejection> {
        let hash: Fingerprint = Sha256::digest(token).into();
        self.accepted
            .get_or_insert_with(&hash, || self.decode(token).map(Arc::new))
    }

    /// Fails if the token has expired, is not valid yet, or its key has been withdrawn.
    pub fn check_current(&self, user: &User, now_ms: u64) -> Result<(), Box<Problem>> {
        if now_ms >= user.valid_ms.end && !has_bug(Bug::ExpiryIgnored) {
            Err(outdated("has expired"))
        } else if now_ms + SKEW_MS < user.valid_ms.start {
            Err(Rejection::Invalid("its 'nbf' claim is in the future".into()).into())
        } else if self.keys.iter().all(|key| key.fingerprint != user.key) {
            Err(Rejection::UnknownKey.into())
        } else {
            Ok(())
        }
    }

    fn decode(&self, token: &[u8]) -> Result<User, Rejection> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Rejection::Invalid(format!(
                "it exceeds {MAX_TOKEN_BYTES} bytes"
            )));
        }
        let header = jsonwebtoken::decode_header(token).map_err(|why| self.explain(&why))?;
        let mut validation = Validation::new(header.alg);
        validation.set_issuer(&[&self.issuer]);
        validation.set_required_spec_claims(&["iss", "sub", "exp"]);
        // `user` checks the audience, which may be in another claim.
        validation.validate_aud = false;
        // The library would read the system clock.
        validation.validate_exp = false;
        let mut rejection = Rejection::UnknownKey;
        for key in self.keys.iter().filter(|key| key.matches(&header)) {
            match jsonwebtoken::decode(token, &key.material, &validation) {
                Ok(token) => return self.user(token.claims, key).map_err(Rejection::Invalid),
                Err(why) if *why.kind() == ErrorKind::InvalidSignature => {
                    rejection = self.explain(&why)
                }
                Err(why) => return Err(self.explain(&why)),
            }
        }
        Err(rejection)
    }

    fn user(&self, mut claims: Map<String, Value>, key: &Key) -> Result<User, String> {
        self.rules.check_audience(&claims, &self.audience)?;
        let id = claims
            .get("sub")
            .and_then(Value::as_str)
            .unwrap_or_default();
        if !(1..=MAX_SUBJECT_BYTES).contains(&id.len()) || id.contains(char::is_control) {
            return Err(format!(
                "'sub' must be 1 to {MAX_SUBJECT_BYTES} bytes without control characters"
            ));
        }
        let time = |name| {
            let seconds = claims.get(name).map_or(Some(0.0), Value::as_f64);
            seconds
                .map(|seconds| (seconds * 1e3) as u64)
                .ok_or_else(|| format!("'{name}' must be a number"))
        };
        let (subject, valid_ms) = (format!("{SUBJECT_PREFIX}{id}"), time("nbf")?..time("exp")?);
        let partitions = self.rules.partitions(&claims)?;
        let issued_ms = claims.get("iat").and_then(|_| time("iat").ok());
        let text = |name| claims.get(name).and_then(Value::as_str);
        let seen = text(revocations::CLAIM).map(Position::of);
        let session = seen.and(text("sid")).unwrap_or_default().to_owned();
        claims.retain(|name, _| !PER_TOKEN.contains(&name.as_str()));
        Ok(User {
            subject,
            claims: Value::Object(claims).to_string().into(),
            partitions,
            issued_ms,
            seen,
            session,
            valid_ms,
            key: key.fingerprint,
        })
    }

    fn explain(&self, error: &Error) -> Rejection {
        Rejection::Invalid(match error.kind() {
            ErrorKind::InvalidSignature => "its signature does not match the issuer's keys".into(),
            ErrorKind::InvalidIssuer => format!("its 'iss' claim must be '{}'", self.issuer),
            ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
                format!("its '{name}' claim is missing or has the wrong type")
            }
            _ => "it is not a JWT with a supported signature algorithm".into(),
        })
    }
}
