//! The operations behind `crypto.subtle`. They are stateless: each comes with its key.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use ring::{
    digest, hmac,
    rand::SystemRandom,
    rsa,
    signature::{self as sig, EcdsaKeyPair, Ed25519KeyPair, UnparsedPublicKey},
};
use serde::Deserialize;
use serde_json::{Value, json};
use x509_parser::{prelude::FromDer, public_key::PublicKey, x509::SubjectPublicKeyInfo};

use super::requests::Outcome;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Operation {
    /// `digest`, `import`, `sign` or `verify`.
    method: String,
    /// The algorithm.
    name: String,
    hash: String,
    named_curve: String,
    salt_length: Option<usize>,
    key: Material,
    /// Base64, like `signature`.
    data: String,
    signature: String,
}

/// A key as it was imported: Base64, or a JSON Web Key.
#[derive(Default, Deserialize)]
struct Material {
    format: String,
    data: Value,
}

enum Key {
    Secret(Vec<u8>),
    RsaPublic(rsa::PublicKeyComponents<Vec<u8>>),
    /// An uncompressed point, or an Ed25519 key.
    Point(Vec<u8>),
    Rsa(Box<rsa::KeyPair>),
    Ecdsa(Box<EcdsaKeyPair>),
    Ed25519(Box<Ed25519KeyPair>),
}

fn exception(name: &str, message: impl Into<String>) -> Value {
    json!({ "name": name, "message": message.into() })
}

fn without_leading_zeros(mut bytes: &[u8]) -> Vec<u8> {
    while let [0, rest @ ..] = bytes {
        bytes = rest;
    }
    bytes.to_vec()
}

impl Material {
    fn bytes(&self) -> Option<Vec<u8>> {
        STANDARD.decode(self.data.as_str()?).ok()
    }

    /// A member of a JSON Web Key.
    fn member(&self, name: &str) -> Option<Vec<u8>> {
        URL_SAFE_NO_PAD
            .decode(self.data[name].as_str()?.trim_end_matches('='))
            .ok()
    }

    fn number(&self, name: &str) -> Option<Vec<u8>> {
        self.member(name).map(|bytes| without_leading_zeros(&bytes))
    }

    fn is_private(&self) -> bool {
        self.format == "pkcs8" || self.data.get("d").is_some()
    }

    fn rsa(&self) -> Option<Key> {
        let public = || {
            Some(rsa::PublicKeyComponents {
                n: self.number("n")?,
                e: self.number("e")?,
            })
        };
        let pair = match (&*self.format, self.is_private()) {
            ("spki", _) => {
                let der = self.bytes()?;
                let info = SubjectPublicKeyInfo::from_der(&der).ok()?.1;
                let PublicKey::RSA(key) = info.parsed().ok()? else {
                    return None;
                };
                let [n, e] = [key.modulus, key.exponent].map(without_leading_zeros);
                return Some(Key::RsaPublic(rsa::PublicKeyComponents { n, e }));
            }
            ("jwk", false) => return public().map(Key::RsaPublic),
            ("pkcs8", _) => rsa::KeyPair::from_pkcs8(&self.bytes()?),
            _ => rsa::KeyPair::from_components(&rsa::KeyPairComponents {
                public_key: public()?,
                d: self.number("d")?,
                p: self.number("p")?,
                q: self.number("q")?,
                dP: self.number("dp")?,
                dQ: self.number("dq")?,
                qInv: self.number("qi")?,
            }),
        };
        Some(Key::Rsa(pair.ok()?.into()))
    }

    /// The public part of an ECDSA or Ed25519 key, which must have this length.
    fn point(&self, length: usize) -> Option<Vec<u8>> {
        let point = match &*self.format {
            "raw" => self.bytes()?,
            "spki" => SubjectPublicKeyInfo::from_der(&self.bytes()?)
                .ok()?
                .1
                .subject_public_key
                .data
                .to_vec(),
            _ if length == 32 => self.member("x")?,
            _ => [vec![4], self.member("x")?, self.member("y")?].concat(),
        };
        Some(point).filter(|point| point.len() == length)
    }
}

impl Operation {
    pub fn run(&self) -> Outcome {
        let decode = |text: &str| STANDARD.decode(text).unwrap_or_default();
        let (data, signature) = (decode(&self.data), decode(&self.signature));
        if self.method == "digest" {
            return Ok(STANDARD
                .encode(digest::digest(self.hmac().digest_algorithm(), &data))
                .into());
        }
        let key = self.key().ok_or_else(|| {
            let why = format!(
                "the data is not a supported {} key in the format '{}'",
                self.name, self.key.format
            );
            exception("DataError", why)
        })?;
        let result = match &*self.method {
            "import" => Some(describe(&key)),
            "sign" => self
                .sign(&key, &data)
                .map(|signature| STANDARD.encode(signature).into()),
            _ => self.verify(&key, &data, &signature).map(Value::from),
        };
        result.ok_or_else(|| {
            let why = format!(
                "cannot {} with this {} key and {}: signing needs a private key and verifying a \
                 public one, a curve needs the hash of its size, RSA needs 2048 to 8192 bits, and \
                 RSA-PSS a salt as long as the hash",
                self.method,
                self.name,
                if self.hash.is_empty() {
                    "these options"
                } else {
                    &self.hash
                }
            );
            exception("NotSupportedError", why)
        })
    }

    fn hmac(&self) -> hmac::Algorithm {
        match &*self.hash {
            "SHA-1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            "SHA-384" => hmac::HMAC_SHA384,
            "SHA-512" => hmac::HMAC_SHA512,
            _ => hmac::HMAC_SHA256,
        }
    }

