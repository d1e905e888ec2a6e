//! Encrypts and decrypts chunks, in the format that `docs/backup/encryption.md` describes.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce},
    hkdf::{HKDF_SHA256, Salt},
};
use bytes::Bytes;
use flower_api::backup::encryption::{Header, HeaderError, Key, KeyId};
use flower_runtime::{env::tls::files, host::text};
use object_store::path::Path as ObjectPath;
use parking_lot::Mutex;

/// The segments of `CLUSTER/gGROUP/rRECOVERY/FOLDER/NAME`. The prefix before them may change.
const AUTHENTICATED_SEGMENTS: usize = 5;

/// A key that is not available, which says nothing about the state of the archive.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct KeyError(pub String);

/// Reads a key file. The first key is the one that encrypts.
pub fn read_keys(path: &Path) -> Result<Vec<Key>> {
    let bytes = files::read(path).map_err(|why| KeyError(format!("no backup key: {why}")))?;
    let text = text::decode(&bytes).map_err(|why| why.to_string());
    let keys = text.and_then(|text| Key::parse_all(&text));
    let invalid = |why| format!("the backup key file {} is invalid: {why}", path.display());
    Ok(keys.map_err(|why| KeyError(invalid(why)))?)
}

/// A key file, and the keys that it had when it was last read. Its methods block on the disk.
pub(crate) struct Keyring {
    path: PathBuf,
    keys: Mutex<Vec<(KeyId, Key)>>,
}

impl Keyring {
    /// Does not read the file yet, so that whatever needs no key works without it.
    pub fn new(path: &str) -> Self {
        Self {
            path: path.into(),
            keys: Mutex::default(),
        }
    }

    /// Reads the file again, and forgets the keys that it no longer has.
    pub fn reload(&self) -> Result<Vec<Key>> {
        let read = read_keys(&self.path);
        let keys = read.iter().flatten();
        *self.keys.lock() = keys.map(|key| (key.id(), key.clone())).collect();
        read
    }

    /// The error completes a sentence about the key.
    fn find(&self, id: KeyId) -> Result<Key, String> {
        if let Some((_, key)) = self.keys.lock().iter().find(|(known, _)| *known == id) {
            return Ok(key.clone());
        }
        let keys = self.reload().map_err(|why| format!("but {why}"))?;
        keys.into_iter().find(|key| key.id() == id).ok_or_else(|| {
            let path = self.path.display();
            format!("which is not in the key file {path}; add it there")
        })
    }
}

/// Encrypts the chunk that is to be stored at `path`. `salt` must be random.
pub(crate) fn seal(
    key: &Key,
    salt: [u8; 32],
    path: &ObjectPath,
    mut chunk: Vec<u8>,
) -> Result<Vec<u8>> {
    let header = Header {
        key: key.id(),
        salt,
    };
    let (cipher, context) = cipher(key, &header, path)?;
    chunk.reserve_exact(Header::BYTES + AES_256_GCM.tag_len());
    cipher
        .seal_in_place_append_tag(nonce(), Aad::from(context), &mut chunk)
        .map_err(|_| anyhow!("cannot encrypt {path}"))?;
    chunk.splice(..0, header.encode());
    Ok(chunk)
}

/// The compressed chunk in the object at `path`. Any error but a [`KeyError`] means that the object
/// is damaged.
pub(crate) fn open(
    keyring: Option<&Keyring>,
    path: &ObjectPath,
    object: Bytes,
    allows_plaintext: bool,
) -> Result<Bytes> {
    let header = match Header::parse(&object) {
        Ok(Some(header)) => header,
        Ok(None) if allows_plaintext => return Ok(object),
        Ok(None) => bail!("it is not encrypted, although the archive was by then"),
        Err(why @ HeaderError::Damaged) => bail!(why),
        Err(why @ HeaderError::UnknownVersion(_)) => {
            bail!(KeyError(format!("cannot decrypt {path}: {why}")))
        }
    };
    let no_file = || "but no key file was given; set --keys-file or encryption.secretName".into();
    let key = keyring.map_or_else(|| Err(no_file()), |keyring| keyring.find(header.key));
    let key = key.map_err(|why| KeyError(format!("{path} needs key {}, {why}", header.key)))?;
    let (cipher, context) = cipher(&key, &header, path)?;
    let mut bytes = Vec::from(object);
    let length = cipher
        .open_within(nonce(), Aad::from(context), &mut bytes, Header::BYTES..)
        .map_err(|_| anyhow!("it fails authentication, so it was changed or renamed"))?
        .len();
    bytes.truncate(length);
    Ok(bytes.into())
}

/// The cipher of one object, and the data that it authenticates besides the chunk.
fn cipher(key: &Key, header: &Header, path: &ObjectPath) -> Result<(LessSafeKey, Vec<u8>)> {
    let path: &str = path.as_ref();
    let prefix_end = path.rmatch_indices('/').nth(AUTHENTICATED_SEGMENTS - 1);
    let name = &path[prefix_end.map_or(0, |(at, _)| at + 1)..];
    let context = [&header.encode()[..], name.as_bytes()].concat();
    let cipher = {
        let secret = Salt::new(HKDF_SHA256, &header.salt).extract(key.bytes());
        let info = [&context[..]];
        let derived = secret.expand(&info, &AES_256_GCM);
        let derived = derived.map_err(|_| anyhow!("cannot derive the key of {path}"))?;
        LessSafeKey::new(derived.into())
    };
    Ok((cipher, context))
}

/// Each derived key encrypts one object.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}
