//! Decides which snapshots to make and which have expired. Pure.
//!
//! The current policy counts only the periods that have a snapshot, so no jump of a clock expires
//! many. A snapshot also stays for the periods of the policy under which it was made, counted to
//! the newest snapshot, so that a policy which is lowered by mistake deletes none early.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::backup::kept::KeepPolicy;

use crate::archive::{
    dates::{DAY_MS, civil, date},
    format::Pair,
    kept_index::Entry,
};

/// How many past midnights are made up for. It bounds what one jump of all clocks can displace.
const CATCH_UP_DAYS: u64 = 7;

/// The first snapshots of the days, the months and the years, each with its ages.
struct Ranks([BTreeMap<u64, Age>; 3]);

/// The periods after a snapshot's, up to that of the newest.
struct Age {
    all: u64,
    with_snapshot: u64,
}

impl Ranks {
    fn new(times: impl Iterator<Item = u64>) -> Self {
        let times = BTreeSet::from_iter(times);
        let periods: [fn(u64) -> u64; 3] = [
            |ms| ms / DAY_MS,
            |ms| 12 * civil(ms).year() as u64 + civil(ms).month() as u64,
            |ms| civil(ms).year() as u64,
        ];
        Self(periods.map(|period| {
            let mut firsts = Vec::from_iter(times.iter().copied());
            firsts.dedup_by_key(|ms| period(*ms));
            let newest = firsts.last().map_or(0, |ms| period(*ms));
            let aged = |(ms, with_snapshot)| {
                let all = newest - period(ms);
                (ms, Age { all, with_snapshot })
            };
            firsts.into_iter().rev().zip(0..).map(aged).collect()
        }))
    }

    fn selects(&self, time_ms: u64, current: KeepPolicy, own: KeepPolicy) -> bool {
        let counts = [
            (current.daily, own.daily),
            (current.monthly, own.monthly),
            (current.yearly, own.yearly),
        ];
        self.0.iter().zip(counts).any(|(firsts, (current, own))| {
            let age = firsts.get(&time_ms);
            age.is_some_and(|age| age.with_snapshot < current.into() || age.all < own.into())
        })
    }
}

/// The snapshots that count toward a policy.
fn counted(entries: &[Entry], now_ms: u64) -> impl Iterator<Item = &Entry> {
    let counts = move |entry: &&Entry| {
        entry.policy().is_some() && !entry.is_released() && entry.time_ms() <= now_ms
    };
    entries.iter().filter(counts)
}

/// The oldest midnight since `from_ms` that lacks a snapshot which the policy would keep. The next
/// one stands in for each that `has_failed`.
pub(super) fn next_due(
    entries: &[Entry],
    policy: KeepPolicy,
    from_ms: u64,
    now_ms: u64,
    has_failed: impl Fn(u64) -> bool,
) -> Option<u64> {
    let today = now_ms / DAY_MS;
    let first = from_ms.div_ceil(DAY_MS);
    let days = first.max((today + 1).saturating_sub(CATCH_UP_DAYS))..=today;
    let settled = entries
        .iter()
        .filter(|entry| !entry.is_missing || entry.is_released());
    let exists = |ms: u64| settled.clone().any(|entry| entry.name() == date(ms));
    let midnights = days.map(|day| day * DAY_MS);
    let missing = Vec::from_iter(midnights.filter(|ms| !exists(*ms) && !has_failed(*ms)));
    let sound = counted(entries, now_ms).filter(|entry| entry.is_sound());
    let ranks = Ranks::new(sound.map(Entry::time_ms).chain(missing.iter().copied()));
    missing
        .into_iter()
        .find(|ms| ranks.selects(*ms, policy, policy))
}

/// The snapshots that nothing keeps any more. Only pins that ended by `horizon_ms` are over.
/// `adjust` can change the policy under which a snapshot was made.
pub(crate) fn expired(
    entries: &[Entry],
    current: KeepPolicy,
    adjust: impl Fn(KeepPolicy) -> KeepPolicy,
    horizon_ms: u64,
    now_ms: u64,
) -> Vec<Pair> {
    let all = Ranks::new(counted(entries, now_ms).map(Entry::time_ms));
    // A damaged snapshot may be of some use, but it displaces no sound one.
    let sound = counted(entries, now_ms).filter(|entry| entry.is_sound());
    let sound = Ranks::new(sound.map(Entry::time_ms));
    let has_expired = |entry: &&Entry| {
        let at_ms = entry.time_ms();
        let is_unwanted = match entry.policy().map(&adjust) {
            _ if entry.is_released() => true,
            _ if entry.record.is_none() || entry.has_corrupt_pin || at_ms > now_ms => false,
            Some(own) => !all.selects(at_ms, current, own) && !sound.selects(at_ms, current, own),
            // Without any pin, its pin is lost.
            None => !entry.pins.is_empty(),
        };
        is_unwanted && entry.pins.iter().all(|pin| pin.until_ms <= horizon_ms)
    };
    let entries = entries.iter().filter(has_expired);
    entries.map(|entry| entry.id).collect()
}

#[cfg(test)]
mod tests;
