//! Parses verification keys: a JWKS, a single JWK, or PEM public keys.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde_json::Value;
use sha2::{Digest, Sha256};

const MAX_KEYS: usize = 100;
const MIN_SECRET_BYTES: usize = 32;

pub(super) type Fingerprint = [u8; 32];

pub(super) struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    pub material: DecodingKey,
    pub fingerprint: Fingerprint,
}

impl Key {
    /// Whether this key could have signed a token with this header.
    pub fn matches(&self, header: &Header) -> bool {
        self.material.family() == header.alg.family()
            && self
                .algorithm
                .is_none_or(|algorithm| algorithm == header.alg)
            && self
                .id
                .as_ref()
                .zip(header.kid.as_ref())
                .is_none_or(|(ours, theirs)| ours == theirs)
    }

    fn from_jwk(jwk: &Value) -> Option<Self> {
        if jwk["use"].as_str().is_some_and(|usage| usage != "sig") {
            return None;
        }
        // Providers vary the order and the metadata of their keys from one response to the next.
        let material = ["kty", "crv", "n", "e", "x", "y", "k"].map(|name| jwk[name].to_string());
        Some(Self {
            id: jwk["kid"].as_str().map(str::to_owned),
            algorithm: jwk["alg"].as_str().map(str::parse).transpose().ok()?,
            material: DecodingKey::from_jwk(&serde_json::from_value(jwk.clone()).ok()?).ok()?,
            fingerprint: Sha256::digest(material.join(",")).into(),
        })
    }

    fn from_pem(block: &str) -> Option<Self> {
        let pem = format!("-----BEGIN{}", block.trim_end());
        let readers = [
            DecodingKey::from_rsa_pem,
            DecodingKey::from_ec_pem,
            DecodingKey::from_ed_pem,
        ];
        Some(Self {
            id: None,
            algorithm: None,
            material: readers.iter().find_map(|read| read(pem.as_bytes()).ok())?,
            fingerprint: Sha256::digest(pem).into(),
        })
    }
}

/// Skips keys of other types and uses. A `published` document cannot hold HMAC secrets.
pub(super) fn parse(text: &str, published: bool) -> Result<Vec<Key>, String> {
    let text = text.trim();
    let mut keys: Vec<Key> = if text.starts_with('{') {
        let json: Value =
            serde_json::from_str(text).map_err(|why| format!("invalid JSON: {why}"))?;
        let jwks = json["keys"]
            .as_array()
            .map_or(std::slice::from_ref(&json), Vec::as_slice);
        if jwks.is_empty() {
            // An empty set revokes all keys.
            return Ok(Vec::new());
        }
        jwks.iter().filter_map(Key::from_jwk).collect()
    } else if text.contains("PRIVATE KEY") {
        return Err("found a private key; provide only the public key".into());
    } else {
        text.split("-----BEGIN")
            .skip(1)
            .filter_map(Key::from_pem)
            .collect()
    };
    keys.retain(|Key { material, .. }| {
        material.family() != AlgorithmFamily::Hmac
            || (!published
                && material
                    .try_get_as_bytes()
                    .is_ok_and(|secret| secret.len() >= MIN_SECRET_BYTES))
    });
    match keys.len() {
        0 => Err(format!(
            "no usable signing key; expected a JWKS or PEM public keys. HMAC secrets must be JWKs \
             in a file, with at least {MIN_SECRET_BYTES} bytes"
        )),
        1..=MAX_KEYS => Ok(keys),
        count => Err(format!("found {count} keys; the limit is {MAX_KEYS}")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::users::{ClaimRules, dev};

    const PEM: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";

    #[test]
    fn secrets_must_be_long_and_unpublished() {
        let jwk = |length| format!(r#"{{"kty":"oct","k":"{}"}}"#, "A".repeat(length));
        assert_eq!(parse(&jwk(44), false).unwrap().len(), 1);
        assert!(parse(&jwk(44), true).is_err());
        assert!(parse(&jwk(40), false).is_err());
    }

    #[test]
    fn a_key_is_identified_by_its_material() {
        let fingerprint = |text: String| parse(&text, false).unwrap()[0].fingerprint;
        let (one, other) = ("A".repeat(44), "B".repeat(44));
        let first = fingerprint(format!(r#"{{"kty":"oct","k":"{one}"}}"#));
        let reordered = format!(r#"{{"use":"sig","k":"{one}","kty":"oct"}}"#);
        assert_eq!(fingerprint(reordered), first);
        assert_ne!(
            fingerprint(format!(r#"{{"kty":"oct","k":"{other}"}}"#)),
            first
        );
    }

    #[test]
    fn pem_files_may_have_comments_and_windows_line_endings() {
        let text = format!("# old\n{PEM}\n# new\n{PEM}").replace('\n', "\r\n");
        assert_eq!(parse(&text, false).unwrap().len(), 2);
    }

    proptest! {
        #[test]
        fn fuzzed_keys_parse_or_fail(at in 0..PEM.len(), junk in "[ -~]{1,3}") {
            let mut text = PEM.to_owned();
            text.replace_range(at..=at, &junk);
            prop_assert!(parse(&text, false).map_or(true, |keys| keys.len() == 1));
        }

        #[test]
        fn fuzzed_tokens_are_rejected(at: prop::sample::Index, junk in "[!-~]{0,3}") {
            let token = dev::issue([("sub".into(), "a".into())].into_iter().collect(), 0).unwrap();
            let (mut changed, at) = (token.clone(), at.index(token.len()));
            changed.replace_range(at..=at, &junk);
            let verifier = dev::verifier(ClaimRules::new(&Default::default()));
            prop_assert_eq!(verifier.verify(changed.as_bytes()).is_ok(), changed == token);
        }
    }
}
