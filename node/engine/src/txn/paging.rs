//! The text of a cursor. A position is a part of an index key, and may be that of a row which the
//! caller was not shown, so it is encrypted and padded.
//!
//! A timer or a migration has no caller, and may store a cursor for longer than the secret lasts. Its
//! cursors are the bare position, which end users cannot present: trying positions would reveal keys.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use super::transaction::{DbError, Result, Transaction};
use crate::sealing::SealingKey;

/// Starts an encrypted cursor. The dot is not a digit of base64url.
const PREFIX: &str = "c.";
/// A position is padded to this size, or else to the next power of two.
const MIN_BYTES: usize = 64;
/// Ends a position, before the zeros that pad it.
const END: u8 = 1;

/// The keys of cursors. The first seals and all open, so that cursors survive a rotation.
#[derive(Clone, Default)]
pub struct CursorKeys(Arc<[SealingKey]>);

impl CursorKeys {
    /// Derives them from the secrets that all nodes share.
    pub fn new(secrets: &[Arc<str>]) -> Self {
        let key = |secret: &Arc<str>| SealingKey::new(secret, "cursor");
        Self(secrets.iter().map(key).collect())
    }
}

impl Transaction {
    /// A cursor works only where it was made, because rows of the caller's choice would reveal its
    /// position.
    fn cursor_scope(&self, table: &str) -> String {
        format!("{}/{table}", self.view.partition())
    }

    /// The cursor for a position in a table or derived value.
    pub(super) fn cursor_text(&self, table: &str, position: &[u8]) -> String {
        let Some(key) = self.cursor_keys.0.first().filter(|_| self.has_client) else {
            return URL_SAFE_NO_PAD.encode(position);
        };
        let mut padded = [position, &[END]].concat();
        padded.resize(padded.len().next_power_of_two().max(MIN_BYTES), 0);
        [PREFIX, &key.seal(&self.cursor_scope(table), padded)].concat()
    }

    /// The position in a cursor, which the caller must still validate; `None` if it is empty.
    pub(super) fn cursor_position(&self, table: &str, text: &str) -> Result<Option<Vec<u8>>> {
        let open = |sealed: &str| {
            let (mut keys, scope) = (self.cursor_keys.0.iter(), self.cursor_scope(table));
            let mut padded = keys.find_map(|key| key.open(&scope, sealed))?;
            padded.truncate(padded.iter().rposition(|byte| *byte == END)?);
            Some(padded)
        };
        let position = match text.strip_prefix(PREFIX) {
            _ if text.is_empty() => return Ok(None),
            Some(sealed) => open(sealed),
            None if self.caller.is_end_user() && !self.cursor_keys.0.is_empty() => None,
            None => URL_SAFE_NO_PAD.decode(text).ok(),
        };
        position.map(Some).ok_or(DbError::BadCursor)
    }
}
