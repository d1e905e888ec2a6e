//! The supported algorithms, their usages, and the parameters of a call.

use std::fmt;

use aws_lc_rs::hmac;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::error::{Error, Result};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Name {
    AesGcm,
    AesCbc,
    AesCtr,
    AesKw,
    Hmac,
    Hkdf,
    Pbkdf2,
    RsaPkcs1,
    RsaPss,
    Ecdsa,
    Ed25519,
    Ecdh,
    X25519,
}

const NAMES: [(Name, &str); 13] = [
    (Name::AesGcm, "AES-GCM"),
    (Name::AesCbc, "AES-CBC"),
    (Name::AesCtr, "AES-CTR"),
    (Name::AesKw, "AES-KW"),
    (Name::Hmac, "HMAC"),
    (Name::Hkdf, "HKDF"),
    (Name::Pbkdf2, "PBKDF2"),
    (Name::RsaPkcs1, "RSASSA-PKCS1-v1_5"),
    (Name::RsaPss, "RSA-PSS"),
    (Name::Ecdsa, "ECDSA"),
    (Name::Ed25519, "Ed25519"),
    (Name::Ecdh, "ECDH"),
    (Name::X25519, "X25519"),
];

/// In the order in which a key lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Usage {
    Encrypt,
    Decrypt,
    Sign,
    Verify,
    DeriveKey,
    DeriveBits,
    WrapKey,
    UnwrapKey,
}

impl Usage {
    pub fn named(name: &str) -> Result<Self> {
        let unknown = |_| Error::Type(format!("'{name:.32}' is not a key usage"));
        Self::deserialize(json!(name)).map_err(unknown)
    }
}

impl Name {
    pub fn usages(self) -> &'static [Usage] {
        use Usage::{Decrypt, DeriveBits, DeriveKey, Encrypt, Sign, UnwrapKey, Verify, WrapKey};
        match self {
            Self::AesGcm | Self::AesCbc | Self::AesCtr => &[Encrypt, Decrypt, WrapKey, UnwrapKey],
            Self::AesKw => &[WrapKey, UnwrapKey],
            Self::Hmac | Self::RsaPkcs1 | Self::RsaPss | Self::Ecdsa | Self::Ed25519 => {
                &[Sign, Verify]
            }
            Self::Hkdf | Self::Pbkdf2 | Self::Ecdh | Self::X25519 => &[DeriveKey, DeriveBits],
        }
    }

    pub fn is_aes(self) -> bool {
        matches!(
            self,
            Self::AesGcm | Self::AesCbc | Self::AesCtr | Self::AesKw
        )
    }

    pub fn is_rsa(self) -> bool {
        matches!(self, Self::RsaPkcs1 | Self::RsaPss)
    }

    /// Whether it derives bits from a secret.
    pub fn is_kdf(self) -> bool {
        matches!(self, Self::Hkdf | Self::Pbkdf2)
    }

    pub fn is_symmetric(self) -> bool {
        self.is_aes() || self.is_kdf() || self == Self::Hmac
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(label(&NAMES, *self))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

const HASHES: [(Hash, &str); 4] = [
    (Hash::Sha1, "SHA-1"),
    (Hash::Sha256, "SHA-256"),
    (Hash::Sha384, "SHA-384"),
    (Hash::Sha512, "SHA-512"),
];

impl Hash {
    pub fn named(name: &str) -> Result<Self> {
        find(&HASHES, name)
    }

    pub fn name(self) -> &'static str {
        label(&HASHES, self)
    }

    pub fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha384 => hmac::HMAC_SHA384,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    pub fn digest(self, data: &[u8]) -> aws_lc_rs::digest::Digest {
        aws_lc_rs::digest::digest(self.hmac().digest_algorithm(), data)
    }
}

fn label<T: PartialEq>(known: &[(T, &'static str)], wanted: T) -> &'static str {
    let found = known.iter().find(|(name, _)| *name == wanted);
    found.map_or("", |(_, label)| label)
}

/// Looks up a name, ignoring case.
pub(super) fn find<T: Copy>(known: &[(T, &str)], name: &str) -> Result<T> {
    let found = (known.iter()).find(|(_, label)| label.eq_ignore_ascii_case(name));
    found.map(|(name, _)| *name).ok_or_else(|| {
        let labels = Vec::from_iter(known.iter().map(|(_, label)| *label)).join(", ");
        Error::NotSupported(format!(
            "'{name:.32}' is not supported here; use one of {labels}"
        ))
    })
}

/// The members of an algorithm object. Bytes are Base64, and a value of the wrong type is null.
#[derive(Default, Deserialize)]
pub(super) struct Algorithm(Map<String, Value>);

impl Algorithm {
    pub fn any_name(&self) -> Result<Name> {
        find(&NAMES, self.text("name")?)
    }

    /// Its name, if it has this usage.
    pub fn name(&self, usage: Usage) -> Result<Name> {
        let fitting = NAMES.into_iter();
        let fitting = fitting.filter(|(name, _)| name.usages().contains(&usage));
        find(&Vec::from_iter(fitting), self.text("name")?)
    }

    /// Requires the members that an operation with a key needs. The standard reports these before
    /// any problem with the key.
    pub fn check_members(&self, name: Name) -> Result<()> {
        match name {
            Name::AesGcm | Name::AesCbc => self.bytes("iv").map(drop),
            Name::AesCtr => self.bytes("counter").and(self.integer("length")).map(drop),
            Name::Ecdsa | Name::Hkdf | Name::Pbkdf2 => self.hash().map(drop),
            Name::RsaPss => self.integer("saltLength").map(drop),
            _ => Ok(()),
        }
    }

    /// Converts a required member.
    pub fn member<'a, T>(
        &'a self,
        name: &str,
        what: &str,
        convert: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<T> {
        let value = self.0.get(name).and_then(convert);
        value.ok_or_else(|| Error::Type(format!("the algorithm's '{name}' must be {what}")))
    }

    /// Reads a member with one of the other methods, if it is present.
    pub fn optional<T>(&self, name: &str, read: fn(&Self, &str) -> Result<T>) -> Result<Option<T>> {
        self.0.get(name).map(|_| read(self, name)).transpose()
    }

    pub fn text(&self, name: &str) -> Result<&str> {
        self.member(name, "a string", Value::as_str)
    }

    pub fn integer(&self, name: &str) -> Result<u32> {
        self.member(name, "an integer from 0 to 2^32 - 1", |value| {
            value.as_u64()?.try_into().ok()
        })
    }

    pub fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        self.member(name, "bytes, such as a Uint8Array", |value| {
            STANDARD.decode(value.as_str()?).ok()
        })
    }

    pub fn hash(&self) -> Result<Hash> {
        Hash::named(self.text("hash")?)
    }
}
