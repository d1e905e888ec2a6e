//! The mutations that a job has run. Their receipts expire, while a job may be retried at any time, so
//! a failed attempt stores this list with the job.

use std::collections::BTreeMap;

use flower_api::actions::MAX_STEPS_BYTES;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The most mutations that are listed. It exceeds those of one attempt.
const MAX_ENTRIES: usize = 2_000;

#[derive(Serialize, Deserialize)]
struct Entry {
    /// When an attempt first saw its result.
    at_ms: u64,
    /// A hash of the arguments.
    args: String,
    /// JSON; absent if there was no room for it.
    result: Option<String>,
}

/// The outcome of a mutation in an earlier attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Earlier {
    Returned(String),
    LostResult,
    HadOtherArguments,
}

#[derive(Default)]
struct State {
    /// By lasting key.
    entries: BTreeMap<String, Entry>,
    result_bytes: usize,
    has_changed: bool,
}

/// The mutations of one job.
#[derive(Default)]
pub(crate) struct Journal(Mutex<State>);

/// Like that of a receipt, it ignores the order of fields.
fn hash(args: &str) -> String {
    let mut args = flower_api::plain::arguments(args).unwrap_or_default();
    args.sort_all_objects();
    hex::encode(&Sha256::digest(args.to_string())[..8])
}

impl Journal {
    /// Continues the list that an earlier attempt has stored.
    pub fn resume(json: Option<String>) -> Self {
        let entries = json.and_then(|json| serde_json::from_str(&json).ok());
        let entries: BTreeMap<String, Entry> = entries.unwrap_or_default();
        let results = entries.values().filter_map(|entry| entry.result.as_ref());
        Self(Mutex::new(State {
            result_bytes: results.map(String::len).sum(),
            entries,
            has_changed: false,
        }))
    }

    /// The call with this key, if it ran before `before_ms`.
    pub fn find(&self, key: &str, args: &str, before_ms: u64) -> Option<Earlier> {
        let state = self.0.lock();
        let entry = (state.entries.get(key)).filter(|entry| entry.at_ms < before_ms)?;
        Some(match &entry.result {
            _ if entry.args != hash(args) => Earlier::HadOtherArguments,
            Some(result) => Earlier::Returned(result.clone()),
            None => Earlier::LostResult,
        })
    }

    /// Lists a call that has taken effect. Beyond the limit, the oldest makes room.
    pub fn add(&self, key: String, args: &str, result: Option<&str>, now_ms: u64) {
        let state = &mut *self.0.lock();
        if state.entries.contains_key(&key) {
            return;
        }
        if state.entries.len() >= MAX_ENTRIES {
            let oldest = state.entries.iter().min_by_key(|(_, entry)| entry.at_ms);
            let oldest = oldest.map(|(key, _)| key.clone()).unwrap_or_default();
            let result = state.entries.remove(&oldest).and_then(|entry| entry.result);
            state.result_bytes -= result.map_or(0, |json| json.len());
        }
        let result = result.filter(|json| state.result_bytes + json.len() <= MAX_STEPS_BYTES / 2);
        state.result_bytes += result.map_or(0, str::len);
        let entry = Entry {
            at_ms: now_ms,
            args: hash(args),
            result: result.map(str::to_owned),
        };
        state.entries.insert(key, entry);
        state.has_changed = true;
    }

    /// The JSON to store, if this attempt has added to it.
    pub fn changes(&self) -> Option<String> {
        let state = self.0.lock();
        let json = state
            .has_changed
            .then(|| serde_json::to_string(&state.entries));
        json?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_attempt_knows_the_old_calls() {
        let first = Journal::default();
        assert_eq!(first.changes(), None);
        first.add("a".into(), r#"{"x":1,"y":2}"#, Some("7"), 10);
        first.add("b".into(), "{}", Some(&"1".repeat(MAX_STEPS_BYTES)), 10);
        let later = Journal::resume(first.changes());
        let find = |key, args, before_ms| later.find(key, args, before_ms);
        let returned = Earlier::Returned("7".into());
        assert_eq!(find("a", r#"{"y":2,"x":1}"#, 11), Some(returned));
        assert_eq!(find("a", "{}", 11), Some(Earlier::HadOtherArguments));
        assert_eq!(find("b", "{}", 11), Some(Earlier::LostResult));
        assert_eq!([find("a", "{}", 10), find("c", "{}", 11)], [None, None]);
        later.add("a".into(), "{}", None, 99);
        assert_eq!(later.changes(), None);
    }
}
