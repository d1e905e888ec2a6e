use flower_api::backup::kept::{MAX_PIN_MS, Pin, parse_period};
use flower_store::fuzz::{another_leaf, fuzz, json_depth};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::archive::{format, kept_index::Record};

/// 2026-01-01.
const START_MS: u64 = 20_454 * DAY_MS;

fn policy(daily: u32, monthly: u32, yearly: u32) -> KeepPolicy {
    KeepPolicy {
        daily,
        monthly,
        yearly,
    }
}

fn entry(time_ms: u64, policy: Option<KeepPolicy>) -> Entry {
    let record = Record {
        name: policy.map_or("pinned".into(), |_| date(time_ms)),
        policy,
        groups: Vec::new(),
        warnings: Vec::new(),
    };
    Entry {
        record: Some(record),
        ..Entry::new(Pair(time_ms, 0))
    }
}

fn pin(name: &str, until_ms: u64, released: bool) -> Pin {
    Pin {
        name: name.into(),
        until_ms,
        released,
    }
}

/// Does what a leader does, and returns the number of snapshots that it has made.
fn tend(
    entries: &mut Vec<Entry>,
    current: KeepPolicy,
    now_ms: u64,
    fails: impl Fn(u64) -> bool,
) -> usize {
    let mut made = 0;
    while let Some(due) = next_due(entries, current, START_MS, now_ms, &fails) {
        entries.push(entry(due, Some(current)));
        made += 1;
    }
    let expired = expired(entries, current, |own| own, now_ms, now_ms);
    entries.retain(|entry| !expired.contains(&entry.id));
    entries.sort_by_key(Entry::time_ms);
    made
}

fn after_days(days: u64, current: KeepPolicy) -> Vec<Entry> {
    let mut entries = Vec::new();
    for day in 0..days {
        tend(&mut entries, current, START_MS + day * DAY_MS, |_| false);
    }
    entries
}

fn names(entries: &[Entry]) -> String {
    Vec::from_iter(entries.iter().map(Entry::name)).join(" ")
}

#[test]
fn the_first_snapshot_of_each_period_is_kept() {
    assert_eq!(
        names(&after_days(800, policy(2, 2, 2))),
        "2027-01-01 2028-01-01 2028-02-01 2028-03-01 2028-03-09 2028-03-10"
    );
}

/// The model knows every day that could be kept, and has deleted none.
#[test]
fn any_policy_keeps_what_a_model_keeps_despite_outages_and_failures() {
    for seed in 0..12 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let counts = [0..5, 0..4, 0..3].map(|range| rng.random_range(range));
        let current = policy(counts[0], counts[1], counts[2]);
        let (mut entries, mut possible) = (Vec::new(), Vec::new());
        let last = rng.random_range(100..800);
        for day in 0..=last {
            let now_ms = START_MS + day * DAY_MS;
            if rng.random_ratio(4, 5) {
                possible.push(now_ms);
            }
            // The leader is away for up to five days in a row.
            if day % 6 == 0 || day == last || rng.random() {
                let fails = |ms: u64| possible.binary_search(&ms).is_err();
                tend(&mut entries, current, now_ms + 5_000, fails);
                assert_eq!(tend(&mut entries, current, now_ms + 9_000, fails), 0);
            }
        }
        let mut expected = BTreeSet::new();
        for (length, count) in [10, 7, 4].into_iter().zip(counts) {
            let mut firsts = BTreeMap::new();
            for day in possible.iter().map(|ms| date(*ms)) {
                firsts.entry(day[..length].to_owned()).or_insert(day);
            }
            expected.extend(firsts.into_values().rev().take(count as usize));
        }
        let expected = Vec::from_iter(expected).join(" ");
        assert_eq!(names(&entries), expected, "seed {seed}");
    }
}

