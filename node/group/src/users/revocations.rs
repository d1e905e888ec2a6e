//! A node's copy of the table in which `@flower/auth` records what it has revoked. Pure.
//!
//! No clock decides whether a token is affected. Row ids increase in commit order, and a token names
//! the last row of its user that existed when its claims were read. Only later rows revoke it.

use std::collections::BTreeMap;

use flower_engine::{View, ViewError, partition::rows_from};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The table's name.
pub const TABLE: &str = "authRevocation";
/// The claim with the id of that last row, or "" if there was none. Only tokens that have it are checked.
pub(super) const CLAIM: &str = "flower_revocation";
/// The most rows that one read returns.
pub const PAGE_ROWS: usize = 1_000;
/// The most entries in a copy. Each takes about 50 bytes.
const CAPACITY: usize = 50_000;
/// Begins a saved copy. Its SHA-256 and its contents follow.
const FORMAT: &[u8] = b"flower revocations 1\n";

/// A row id, as a number with the same order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position(u64, u64);

impl Position {
    /// Anything but a row id precedes all rows.
    pub fn of(id: &str) -> Self {
        let number = id.as_bytes().try_into().map_or(0, u128::from_be_bytes);
        Self((number >> 64) as u64, number as u64)
    }
}

/// A row of the table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Revocation {
    /// The row's id, which orders revocations.
    pub id: String,
    user: String,
    kind: Kind,
    /// The session of the tokens, or the partition of the links. Empty for all.
    scope: String,
    /// When all that it revokes has expired.
    until: u64,
}

/// What is revoked.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A user's tokens.
    Tokens,
    /// A user's links to files.
    Links,
}

/// The rows from the id `first` onward. A table of another shape has none.
pub fn page(view: &dyn View, first: &str) -> Result<Vec<Revocation>, ViewError> {
    let rows = rows_from(view, TABLE, first, PAGE_ROWS)?;
    Ok(rows
        .iter()
        .flat_map(|json| serde_json::from_str(json))
        .collect())
}

/// Keys are saved, so every release must compute the same ones.
fn key(user: &str, kind: Kind, scope: &str) -> u64 {
    // Neither byte occurs in text.
    let separator: u8 = match kind {
        Kind::Tokens => 0xfe,
        Kind::Links => 0xff,
    };
    let mut hasher = Sha256::new();
    hasher.update(user);
    hasher.update([separator]);
    hasher.update(scope);
    let mut first = [0; 8];
    first.copy_from_slice(&hasher.finalize()[..8]);
    u64::from_be_bytes(first)
}

#[derive(Serialize, Deserialize)]
struct Entry {
    position: Position,
    until_ms: u64,
}

/// The latest revocation of each user, kind and scope.
#[derive(Default, Serialize, Deserialize)]
pub struct Revocations {
    entries: BTreeMap<u64, Entry>,
    /// The id of the last row that was added; empty if none was.
    last: String,
}

impl Revocations {
    /// The id of the last row that was copied.
    pub fn last(&self) -> &str {
        &self.last
    }

    /// The contents of the file that keeps the copy across restarts.
    pub fn encode(&self) -> Vec<u8> {
        let contents = postcard::to_vec(self).expect("maps and numbers can be encoded");
        [FORMAT, &Sha256::digest(&contents)[..], &contents[..]].concat()
    }

    /// `None` if the bytes are damaged or of another format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (hash, contents) = bytes.strip_prefix(FORMAT)?.split_at_checked(32)?;
        let is_intact = Sha256::digest(contents)[..] == *hash;
        is_intact.then(|| postcard::from_bytes(contents).ok())?
    }

    /// Adds later rows. Returns how many of the oldest entries had to make way before their time.
    pub fn extend(&mut self, rows: &[Revocation], now_ms: u64) -> usize {
        if let Some(row) = rows.last() {
            self.last.clone_from(&row.id);
        }
        for row in rows.iter().filter(|row| row.until > now_ms) {
            let key = key(&row.user, row.kind, &row.scope);
            let until_ms = self
                .entries
                .get(&key)
                .map_or(0, |old| old.until_ms)
                .max(row.until);
            let position = Position::of(&row.id);
            self.entries.insert(key, Entry { position, until_ms });
        }
        self.entries.retain(|_, entry| entry.until_ms > now_ms);
        let excess = self.entries.len().saturating_sub(CAPACITY);
        if excess > 0 {
            let mut positions = Vec::from_iter(self.entries.values().map(|entry| entry.position));
            let (_, first_kept, _) = positions.select_nth_unstable(excess);
            self.entries
                .retain(|_, entry| entry.position >= *first_kept);
        }
        excess
    }

    /// Whether a row after `seen` revokes a user's token of a session, or link in a partition.
    pub fn covers(&self, user: &str, kind: Kind, scope: &str, seen: Position) -> bool {
        let entry = |scope| self.entries.get(&key(user, kind, scope));
        let mut entries = ["", scope].into_iter().filter_map(entry);
        entries.any(|entry| entry.position > seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> String {
        format!("{number:016}")
    }

    fn row(number: usize, user: &str, kind: Kind, scope: &str) -> Revocation {
        Revocation {
            id: id(number),
            user: user.into(),
            kind,
            scope: scope.into(),
            until: 100,
        }
    }

    #[test]
    fn a_row_covers_only_what_preceded_it_in_its_scope() {
        let mut copy = Revocations::default();
        copy.extend(
            &[
                row(5, "ann", Kind::Tokens, "phone"),
                row(6, "bob", Kind::Links, ""),
            ],
            0,
        );
        for (user, kind, scope, seen, expected) in [
            ("ann", Kind::Tokens, "phone", String::new(), true),
            ("ann", Kind::Tokens, "phone", id(4), true),
            ("ann", Kind::Tokens, "phone", id(5), false),
            ("ann", Kind::Tokens, "laptop", id(4), false),
            ("ann", Kind::Links, "phone", id(4), false),
            ("bob", Kind::Links, "acme", id(5), true),
            ("bob", Kind::Tokens, "phone", id(4), false),
        ] {
            let covers = copy.covers(user, kind, scope, Position::of(&seen));
            assert_eq!(covers, expected, "{user} {kind:?} {scope} {seen}");
        }
        copy.extend(&[], 100);
        assert!(copy.entries.is_empty());
    }

    #[test]
    fn a_saved_copy_is_read_back_unless_it_is_damaged() {
        let mut copy = Revocations::default();
        copy.extend(&[row(5, "ann", Kind::Links, "acme")], 0);
        let bytes = copy.encode();
        let read = Revocations::decode(&bytes).unwrap();
        assert_eq!(read.last(), id(5));
        assert!(read.covers("ann", Kind::Links, "acme", Position::of(&id(4))));
        assert_eq!(key("ann", Kind::Links, "acme"), 0x5447_939b_5e0d_2bbe);
        for index in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[index] ^= 1;
            assert!(Revocations::decode(&damaged).is_none());
            assert!(Revocations::decode(&bytes[..index]).is_none());
        }
    }

    #[test]
    fn a_full_copy_forgets_its_oldest_entries() {
        let numbers = 1..=CAPACITY + 2;
        let rows = Vec::from_iter(numbers.map(|number| row(number, &id(number), Kind::Links, "")));
        let mut copy = Revocations::default();
        assert_eq!(copy.extend(&rows, 0), 2);
        let covers = |number| copy.covers(&id(number), Kind::Links, "", Position::of(""));
        assert_eq!([2, 3, CAPACITY + 2].map(covers), [false, true, true]);
    }
}