    fn key(&self) -> Option<Key> {
        let (key, random) = (&self.key, &SystemRandom::new());
        let (curve, length) = match &*self.named_curve {
            "P-256" => (&sig::ECDSA_P256_SHA256_FIXED_SIGNING, 65),
            "P-384" => (&sig::ECDSA_P384_SHA384_FIXED_SIGNING, 97),
            _ => (&sig::ECDSA_P256_SHA256_FIXED_SIGNING, 32),
        };
        Some(match (&*self.name, &*key.format) {
            ("HMAC", "raw") => Key::Secret(key.bytes().filter(|bytes| !bytes.is_empty())?),
            ("HMAC", _) => Key::Secret(key.member("k").filter(|bytes| !bytes.is_empty())?),
            ("RSASSA-PKCS1-v1_5" | "RSA-PSS", _) => key.rsa()?,
            _ if !key.is_private() => Key::Point(key.point(length)?),
            ("ECDSA", "pkcs8") => Key::Ecdsa(
                EcdsaKeyPair::from_pkcs8(curve, &key.bytes()?, random)
                    .ok()?
                    .into(),
            ),
            ("ECDSA", _) => {
                let pair = EcdsaKeyPair::from_private_key_and_public_key(
                    curve,
                    &key.member("d")?,
                    &key.point(length)?,
                    random,
                );
                Key::Ecdsa(pair.ok()?.into())
            }
            (_, "pkcs8") => Key::Ed25519(
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(&key.bytes()?)
                    .ok()?
                    .into(),
            ),
            _ => Key::Ed25519(
                Ed25519KeyPair::from_seed_and_public_key(&key.member("d")?, &key.point(length)?)
                    .ok()?
                    .into(),
            ),
        })
    }

    /// Whether the padding is PSS; `None` if it is, with an unsupported salt.
    fn is_pss(&self) -> Option<bool> {
        let supported = self.salt_length == Some(self.hmac().digest_algorithm().output_len());
        Some(self.name == "RSA-PSS").filter(|pss| !pss || supported)
    }

    fn sign(&self, key: &Key, data: &[u8]) -> Option<Vec<u8>> {
        let random = &SystemRandom::new();
        Some(match key {
            Key::Secret(secret) => hmac::sign(&hmac::Key::new(self.hmac(), secret), data)
                .as_ref()
                .to_vec(),
            Key::Ed25519(pair) => pair.sign(data).as_ref().to_vec(),
            Key::Ecdsa(pair) if self.hash.get(4..) == self.named_curve.get(2..) => {
                pair.sign(random, data).ok()?.as_ref().to_vec()
            }
            Key::Rsa(pair) => {
                let padding: &'static dyn sig::RsaEncoding = match (self.is_pss()?, &*self.hash) {
                    (false, "SHA-256") => &sig::RSA_PKCS1_SHA256,
                    (false, "SHA-384") => &sig::RSA_PKCS1_SHA384,
                    (false, "SHA-512") => &sig::RSA_PKCS1_SHA512,
                    (true, "SHA-256") => &sig::RSA_PSS_SHA256,
                    (true, "SHA-384") => &sig::RSA_PSS_SHA384,
                    (true, "SHA-512") => &sig::RSA_PSS_SHA512,
                    _ => return None,
                };
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(padding, random, data, &mut signature).ok()?;
                signature
            }
            _ => return None,
        })
    }

    fn verify(&self, key: &Key, data: &[u8], signature: &[u8]) -> Option<bool> {
        let verified = match key {
            Key::Secret(secret) => {
                hmac::verify(&hmac::Key::new(self.hmac(), secret), data, signature)
            }
            Key::Point(point) => {
                let algorithm: &'static dyn sig::VerificationAlgorithm =
                    match (&*self.named_curve, &*self.hash) {
                        ("P-256", "SHA-256") => &sig::ECDSA_P256_SHA256_FIXED,
                        ("P-384", "SHA-384") => &sig::ECDSA_P384_SHA384_FIXED,
                        ("", _) => &sig::ED25519,
                        _ => return None,
                    };
                UnparsedPublicKey::new(algorithm, point).verify(data, signature)
            }
            Key::RsaPublic(key) if (256..=1_024).contains(&key.n.len()) => {
                let parameters = match (self.is_pss()?, &*self.hash) {
                    (false, "SHA-1") => &sig::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
                    (false, "SHA-256") => &sig::RSA_PKCS1_2048_8192_SHA256,
                    (false, "SHA-384") => &sig::RSA_PKCS1_2048_8192_SHA384,
                    (false, "SHA-512") => &sig::RSA_PKCS1_2048_8192_SHA512,
                    (true, "SHA-256") => &sig::RSA_PSS_2048_8192_SHA256,
                    (true, "SHA-384") => &sig::RSA_PSS_2048_8192_SHA384,
                    (true, "SHA-512") => &sig::RSA_PSS_2048_8192_SHA512,
                    _ => return None,
                };
                key.verify(parameters, data, signature)
            }
            _ => return None,
        };
        Some(verified.is_ok())
    }
}

/// The type of a key, and its size where `crypto.subtle` shows one.
fn describe(key: &Key) -> Value {
    let (kind, bytes) = match key {
        Key::Secret(secret) => ("secret", secret.len()),
        Key::RsaPublic(key) => ("public", key.n.len()),
        Key::Point(_) => ("public", 0),
        Key::Rsa(pair) => ("private", pair.public().modulus_len()),
        Key::Ecdsa(_) | Key::Ed25519(_) => ("private", 0),
    };
    json!({ "type": kind, "bits": 8 * bytes })
}