#[test]
fn a_lowered_or_dropped_policy_and_a_wrong_clock_delete_nothing() {
    let before = after_days(400, policy(10, 6, 2));
    let now_ms = START_MS + 399 * DAY_MS;
    for (current, now_ms) in [
        (policy(1, 0, 0), now_ms),
        (policy(0, 0, 0), now_ms + 9_000 * DAY_MS),
        (policy(10, 6, 2), now_ms + 9_000 * DAY_MS),
        (policy(10, 6, 2), now_ms - 200 * DAY_MS),
    ] {
        let mut entries = before.clone();
        tend(&mut entries, current, now_ms, |_| true);
        assert_eq!(names(&entries), names(&before), "{current:?}");
    }
}

#[test]
fn snapshots_of_a_higher_policy_expire_when_it_would_have_let_them() {
    let mut entries = after_days(70, policy(3, 2, 0));
    for (days, expected) in [
        (
            70..71,
            "2026-02-01 2026-03-01 2026-03-10 2026-03-11 2026-03-12",
        ),
        (71..100, "2026-03-01 2026-04-10"),
        (100..130, "2026-05-10"),
    ] {
        for day in days {
            tend(
                &mut entries,
                policy(1, 0, 0),
                START_MS + day * DAY_MS,
                |_| false,
            );
        }
        assert_eq!(names(&entries), expected);
    }
}

#[test]
fn a_damaged_or_released_snapshot_displaces_no_other() {
    let current = policy(2, 0, 0);
    let day = |number: u64| START_MS + number * DAY_MS;
    let mut entries = Vec::from_iter((0..4).map(|n| entry(day(n), Some(current))));
    entries[2].damage.push("a part is missing".into());
    entries[3].pins.push(pin("2026-01-04", day(4), true));
    let gone = |horizon_ms| expired(&entries, current, |own| own, horizon_ms, day(5));
    assert_eq!(gone(day(3)), []);
    assert_eq!(gone(day(4)), [entries[3].id]);
}

#[test]
fn a_snapshot_outlasts_its_last_pin_and_any_doubt() {
    let is_expired = |change: &dyn Fn(&mut Entry)| {
        let mut entry = entry(5, None);
        change(&mut entry);
        !expired(&[entry], policy(0, 0, 0), |own| own, 100, 200).is_empty()
    };
    let over = || pin("pinned", 100, false);
    assert!(is_expired(&|entry| entry.pins = vec![over()]));
    assert!(!is_expired(&|_| {}), "its pin is lost");
    assert!(!is_expired(
        &|entry| entry.pins = vec![pin("pinned", 101, true)]
    ));
    assert!(!is_expired(&|entry| {
        entry.pins = vec![pin("pinned", 50, true), pin("other", 101, false)];
    }));
    assert!(!is_expired(&|entry| {
        (entry.pins, entry.has_corrupt_pin) = (vec![over()], true);
    }));
    assert!(!is_expired(
        &|entry| (entry.pins, entry.record) = (vec![over()], None)
    ));
    assert!(is_expired(&|entry| {
        (entry.pins, entry.record) = (vec![pin("pinned", 50, true)], None);
    }));
}

#[test]
fn periods_have_one_unit_and_a_limit() {
    assert_eq!(parse_period("90d"), Ok(90 * DAY_MS));
    assert_eq!(parse_period("7y"), Ok(2_557 * DAY_MS));
    assert_eq!(parse_period("100y"), Ok(MAX_PIN_MS));
    for bad in [
        "",
        "d",
        "7",
        "0d",
        "-1d",
        "101y",
        "1h30m",
        "4294967295y",
        "7é",
    ] {
        assert!(parse_period(bad).is_err(), "{bad}");
    }
}

#[test]
fn fuzz_records_and_pins() {
    let record = entry(START_MS, Some(policy(30, 12, 7))).record;
    let document = (record, pin("audit", START_MS, false));
    let valid = [format::encode(&document).unwrap()];
    let fix = |bytes: &mut Vec<u8>| another_leaf(&valid, bytes);
    let tally = fuzz(1, &valid, 2_000, fix, |bytes| {
        let decoded = format::decode::<(Option<Record>, Pin)>(bytes);
        assert!(decoded.iter().all(|decoded| *decoded == document));
        json_depth(bytes, &decoded)
    });
    tally.must_be_deep();
}
