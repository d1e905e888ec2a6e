//! Receipts: the stored outcome of a mutation under its idempotency key, written in the same patch
//! as its effects. These are pure functions of a [`View`] and the time; the sequencer decides when
//! mutations run.

mod early;
mod fields;
pub(crate) mod shards;

use std::{fmt, ops::Bound, str::FromStr};

use bytes::Bytes;
use flower_api::{
    PartitionId, Revision, errors,
    limits::{KEY_CHARS, RECEIPT_RESULT_BYTES},
    plain::wrapped,
    wire::{Outcome, Problem},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{
    data::{
        key::{Space, meta},
        view::{Direction, PatchBuilder, View},
    },
    error::ViewError,
};

pub use early::check_retention;
pub use fields::{changed_fields, record_with_fields};

/// Format of receipts on disk; the byte after the revision.
const FORMAT: u8 = 1;

/// An idempotency key: 1 to 255 printable ASCII characters without spaces.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdempotencyKey(String);

impl IdempotencyKey {
    /// The key as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The timestamp of a UUIDv7, in ms since 1970; `None` for other keys.
    pub fn time_ms(&self) -> Option<u64> {
        key_time_ms(self.0.as_bytes())
    }
}

/// [`IdempotencyKey::time_ms`] for a key's bytes.
pub(crate) fn key_time_ms(key: &[u8]) -> Option<u64> {
    // The IETF draft sends the key in quotes. They stay part of the stored key.
    let unquoted = key
        .strip_prefix(b"\"")
        .and_then(|key| key.strip_suffix(b"\""));
    let text = unquoted.unwrap_or(key);
    // Only the hyphenated form counts as a UUID.
    if text.len() != 36 {
        return None;
    }
    let id = uuid::Uuid::try_parse_ascii(text).ok()?;
    if id.get_version_num() != 7 {
        return None;
    }
    let (seconds, nanos) = id.get_timestamp()?.to_unix();
    Some(seconds.saturating_mul(1_000) + u64::from(nanos) / 1_000_000)
}

impl FromStr for IdempotencyKey {
    type Err = Box<Problem>;
    fn from_str(text: &str) -> Result<Self, Box<Problem>> {
        let printable = text.bytes().all(|b| (0x21..=0x7e).contains(&b));
        if text.is_empty() || text.len() > KEY_CHARS || !printable {
            return Err(Box::new(
                errors::MALFORMED
                    .titled("Malformed idempotency key")
                    .problem(format!(
                        "Idempotency-Key must be 1 to {KEY_CHARS} printable ASCII characters \
                     without spaces; send a UUIDv7"
                    )),
            ));
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The namespace of an idempotency key. Equal keys in different scopes are unrelated.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scope {
    /// Partition.
    pub partition: String,
    /// Subject of the token. No part may hold NUL; see [`Scope::record_key`].
    pub subject: String,
}

impl Scope {
    /// The receipt's stored key: partition NUL subject NUL key. For a named partition, a shard and
    /// a time come first.
    ///
    /// # Panics
    /// If the partition or the subject contains NUL; the node validates both.
    pub fn record_key(&self, key: &IdempotencyKey) -> Bytes {
        assert!(
            !self.partition.contains('\0') && !self.subject.contains('\0'),
            "scopes hold no NUL"
        );
        let (name, key) = (self.partition.as_str(), key.as_str().as_bytes());
        let prefix = (name != PartitionId::ROOT).then(|| shards::prefix(name, key));
        let prefix = prefix.as_ref().map_or(&[][..], |prefix| prefix);
        let subject = self.subject.as_bytes();
        Bytes::from([prefix, name.as_bytes(), b"\0", subject, b"\0", key].concat())
    }
}

/// A hash of a mutation's name and arguments. It ignores field order and white space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 16]);

impl Fingerprint {
    /// The fingerprint of a call.
    ///
    /// # Errors
    /// When the arguments are not JSON, or hold too many values.
    pub fn of(mutation: &str, args: &str) -> Result<Self, serde_json::Error> {
        let mut hash = Sha256::new();
        hash.update((mutation.len() as u64).to_be_bytes());
        hash.update(mutation);
        let mut value = wrapped::arguments(mutation, args)?;
        value.sort_all_objects();
        let mut text = Vec::with_capacity(args.len());
        serde_json::to_writer(&mut text, &value)?;
        hash.update(text);
        let digest = hash.finalize();
        let mut short = [0; 16];
        short.copy_from_slice(&digest[..16]);
        Ok(Self(short))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for Fingerprint {
    type Err = hex::FromHexError;
    fn from_str(text: &str) -> Result<Self, hex::FromHexError> {
        let mut short = [0; 16];
        hex::decode_to_slice(text, &mut short)?;
        Ok(Self(short))
    }
}

/// The outcome of a mutation, as recorded in its receipt.
#[derive(Debug, Clone, PartialEq)]
pub enum Ended {
    /// It returned this JSON result.
    Result(String),
    /// It returned a result that was too large to store.
    ResultNotKept,
    /// It threw a declared fault.
    Fault(Box<Problem>),
}

/// The stored outcome of a mutation.
#[derive(Debug, Clone, PartialEq)]
pub struct Receipt {
    /// Revision of the mutation.
    pub revision: Revision,
    /// The mutation's name.
    pub mutation: String,
    /// The fingerprint of the request.
    pub fingerprint: Fingerprint,
    /// The outcome.
    pub ended: Ended,
    /// The mutation's timestamp, in ms since 1970.
    pub created_ms: u64,
    /// The expiry time, in ms since 1970.
    pub until_ms: u64,
}

/// The stored form of [`Ended`]. Problems are JSON text, because their data is arbitrary JSON and
/// postcard is not self-describing.
#[derive(Serialize, Deserialize)]
enum StoredEnd {
    Result(String),
    ResultNotKept,
    Fault(String),
}

#[derive(Serialize, Deserialize)]
struct Stored {
    mutation: String,
    fingerprint: Fingerprint,
    ended: StoredEnd,
    created_ms: u64,
    until_ms: u64,
}

impl Receipt {
    /// Encodes the receipt as its revision, a format byte, and postcard.
    ///
    /// # Panics
    /// Never: postcard cannot fail for these types.
    pub fn encode(&self) -> Vec<u8> {
        let stored = Stored {
            mutation: self.mutation.clone(),
            fingerprint: self.fingerprint,
            ended: match &self.ended {
                Ended::Result(json) => StoredEnd::Result(json.clone()),
                Ended::ResultNotKept => StoredEnd::ResultNotKept,
                Ended::Fault(problem) => {
                    StoredEnd::Fault(serde_json::to_string(problem).expect("a problem is JSON"))
                }
            },
            created_ms: self.created_ms,
            until_ms: self.until_ms,
        };
        let mut out = Vec::with_capacity(64 + self.mutation.len());
        out.extend_from_slice(&self.revision.0.to_be_bytes());
        out.push(FORMAT);
        postcard::to_extend(&stored, &mut out).expect("postcard into a vector");
        out
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are not a receipt.
    pub fn decode(bytes: &[u8]) -> Result<Self, ViewError> {
        let bad = |why: String| ViewError(format!("a stored receipt is corrupt: {why}"));
        let (revision, rest) = bytes
            .split_first_chunk::<8>()
            .ok_or_else(|| bad("it is too short".into()))?;
        let body = match rest.split_first() {
            Some((&FORMAT, body)) => body,
            Some((other, _)) => return Err(bad(format!("format {other} is unknown"))),
            None => return Err(bad("it is too short".into())),
        };
        let stored: Stored = postcard::from_bytes(body).map_err(|e| bad(format!("{e:?}")))?;
        Ok(Self {
            revision: Revision(u64::from_be_bytes(*revision)),
            mutation: stored.mutation,
            fingerprint: stored.fingerprint,
            ended: match stored.ended {
                StoredEnd::Result(json) => Ended::Result(json),
                StoredEnd::ResultNotKept => Ended::ResultNotKept,
                StoredEnd::Fault(json) => {
                    Ended::Fault(serde_json::from_str(&json).map_err(|e| bad(e.to_string()))?)
                }
            },
            created_ms: stored.created_ms,
            until_ms: stored.until_ms,
        })
    }
}

/// The outcome to store for a result: its text, unless it is too large.
pub fn keep(result: &str) -> Ended {
    if result.len() as u64 > RECEIPT_RESULT_BYTES {
        Ended::ResultNotKept
    } else {
        Ended::Result(result.to_owned())
    }
}

/// A receipt's expiry time. It is kept for the retention period after its creation, and also after
/// its key's time, because retries with a UUIDv7 key are accepted until then.
pub fn until_ms(key: &IdempotencyKey, created_ms: u64, retention_ms: u64) -> u64 {
    floor_ms(key, created_ms).saturating_add(retention_ms)
}

/// The later of key time and creation.
fn floor_ms(key: &IdempotencyKey, created_ms: u64) -> u64 {
    key.time_ms().unwrap_or(0).max(created_ms)
}

/// Adds a receipt and its expiry index entry to the mutation's patch.
pub fn record(patch: &mut PatchBuilder, scope: &Scope, key: &IdempotencyKey, receipt: &Receipt) {
    let record_key = scope.record_key(key);
    let (by_age, floor) = expiry(&record_key, key, receipt);
    patch.put(Space::Receipts, record_key, receipt.encode());
    patch.put(Space::ReceiptsByAge, by_age, floor);
}

/// The key and value of a receipt's entry in the expiry index.
fn expiry(record_key: &[u8], key: &IdempotencyKey, receipt: &Receipt) -> (Vec<u8>, Vec<u8>) {
    let floor = [receipt.revision.0, floor_ms(key, receipt.created_ms)];
    (
        [&receipt.until_ms.to_be_bytes(), record_key].concat(),
        floor.map(u64::to_be_bytes).concat(),
    )
}

/// Like [`expiry`], for a receipt in its stored form.
pub(crate) fn stored_expiry(
    record_key: &[u8],
    value: &[u8],
) -> Result<(Vec<u8>, Vec<u8>), ViewError> {
    let key = record_key
        .rsplit(|byte| *byte == 0)
        .next()
        .unwrap_or_default();
    let key = IdempotencyKey(String::from_utf8_lossy(key).into_owned());
    Ok(expiry(record_key, &key, &Receipt::decode(value)?))
}

/// The receipt stored under a key, if any.
///
/// # Errors
/// When the state cannot be read.
pub fn find(
    view: &dyn View,
    scope: &Scope,
    key: &IdempotencyKey,
) -> Result<Option<Receipt>, ViewError> {
    view.get(Space::Receipts, &scope.record_key(key))?
        .map(|bytes| Receipt::decode(&bytes))
        .transpose()
}

/// How to handle a call, given the receipts of all calls ordered before it.
#[derive(Debug, Clone, PartialEq)]
pub enum ReceiptCheck {
    /// Run it.
    New,
    /// Return the stored outcome.
    Replay(Receipt),
    /// Reject it, because the key was used for a different call or has expired.
    Refuse(Box<Problem>),
}

/// Checks a call's idempotency key. A stored receipt is replayed regardless of its age. A UUIDv7
/// key without one is rejected if its receipt may have been trimmed.
///
/// # Errors
/// When the state cannot be read.
pub fn check(
    view: &dyn View,
    scope: &Scope,
    key: &IdempotencyKey,
    fingerprint: Fingerprint,
    now_ms: u64,
    retention_ms: u64,
) -> Result<ReceiptCheck, ViewError> {
    if let Some(receipt) = find(view, scope, key)? {
        return Ok(if receipt.fingerprint == fingerprint {
            ReceiptCheck::Replay(receipt)
        } else {
            ReceiptCheck::Refuse(Box::new(key_reused(key, &receipt.mutation)))
        });
    }
    let Some(time) = key.time_ms() else {
        return Ok(ReceiptCheck::New);
    };
    let trimmed = trimmed_ms(view)?;
    let expired = time < now_ms.saturating_sub(retention_ms)
        || trimmed.is_some_and(|watermark| time <= watermark);
    Ok(if expired {
        let period = format!("the receipt retention period ({} s)", retention_ms / 1_000);
        let problem = key_expired(key, now_ms, &period);
        ReceiptCheck::Refuse(Box::new(problem.setting("FLOWER_RECEIPT_RETENTION_MS")))
    } else {
        ReceiptCheck::New
    })
}

/// The error for a key that was used for a different call.
pub fn key_reused(key: &IdempotencyKey, mutation: &str) -> Problem {
    errors::KEY_REUSED.problem(format!(
        "key '{key}' was already used for a different call to '{mutation}'; use a new key \
             for each new call"
    ))
}

fn key_expired(key: &IdempotencyKey, now_ms: u64, period: &str) -> Problem {
    let mut problem = errors::KEY_EXPIRED.problem(format!(
        "key '{key}' is older than {period}, or the client's \
             clock is behind the server's; either may be wrong. The call was not run, but an \
             earlier attempt may have been; check the data, then call with a new key"
    ));
    // The outcome is unknown, but a retry is useless: this key is rejected permanently.
    problem.outcome = Outcome::Unknown;
    // Lets a client that just generated the key see how far its clock is behind.
    problem.data = Some(json!({ "nowMs": now_ms }));
    problem
}

/// The latest key time whose receipt may have been trimmed.
pub(crate) fn trimmed_ms(view: &dyn View) -> Result<Option<u64>, ViewError> {
    view.get(Space::Meta, meta::TRIMMED)?
        .map(|bytes| {
            <[u8; 8]>::try_from(&bytes[..])
                .map(u64::from_be_bytes)
                .map_err(|_| ViewError("the trim watermark is corrupt".into()))
        })
        .transpose()
}

/// The result of one trim.
#[derive(Debug, Clone, Default)]
pub struct Trim {
    /// Deletions and the new watermark; empty when nothing is due.
    pub patch: PatchBuilder,
    /// Receipts deleted.
    pub trimmed: u64,
    /// The expiry time of the oldest remaining receipt, in ms since 1970.
    pub next_due_ms: Option<u64>,
}

/// Deletes up to `limit` receipts that expired by `cutoff_ms`, oldest first, and advances the
/// watermark past their key times. Receipts that were kept for less than `retention_ms` advance only
/// the watermark of their own mutation.
///
/// # Errors
/// When the state cannot be read.
pub fn trim(
    view: &dyn View,
    cutoff_ms: u64,
    limit: usize,
    retention_ms: u64,
) -> Result<Trim, ViewError> {
    let (mut out, mut early) = (Trim::default(), Vec::new());
    let allows_early = early::is_enabled(view)?;
    let mut watermark = trimmed_ms(view)?;
    let mut damaged = false;
    view.scan(
        Space::ReceiptsByAge,
        Bound::Unbounded,
        Bound::Unbounded,
        Direction::Forward,
        &mut |key, value| {
            let (Some((until, record_key)), Some(floor)) =
                (key.split_first_chunk::<8>(), value.last_chunk::<8>())
            else {
                damaged = true;
                return false;
            };
            let until = u64::from_be_bytes(*until);
            if until > cutoff_ms || out.trimmed as usize >= limit {
                out.next_due_ms = Some(until);
                return false;
            }
            out.patch
                .delete(Space::Receipts, Bytes::copy_from_slice(record_key));
            out.patch
                .delete(Space::ReceiptsByAge, Bytes::copy_from_slice(key));
            out.trimmed += 1;
            let floor = u64::from_be_bytes(*floor);
            match allows_early && until.saturating_sub(floor) < retention_ms {
                true => early.push((Bytes::copy_from_slice(record_key), floor)),
                false => watermark = watermark.max(Some(floor)),
            }
            true
        },
    )?;
    if damaged {
        return Err(ViewError("the receipt expiry index is corrupt".into()));
    }
    early::advance(view, &early, retention_ms, &mut out.patch)?;
    if let (true, Some(watermark)) = (out.trimmed > early.len() as u64, watermark) {
        out.patch
            .put(Space::Meta, meta::TRIMMED, watermark.to_be_bytes().to_vec());
    }
    Ok(out)
}

#[cfg(test)]
mod tests;
