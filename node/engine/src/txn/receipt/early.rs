//! Receipts of mutations that declare a shorter retention than the node's.
//!
//! Trimming one must not advance the group's watermark, which would reject older keys of all other
//! mutations. It advances a watermark of its own mutation and partition instead. That is stored as
//! a receipt under a reserved subject, so it moves, exports and expires like any other.

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::{features::FeatureLevel, limits::RECEIPT_RETENTION, wire::Problem};

use super::{
    Ended, Fingerprint, IdempotencyKey, Receipt, Scope, expiry, find, key_expired, record, shards,
};
use crate::{PatchBuilder, Space, View, ViewError, data::view::feature_level};

/// No caller has this subject.
const SUBJECT: &str = "expired";

fn place(partition: &str, mutation: &str) -> (Scope, IdempotencyKey) {
    let scope = Scope {
        partition: partition.to_owned(),
        subject: SUBJECT.to_owned(),
    };
    (scope, IdempotencyKey(mutation.to_owned()))
}

/// Whether all members consult these watermarks, which release 0.6.0 does only from this level on.
pub(super) fn is_enabled(view: &dyn View) -> Result<bool, ViewError> {
    Ok(feature_level(view)? >= FeatureLevel(4))
}

/// Rejects a key that [`super::check`] found to be new, if its mutation's receipts expire earlier.
/// `declared_ms` is the retention that the mutation declares now; it may have declared one before.
///
/// # Errors
/// If the state cannot be read.
pub fn check_retention(
    view: &dyn View,
    (partition, mutation): (&str, &str),
    key: &IdempotencyKey,
    now_ms: u64,
    declared_ms: Option<u64>,
) -> Result<Option<Problem>, ViewError> {
    let Some(time) = key.time_ms() else {
        return Ok(None);
    };
    let age = now_ms.saturating_sub(time);
    if declared_ms.is_none() && (age < *RECEIPT_RETENTION.start() || !is_enabled(view)?) {
        return Ok(None);
    }
    let (scope, name) = place(partition, mutation);
    let expired = declared_ms.is_some_and(|retention| age > retention)
        || find(view, &scope, &name)?.is_some_and(|watermark| time <= watermark.created_ms);
    let period = match declared_ms {
        _ if !expired => return Ok(None),
        Some(ms) => format!("the retentionMs of '{mutation}' ({ms} ms)"),
        None => format!("the retentionMs that '{mutation}' declared earlier"),
    };
    Ok(Some(key_expired(key, now_ms, &period)))
}

/// Advances the watermarks past trimmed receipts, given by their keys and the latest key time that
/// each can have.
pub(super) fn advance(
    view: &dyn View,
    trimmed: &[(Bytes, u64)],
    retention_ms: u64,
    patch: &mut PatchBuilder,
) -> Result<(), ViewError> {
    let mut latest = BTreeMap::<(&str, String), Receipt>::new();
    for (key, floor) in trimmed {
        let name = shards::unprefixed(key).split(|byte| *byte == 0).next();
        let name = name.and_then(|name| str::from_utf8(name).ok());
        let Some((partition, value)) = name.zip(view.get(Space::Receipts, key)?) else {
            continue;
        };
        let receipt = Receipt::decode(&value)?;
        let watermark = latest.entry((partition, receipt.mutation.clone()));
        let watermark = watermark.or_insert(Receipt {
            fingerprint: Fingerprint([0; 16]),
            ended: Ended::ResultNotKept,
            ..receipt
        });
        watermark.created_ms = watermark.created_ms.max(*floor);
    }
    for ((partition, mutation), mut watermark) in latest {
        let (scope, key) = place(partition, &mutation);
        if let Some(old) = find(view, &scope, &key)? {
            let by_age = expiry(&scope.record_key(&key), &key, &old).0;
            patch.delete(Space::ReceiptsByAge, by_age);
            watermark.created_ms = watermark.created_ms.max(old.created_ms);
        }
        watermark.until_ms = watermark.created_ms.saturating_add(retention_ms);
        record(patch, &scope, &key, &watermark);
    }
    Ok(())
}
