//! A digest of each argument of a call, so that a retry can be told which ones it has changed.
//!
//! The digests follow the encoded receipt, where every release ignores them. They serve only
//! messages, and an export leaves them out.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::plain;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::{IdempotencyKey, Receipt, Scope, Stored, record};
use crate::{
    data::{
        key::Space,
        view::{PatchBuilder, View},
    },
    error::ViewError,
};

/// A call with more arguments, or with a longer name among them, has no digests.
const MAX_FIELDS: usize = 64;
const MAX_NAME_BYTES: usize = 64;
/// The revision and the format byte.
const HEAD_BYTES: usize = 9;

type Digests = BTreeMap<String, u32>;

fn digests(key: &IdempotencyKey, args: &str) -> Option<Digests> {
    let mut args = plain::arguments(args).ok()?;
    args.sort_all_objects();
    let fields = args.as_object()?;
    let fits = fields.len() <= MAX_FIELDS && fields.keys().all(|name| name.len() <= MAX_NAME_BYTES);
    let digest = |(name, value): (&String, &Value)| {
        (
            name.clone(),
            xxh3_64(format!("{key}{value}").as_bytes()) as u32,
        )
    };
    fits.then(|| fields.iter().map(digest).collect())
}

/// Like [`record`], and also stores the digests of `args`.
pub fn record_with_fields(
    patch: &mut PatchBuilder,
    scope: &Scope,
    key: &IdempotencyKey,
    receipt: &Receipt,
    args: &str,
) {
    record(patch, scope, key, receipt);
    if let Some(all) = digests(key, args) {
        let mut bytes = receipt.encode();
        postcard::to_extend(&all, &mut bytes).expect("postcard into a vector");
        patch.put(Space::Receipts, scope.record_key(key), bytes);
    }
}

/// The names of the arguments that differ from those of the call that has used this key; `None` if
/// its receipt has no digests.
///
/// # Errors
/// When the state cannot be read.
pub fn changed_fields(
    view: &dyn View,
    scope: &Scope,
    key: &IdempotencyKey,
    args: &str,
) -> Result<Option<BTreeSet<String>>, ViewError> {
    let stored = view.get(Space::Receipts, &scope.record_key(key))?;
    let before = stored.and_then(|bytes| {
        let (_, rest) = postcard::take_from_bytes::<Stored>(bytes.get(HEAD_BYTES..)?).ok()?;
        postcard::from_bytes::<Digests>(rest).ok()
    });
    Ok(before.zip(digests(key, args)).map(|(before, after)| {
        let names = before.keys().chain(after.keys());
        let changed = names.filter(|name| before.get(*name) != after.get(*name));
        changed.cloned().collect()
    }))
}
