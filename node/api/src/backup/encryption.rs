//! The key file, the header of an encrypted object, and the status of an archive's keys. See
//! `docs/backup/encryption.md`.

use std::fmt;

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Most keys in a key file.
pub const MAX_KEYS: usize = 1_024;
/// Takes the place of a key id for objects that are not encrypted.
pub const PLAINTEXT: &str = "plaintext";

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
const MAGIC: &[u8] = b"FLBK";
const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// A 256-bit key. Its debug form shows only its id.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; 32]);

/// The public name of a [`Key`], shown in hex.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId([u8; 8]);

impl Key {
    /// Parses a key file: one key per line, in base64 or hex. `#` starts a comment.
    ///
    /// # Errors
    /// A message that names the line. It never quotes the file.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        let mut keys = Vec::new();
        let text = text.replace("\r\n", "\n");
        for (index, line) in text.split(['\n', '\r']).enumerate() {
            let line = line.split('#').next().unwrap_or_default();
            // Each of several concatenated files can start with a byte order mark.
            let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            if line.is_empty() {
                continue;
            }
            let Some(key) = Self::parse(line) else {
                return Err(format!(
                    "line {} is not a 256-bit key in base64 or hex; write one key per line, as \
                     `openssl rand -base64 32` does",
                    index + 1
                ));
            };
            if !keys.contains(&key) {
                keys.push(key);
            }
            if keys.len() > MAX_KEYS {
                return Err(format!("it has more than {MAX_KEYS} keys"));
            }
        }
        match keys.is_empty() {
            true => Err("it has no key".to_owned()),
            false => Ok(keys),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes = match text.len() {
            64 => hex::decode(text).ok(),
            _ => BASE64.decode(text.replace('-', "+").replace('_', "/")).ok(),
        };
        bytes?.try_into().ok().map(Self)
    }

    /// The secret.
    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The start of its SHA-256 digest.
    pub fn id(&self) -> KeyId {
        let digest = Sha256::digest(self.0);
        KeyId(std::array::from_fn(|at| digest[at]))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The start of an encrypted object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The key that the object's own key is derived from.
    pub key: KeyId,
    /// Random for each object.
    pub salt: [u8; 32],
}

/// Why a [`Header`] cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// It is truncated, or does not match its checksum.
    #[error("its encryption header is damaged")]
    Damaged,
    /// A newer release wrote it.
    #[error("it has encryption version {0}, which needs a newer release")]
    UnknownVersion(u8),
}

impl Header {
    /// Its encoded size.
    pub const BYTES: usize = 49;

    /// Ends with a checksum, so that a damaged key id does not pass for that of a missing key.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [MAGIC, &[VERSION][..], &self.key.0[..], &self.salt[..]].concat();
        let digest = Sha256::digest(&bytes);
        bytes.extend_from_slice(&digest[..CHECKSUM_BYTES]);
        bytes
    }

    /// The header of an object; `None` if the object is not encrypted.
    ///
    /// # Errors
    /// If it is damaged or has another version.
    pub fn parse(object: &[u8]) -> Result<Option<Self>, HeaderError> {
        if !object.starts_with(MAGIC) {
            return Ok(None);
        }
        let header = object.get(..Self::BYTES).ok_or(HeaderError::Damaged)?;
        let (fields, checksum) = header.split_at(Self::BYTES - CHECKSUM_BYTES);
        if Sha256::digest(fields)[..CHECKSUM_BYTES] != *checksum {
            return Err(HeaderError::Damaged);
        }
        let (version, rest) = (fields[MAGIC.len()], &fields[MAGIC.len() + 1..]);
        if version != VERSION {
            return Err(HeaderError::UnknownVersion(version));
        }
        let (key, salt) = rest.split_at(size_of::<KeyId>());
        Ok(Some(Self {
            key: KeyId(std::array::from_fn(|at| key[at])),
            salt: std::array::from_fn(|at| salt[at]),
        }))
    }
}

/// A key without which a part of an archive cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NeededKey {
    /// Its id, or [`PLAINTEXT`].
    pub id: String,
    /// The latest time at which it may have been used.
    pub last_used_ms: u64,
}

/// A leader's keys, and those that its group's archive needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EncryptionStatus {
    /// The ids of the keys in the key file, in its order. The first one encrypts.
    pub keys: Vec<String>,
    /// Absent until the leader has read all of the archive's timelines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed: Option<Vec<NeededKey>>,
    /// Why the lack of a key stops all uploads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl EncryptionStatus {
    /// The ids of the needed keys that are not in the key file.
    pub fn missing(&self) -> Vec<String> {
        let ids = self.needed.iter().flatten().map(|key| key.id.clone());
        ids.filter(|id| id != PLAINTEXT && !self.keys.contains(id))
            .collect()
    }
}
