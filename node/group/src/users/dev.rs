//! Test tokens. Their HMAC secret is publicly known, so only a node without authentication accepts
//! them; there they can only reduce a caller's access.

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use flower_api::wire::Problem;
use serde_json::{Map, Value, json};

use super::{ClaimRules, keys, verify::Verifier};

const NAME: &str = "flower-dev";
const SECRET: &[u8] = b"public key material for flower dev";
const HEADER: &str = r#"{"alg":"HS256","kid":"flower-dev"}"#;

/// Signs `claims`. `expiresIn` sets the lifetime in seconds, an hour by default.
pub fn issue(mut claims: Map<String, Value>, now_ms: u64) -> Result<String, String> {
    let lifetime = claims
        .shift_remove("expiresIn")
        .map_or(Some(3_600.0), |seconds| seconds.as_f64());
    let expiry = now_ms as f64 / 1e3 + lifetime.ok_or("expiresIn must be a number of seconds")?;
    for (name, value) in [
        ("iss", json!(NAME)),
        ("aud", json!(NAME)),
        ("exp", json!(expiry.ceil() as u64)),
    ] {
        claims.entry(name).or_insert(value);
    }
    let message = format!(
        "{}.{}",
        BASE64.encode(HEADER),
        BASE64.encode(Value::Object(claims).to_string())
    );
    let signature = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, SECRET),
        message.as_bytes(),
    );
    let token = format!("{message}.{}", BASE64.encode(signature));
    verifier(ClaimRules::new(&Default::default()))
        .verify(token.as_bytes())
        .map_err(|why| Box::<Problem>::from(why).detail)?;
    Ok(token)
}

/// The default of a secret of `@flower/auth`. With this key, the package issues test tokens.
pub(crate) fn default_secret(name: &str) -> Option<String> {
    match name {
        "BETTER_AUTH_SECRET" => Some("publicly known secret for logins under flower dev".into()),
        "BETTER_AUTH_SIGNING_KEY" => Some(jwk()),
        _ => None,
    }
}

fn jwk() -> String {
    json!({ "kty": "oct", "kid": NAME, "k": BASE64.encode(SECRET) }).to_string()
}

/// Whether a token has the header of test tokens. It verifies nothing.
pub fn is_test_token(token: &[u8]) -> bool {
    token.starts_with(BASE64.encode(HEADER).as_bytes())
}

pub(super) fn verifier(rules: ClaimRules) -> Verifier {
    Verifier::new(
        NAME,
        NAME,
        rules.with_standard_audience(),
        keys::parse(&jwk(), false).unwrap_or_default(),
    )
}
