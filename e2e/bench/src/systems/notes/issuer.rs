//! An identity provider with one ES256 key.

use anyhow::{Result, anyhow};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use serde_json::json;

pub const ISSUER: &str = "https://login.example";
pub const AUDIENCE: &str = "notes";

pub struct Issuer(EcdsaKeyPair);

impl Issuer {
    pub fn new() -> Result<Self> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &random)
            .ok()
            .and_then(|key| EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref()).ok());
        key.map(Self).ok_or(anyhow!("cannot generate a key"))
    }

    /// The public key as a JWK.
    pub fn jwk(&self) -> String {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) })
            .to_string()
    }

    /// A token for a user of a tenant, valid for a day.
    pub fn token(&self, user: &str, tenant: &str) -> Result<String> {
        let now = jiff::Timestamp::now().as_second();
        let claims = json!({
            "iss": ISSUER, "aud": AUDIENCE, "sub": user, "iat": now, "exp": now + 86_400,
            "partition": tenant, "email": format!("{user}@{tenant}.example"),
        });
        let parts = [json!({ "alg": "ES256", "typ": "JWT" }), claims];
        let text = parts.map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = self.0.sign(&SystemRandom::new(), text.as_bytes());
        let signature = signature.map_err(|_| anyhow!("cannot sign a token"))?;
        Ok(format!("{text}.{}", BASE64.encode(signature)))
    }
}
