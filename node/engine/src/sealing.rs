//! Encrypts what a client holds on the cluster's behalf: cursors, and the grants of file links.
//!
//! The nonce is a keyed hash of the contents, so every node turns the same contents into the same
//! text. ETags and browsers' caches rely on that.

use aws_lc_rs::{aead, hmac};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

/// A key for one purpose, derived from a secret that all nodes have.
pub struct SealingKey {
    purpose: &'static str,
    secret: hmac::Key,
    cipher: aead::LessSafeKey,
}

impl SealingKey {
    /// Derives the key. What is sealed for one purpose cannot be opened for another.
    pub fn new(secret: &str, purpose: &'static str) -> Self {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let key = hmac::sign(&secret, format!("{purpose} key").as_bytes());
        let key = aead::UnboundKey::new(&aead::AES_256_GCM, key.as_ref());
        Self {
            purpose,
            secret,
            cipher: aead::LessSafeKey::new(key.expect("the hash has the length of a key")),
        }
    }

    /// Text that is safe in a URL, and opens only with the same `scope`.
    pub fn seal(&self, scope: &str, mut contents: Vec<u8>) -> String {
        let mut hash = hmac::Context::with_key(&self.secret);
        for part in [self.purpose, " nonce", scope, "\0"] {
            hash.update(part.as_bytes());
        }
        hash.update(&contents);
        let mut nonce = [0; aead::NONCE_LEN];
        nonce.copy_from_slice(&hash.sign().as_ref()[..aead::NONCE_LEN]);
        let unique = aead::Nonce::assume_unique_for_key(nonce);
        self.cipher
            .seal_in_place_append_tag(unique, aead::Aad::from(scope), &mut contents)
            .expect("the contents are far below the cipher's limit");
        URL_SAFE_NO_PAD.encode([&nonce[..], &contents].concat())
    }

    /// The contents; `None` if the text was altered, or sealed with another key or scope.
    pub fn open(&self, scope: &str, text: &str) -> Option<Vec<u8>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<{ aead::NONCE_LEN }>()?;
        let nonce = aead::Nonce::assume_unique_for_key(*nonce);
        let contents = self
            .cipher
            .open_in_place(nonce, aead::Aad::from(scope), sealed);
        contents.ok().map(|contents| contents.to_vec())
    }
}
