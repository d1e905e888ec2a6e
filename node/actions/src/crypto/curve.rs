//! Keys on elliptic curves. A private key is its scalar or seed, and a public key its uncompressed
//! point, or its 32 bytes on Curve25519.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use p256::pkcs8::{
    AlgorithmIdentifierRef, DecodePrivateKey, DecodePublicKey, EncodePrivateKey, EncodePublicKey,
    ObjectIdentifier, PrivateKeyInfoRef, SubjectPublicKeyInfoRef,
    der::{
        Decode, Encode,
        asn1::{BitStringRef, OctetStringRef},
    },
};
use serde::{Deserialize, Serialize};
use x25519_dalek::{PublicKey, StaticSecret};

use super::{
    error::{Error, Result},
    random::Random,
};

const ED25519_OID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const X25519_OID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.110");
/// In PKCS #8, a key on Curve25519 is an octet string of 32 bytes.
const SEED_HEADER: &[u8] = &[4, 32];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Curve {
    P256,
    P384,
    Ed25519,
    X25519,
}

/// Evaluates `$nist` with `$module` as the crate of a NIST curve, or else `$other`.
macro_rules! on_curve {
    ($curve:expr, $module:ident => $nist:expr, _ => $other:expr) => {
        match $curve {
            Curve::P256 => {
                use ::p256 as $module;
                $nist
            }
            Curve::P384 => {
                use ::p384 as $module;
                $nist
            }
            Curve::Ed25519 | Curve::X25519 => $other,
        }
    };
}
pub(super) use on_curve;

fn array(key: &[u8]) -> Result<[u8; 32]> {
    key.try_into().map_err(Error::invalid_key)
}

impl Curve {
    pub fn name(self) -> &'static str {
        match self {
            Self::P256 => "P-256",
            Self::P384 => "P-384",
            Self::Ed25519 => "Ed25519",
            Self::X25519 => "X25519",
        }
    }

    pub fn is_nist(self) -> bool {
        matches!(self, Self::P256 | Self::P384)
    }

    /// The bytes of a private key, and of a coordinate.
    pub fn size(self) -> usize {
        if self == Self::P384 { 48 } else { 32 }
    }

    fn identifier(self) -> AlgorithmIdentifierRef<'static> {
        AlgorithmIdentifierRef {
            oid: if self == Self::Ed25519 {
                ED25519_OID
            } else {
                X25519_OID
            },
            parameters: None,
        }
    }

    /// A new private key, with its public key.
    pub fn generate(self, random: &mut Random) -> (Vec<u8>, Vec<u8>) {
        loop {
            let private = random.bytes(self.size());
            if let Ok(public) = self.public_of(&private) {
                return (private, public);
            }
        }
    }

    /// Validates a private key, and returns its public key.
    pub fn public_of(self, private: &[u8]) -> Result<Vec<u8>> {
        if private.len() != self.size() {
            return Err(Error::invalid_key(()));
        }
        Ok(on_curve!(self, nist => {
            let key = nist::SecretKey::from_slice(private).map_err(Error::invalid_key)?;
            key.public_key().to_sec1_bytes().into()
        }, _ => if self == Self::Ed25519 {
            let pair = Ed25519KeyPair::from_seed_unchecked(private).map_err(Error::invalid_key)?;
            pair.public_key().as_ref().to_vec()
        } else {
            PublicKey::from(&StaticSecret::from(array(private)?)).to_bytes().into()
        }))
    }

    /// Validates a public key, which may be compressed.
    pub fn parse_raw(self, raw: &[u8]) -> Result<Vec<u8>> {
        Ok(on_curve!(self, nist => {
            // The library also reads a compact form, which is no part of SEC 1.
            let raw = if matches!(raw, [2..=4, ..]) { raw } else { &[] };
            let key = nist::PublicKey::from_sec1_bytes(raw).map_err(Error::invalid_key)?;
            key.to_sec1_bytes().into()
        }, _ => array(raw)?.into()))
    }

    pub fn parse_spki(self, der: &[u8]) -> Result<Vec<u8>> {
        let info = SubjectPublicKeyInfoRef::from_der(der).map_err(Error::invalid_key)?;
        let fits = on_curve!(self, nist => nist::PublicKey::from_public_key_der(der).is_ok(),
            _ => info.algorithm == self.identifier());
        let raw = info.subject_public_key.as_bytes().filter(|_| fits);
        self.parse_raw(raw.unwrap_or_default())
    }

    pub fn parse_pkcs8(self, der: &[u8]) -> Result<Vec<u8>> {
        on_curve!(self, nist => {
            let key = nist::SecretKey::from_pkcs8_der(der).map_err(Error::invalid_key)?;
            Ok(key.to_bytes().to_vec())
        }, _ => {
            let info = PrivateKeyInfoRef::from_der(der).map_err(Error::invalid_key)?;
            let seed = info.private_key.as_bytes().strip_prefix(SEED_HEADER);
            let seed = seed.filter(|_| info.algorithm == self.identifier());
            Ok(array(seed.unwrap_or_default())?.into())
        })
    }

    pub fn to_spki(self, public: &[u8]) -> Result<Vec<u8>> {
        on_curve!(self, nist => {
            let key = nist::PublicKey::from_sec1_bytes(public).map_err(Error::invalid_key)?;
            Ok(key.to_public_key_der().map_err(Error::invalid_key)?.into_vec())
        }, _ => {
            let info = SubjectPublicKeyInfoRef {
                algorithm: self.identifier(),
                subject_public_key: BitStringRef::from_bytes(public).map_err(Error::invalid_key)?,
            };
            info.to_der().map_err(Error::invalid_key)
        })
    }

    pub fn to_pkcs8(self, private: &[u8]) -> Result<Vec<u8>> {
        on_curve!(self, nist => {
            let key = nist::SecretKey::from_slice(private).map_err(Error::invalid_key)?;
            Ok(key.to_pkcs8_der().map_err(Error::invalid_key)?.as_bytes().to_vec())
        }, _ => {
            let seed = [SEED_HEADER, private].concat();
            let seed = OctetStringRef::new(&seed).map_err(Error::invalid_key)?;
            PrivateKeyInfoRef::new(self.identifier(), seed).to_der().map_err(Error::invalid_key)
        })
    }

    /// The shared secret of Diffie-Hellman.
    pub fn agree(self, private: &[u8], public: &[u8]) -> Result<Vec<u8>> {
        on_curve!(self, nist => {
            let private = nist::SecretKey::from_slice(private).map_err(Error::invalid_key)?;
            let public = nist::PublicKey::from_sec1_bytes(public).map_err(Error::invalid_key)?;
            Ok(private.diffie_hellman(&public).raw_secret_bytes().to_vec())
        }, _ => {
            let shared = StaticSecret::from(array(private)?).diffie_hellman(&array(public)?.into());
            match shared.was_contributory() {
                true => Ok(shared.to_bytes().into()),
                false => Err(Error::Operation("the public key has a small order".into())),
            }
        })
    }
}
