//! The generated CA: issues and renews the pods' certificate, and replaces itself.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use sha2::{Digest, Sha256};

use super::{Identity, Pair, verify};

const YEAR_SECONDS: i64 = 365 * 86_400;
const CA_SECONDS: i64 = 10 * YEAR_SECONDS;
/// Leaves room for the longest overlap plus the longest certificate.
const CA_RENEWAL_SECONDS: i64 = 4 * YEAR_SECONDS;
/// Certificates are backdated by this much, for clocks that are behind.
pub(super) const SKEW_SECONDS: i64 = 3_600;

/// Settings for generated certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Lifetime of the pods' certificate.
    pub lifetime_seconds: i64,
    /// Time between publishing a new CA and using it.
    pub overlap_seconds: i64,
    /// A value that differs from the last one requests a new CA.
    pub rotation: Option<String>,
}

/// The CA in use and its successor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    pub(super) issuer: Pair,
    /// Published in the bundle, but not used yet.
    pub(super) next: Option<Pair>,
    /// The last rotation request that was served.
    pub(super) rotation: Option<String>,
}

impl Authority {
    /// Creates a CA.
    ///
    /// # Errors
    /// If no key can be generated.
    pub fn new(policy: &Policy, now: Timestamp) -> Result<Self> {
        Ok(Self {
            issuer: new_ca(now)?,
            next: None,
            rotation: policy.rotation.clone(),
        })
    }

    /// Starts or finishes a rotation that is due.
    ///
    /// # Errors
    /// If a stored certificate is unreadable.
    pub fn rotated(mut self, policy: &Policy, now: Timestamp) -> Result<Self> {
        let left = verify::validity(&self.issuer)?.end - now.as_second();
        let requested = policy.rotation.is_some() && policy.rotation != self.rotation;
        if requested || (self.next.is_none() && left < CA_RENEWAL_SECONDS) {
            self.next = Some(new_ca(now)?);
            self.rotation.clone_from(&policy.rotation);
        } else if let Some(next) = &self.next {
            let age = now.as_second() - verify::validity(next)?.start - SKEW_SECONDS;
            if age >= policy.overlap_seconds || left < policy.lifetime_seconds {
                self.issuer = next.clone();
                self.next = None;
            }
        }
        Ok(self)
    }

    /// The files that pods should have. Keeps `current` until it is due for renewal or no longer
    /// matches the issuer, the names or the lifetime.
    ///
    /// # Errors
    /// If the CA's key is unreadable or a name is invalid.
    pub fn identity(
        &self,
        current: &Pair,
        names: &[String],
        policy: &Policy,
        now: Timestamp,
    ) -> Result<Identity> {
        let mut identity = Identity {
            leaf: current.clone(),
            ca_bundle: self.issuer.certificate.clone(),
        };
        let lifetime = policy.lifetime_seconds;
        let fresh = verify::validity(current).is_ok_and(|valid| {
            valid.end - valid.start == lifetime + SKEW_SECONDS
                && valid.end - now.as_second() > lifetime / 3
        });
        let hosts: Vec<String> = names.iter().map(|name| name.replace('*', "any")).collect();
        if !fresh
            || verify::name_count(current)? != names.len()
            || verify::identity(&identity, &hosts, now).is_err()
        {
            identity.leaf = self.issue(names, lifetime, now)?;
            // A name that can never match would otherwise cause a renewal in every reconciliation.
            verify::identity(&identity, &hosts, now)?;
        }
        if let Some(next) = &self.next {
            identity.ca_bundle += &next.certificate;
        }
        Ok(identity)
    }

    fn issue(&self, names: &[String], seconds: i64, now: Timestamp) -> Result<Pair> {
        let issuer_key = KeyPair::from_pem(&self.issuer.key)?;
        let issuer = Issuer::new(ca_params(&issuer_key), issuer_key);
        let mut params = valid_for(CertificateParams::new(names)?, seconds, now);
        params.distinguished_name.push(DnType::CommonName, "Flower");
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = new_key()?;
        Ok(Pair {
            certificate: params.signed_by(&key, &issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Every TLS client supports this curve, but some proxies do not offer rcgen's default.
fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

fn new_ca(now: Timestamp) -> Result<Pair> {
    let key = new_key()?;
    let params = valid_for(ca_params(&key), CA_SECONDS, now);
    Ok(Pair {
        certificate: params.self_signed(&key)?.pem(),
        key: key.serialize_pem(),
    })
}

/// The subject is derived from the key. Stored CAs depend on that, so it must not change.
fn ca_params(key: &KeyPair) -> CertificateParams {
    let id = hex::encode(&Sha256::digest(key.public_key_raw())[..8]);
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("Flower CA {id}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn valid_for(mut params: CertificateParams, seconds: i64, now: Timestamp) -> CertificateParams {
    let at = |offset: i64| {
        rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs((now.as_second() + offset).unsigned_abs())
    };
    (params.not_before, params.not_after) = (at(-SKEW_SECONDS), at(seconds));
    params
}
