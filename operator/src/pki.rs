//! A cluster's TLS state and the order in which it may change. The state lives in one Secret, so
//! every change is atomic and survives a restart of the operator.

use std::{collections::BTreeMap, fmt};

use flower_api::tls::{Mode, TlsStatus, file};
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use sha2::{Digest, Sha256};

use crate::crd::security::TlsMode;

pub mod authority;
pub mod verify;

use authority::Authority;

/// Present once TLS is off. The `mode` file stays, for pods that have not restarted yet.
const OFF: &str = "off";
const ISSUER: &str = "issuer";
const NEXT_ISSUER: &str = "next-issuer";
const ROTATION: &str = "rotation";

/// A certificate chain and its private key, in PEM format.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Pair {
    /// The chain.
    pub certificate: String,
    /// The key.
    pub key: String,
}

impl fmt::Debug for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pair").finish_non_exhaustive()
    }
}

/// The contents of a standard TLS Secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The certificate of all pods.
    pub leaf: Pair,
    /// The trusted CAs.
    pub ca_bundle: String,
}

/// The contents of the Secret `NAME-pki`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pki {
    /// The files that pods load.
    pub identity: Identity,
    /// The stage that pods should be in.
    pub mode: TlsMode,
    /// The generated CA. Pods do not mount it.
    pub authority: Option<Authority>,
}

impl From<Mode> for TlsMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Accept => Self::Accept,
            Mode::Dial => Self::Dial,
            Mode::Require => Self::Require,
            Mode::RequireAll => Self::RequireAll,
        }
    }
}

impl TlsMode {
    /// The adjacent stage in the direction of `target`. Only adjacent stages can communicate.
    pub(crate) fn toward(self, target: Self) -> Self {
        let mut stages = Mode::ALL.into_iter().map(Self::from);
        if target > self {
            stages.find(|stage| *stage > self).unwrap_or(target)
        } else {
            stages
                .rfind(|stage| *stage < self)
                .unwrap_or(Self::Off)
                .max(target)
        }
    }

    fn on_node(self) -> Mode {
        let same = Mode::ALL.into_iter().find(|mode| Self::from(*mode) == self);
        same.unwrap_or(Mode::Accept)
    }
}

fn text(secret: &Secret, key: &str) -> Option<String> {
    String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok()
}

fn pair(secret: &Secret, stem: &str) -> Option<Pair> {
    Some(Pair {
        certificate: text(secret, &format!("{stem}.crt"))?,
        key: text(secret, &format!("{stem}.key"))?,
    })
}

impl Identity {
    /// `None` if a key is missing.
    pub fn read(secret: &Secret) -> Option<Self> {
        Some(Self {
            leaf: pair(secret, "tls")?,
            ca_bundle: text(secret, file::CA)?,
        })
    }

    /// One step toward `wanted`: trust both CAs, replace the certificate, then drop the old CA.
    /// `loaded` says that all pods have loaded `self`.
    pub fn toward(&self, wanted: &Self, loaded: bool, now: Timestamp) -> Self {
        let mut next = self.clone();
        // Pods without a valid certificate cannot be asked, and have no connections to lose.
        if verify::chain(&self.leaf, &self.ca_bundle, now).is_err() {
            return wanted.clone();
        }
        if !verify::includes(&self.ca_bundle, &wanted.ca_bundle) {
            next.ca_bundle = verify::union(&wanted.ca_bundle, &self.ca_bundle);
        } else if self.leaf != wanted.leaf {
            // A renewal must not wait for a pod that is down.
            if loaded || verify::same_ca(self, &wanted.leaf, now) {
                next.leaf = wanted.leaf.clone();
            }
        } else if loaded {
            next.ca_bundle.clone_from(&wanted.ca_bundle);
        }
        next
    }
}

impl Pki {
    /// Time from the issue of the certificate to its expiry. Generated ones are backdated.
    pub(crate) fn lifetime_seconds(&self) -> Option<i64> {
        let valid = verify::validity(&self.identity.leaf).ok()?;
        let backdated = self
            .authority
            .as_ref()
            .map_or(0, |_| authority::SKEW_SECONDS);
        Some(valid.end - valid.start - backdated)
    }

    /// `None` if the Secret is incomplete.
    pub fn read(secret: &Secret) -> Option<Self> {
        let mode: Mode = text(secret, file::MODE)?.parse().ok()?;
        Some(Self {
            identity: Identity::read(secret)?,
            mode: text(secret, OFF).map_or(mode.into(), |_| TlsMode::Off),
            authority: pair(secret, ISSUER).map(|issuer| Authority {
                issuer,
                next: pair(secret, NEXT_ISSUER),
                rotation: text(secret, ROTATION),
            }),
        })
    }

    /// The Secret's data as a merge patch, in which `None` removes a key.
    pub(crate) fn data(&self) -> BTreeMap<String, Option<ByteString>> {
        let authority = self.authority.as_ref();
        let mut data = BTreeMap::new();
        let mut put = |key: &str, text: Option<&str>| {
            data.insert(key.to_owned(), text.map(|text| ByteString(text.into())))
        };
        put(file::CA, Some(&self.identity.ca_bundle));
        put(file::MODE, Some(self.mode.on_node().as_str()));
        put(OFF, (self.mode == TlsMode::Off).then_some("true"));
        put(ROTATION, authority.and_then(|one| one.rotation.as_deref()));
        for (stem, pair) in [
            ("tls", Some(&self.identity.leaf)),
            (ISSUER, authority.map(|one| &one.issuer)),
            (NEXT_ISSUER, authority.and_then(|one| one.next.as_ref())),
        ] {
            put(&format!("{stem}.crt"), pair.map(|one| &*one.certificate));
            put(&format!("{stem}.key"), pair.map(|one| &*one.key));
        }
        data
    }

    /// The mode, certificate hash and CA hash that a node reports once it has loaded these files.
    pub fn fingerprint(&self) -> (Mode, String, String) {
        let hash = |text: &str| hex::encode(Sha256::digest(text));
        (
            self.mode.on_node(),
            hash(&self.identity.leaf.certificate),
            hash(&self.identity.ca_bundle),
        )
    }

    pub(crate) fn is_loaded_by(&self, node: &TlsStatus) -> bool {
        let (mode, certificate, ca) = self.fingerprint();
        node.mode == mode && node.certificate_sha256 == certificate && node.ca_sha256 == ca
    }
}
