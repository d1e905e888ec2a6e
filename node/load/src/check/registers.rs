//! Checks linearizability of each register under writes and `fresh` reads. The register's own
//! versions order its writes, so no search is needed. The history is linearizable if versions and
//! serials correspond, and no call that started after another ended is ordered before it.
//!
//! This suffices because the versions totally order the writes and each read follows the write
//! whose version it returned. That order then only has to agree pairwise with real time.

use std::collections::{BTreeMap, BTreeSet};

use super::order::{Placed, ordered};
use crate::history::{Call, Class, Op, Outcome};

/// The first violation.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let all = written(ops);
    let mut keys: BTreeMap<&str, Vec<Placed<'_>>> = BTreeMap::new();
    let mut serials: BTreeMap<u64, &Op> = BTreeMap::new();
    let mut versions: BTreeMap<(&str, u64), u64> = BTreeMap::new();
    for op in ops {
        if let Call::Put { key, serial } = &op.call {
            serials.insert(*serial, op);
            if let Outcome::Written { version, .. } = &op.outcome {
                if let Some(other) = versions.insert((key, *version), *serial) {
                    return Some(format!(
                        "{key}: serials {other} and {serial} both created version {version}"
                    ));
                }
                keys.entry(key).or_default().push(Placed {
                    op,
                    at: *version,
                    writes: true,
                });
            }
        }
    }
    for op in ops {
        for (key, serial, version) in reads(op, &all) {
            if let Some(why) = fits(op, key, serial, version, &serials, &mut versions) {
                return Some(why);
            }
            if fresh(op) {
                keys.entry(key).or_default().push(Placed {
                    op,
                    at: version,
                    writes: false,
                });
            }
        }
    }
    // A write with unknown outcome also has a position if a read saw its version.
    for ((key, version), serial) in &versions {
        if let Some(op) = serials.get(serial)
            && !matches!(op.outcome, Outcome::Written { .. })
        {
            keys.entry(key).or_default().push(Placed {
                op,
                at: *version,
                writes: true,
            });
        }
    }
    keys.into_iter()
        .find_map(|(key, placed)| ordered(key, placed))
}

fn fresh(op: &Op) -> bool {
    op.call.class() == Some(Class::Fresh)
}

/// All registers that any client wrote.
pub fn written(ops: &[Op]) -> BTreeSet<&str> {
    let keys = ops.iter().filter_map(|op| match &op.call {
        Call::Put { key, .. } => Some(key.as_str()),
        _ => None,
    });
    keys.collect()
}

/// The key, serial and version of each register that a read of any class returned. A register in
/// `all` that a snapshot omits counts as unset in that snapshot.
pub fn reads<'a>(op: &'a Op, all: &BTreeSet<&'a str>) -> Vec<(&'a str, u64, u64)> {
    match (&op.call, &op.outcome) {
        (Call::Get { key, .. }, Outcome::Read { found, .. }) => vec![(key, found.0, found.1)],
        (Call::Snapshot { .. }, Outcome::Snapshot(reported)) => {
            let shown = reported.registers.iter();
            let shown = shown.map(|(key, serial, version)| (key.as_str(), *serial, *version));
            let there: BTreeSet<&str> = shown.clone().map(|(key, ..)| key).collect();
            let absent = all.difference(&there).map(|key| (*key, 0, 0));
            shown.chain(absent).collect()
        }
        _ => Vec::new(),
    }
}

/// Checks that a serial that was read had been sent to that register by then, and always has the
/// same version.
fn fits<'a>(
    op: &Op,
    key: &'a str,
    serial: u64,
    version: u64,
    serials: &BTreeMap<u64, &'a Op>,
    versions: &mut BTreeMap<(&'a str, u64), u64>,
) -> Option<String> {
    if (serial, version) == (0, 0) {
        return None;
    }
    let Some(write) = serials.get(&serial) else {
        return Some(format!("{key}: serial {serial} was read and never written"));
    };
    if !matches!(&write.call, Call::Put { key: of, .. } if of == key) {
        return Some(format!(
            "{key}: serial {serial} of another register was read"
        ));
    }
    if op.ended.is_some_and(|ended| ended < write.begun) {
        return Some(format!(
            "{key}: serial {serial} was read before it was written"
        ));
    }
    match versions.insert((key, version), serial) {
        Some(other) if other != serial => Some(format!(
            "{key}: version {version} has both serial {other} and serial {serial}"
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Snapshot;
    use Class::{Fresh, Local};

    fn put(serial: u64, version: u64, begun: u64, ended: u64) -> Op {
        let key = "k".into();
        let revision = version;
        let outcome = Outcome::Written { version, revision };
        Op::made(Call::Put { key, serial }, outcome, begun, ended)
    }

    fn get(found: (u64, u64), class: Class, begun: u64, ended: u64) -> Op {
        let key = "k".into();
        let outcome = Outcome::Read { found, revision: 1 };
        Op::made(Call::Get { key, class }, outcome, begun, ended)
    }

    /// A snapshot without any register.
    fn nothing(class: Class, begun: u64, ended: u64) -> Op {
        let snapshot = Snapshot {
            revision: 1,
            registers: Vec::new(),
            accounts: Vec::new(),
        };
        let outcome = Outcome::Snapshot(Box::new(snapshot));
        Op::made(Call::Snapshot { class }, outcome, begun, ended)
    }

    fn unknown() -> Op {
        Op {
            outcome: Outcome::Unknown,
            ended: None,
            ..put(7, 0, 3, 0)
        }
    }

    #[test]
    fn accepts_valid_histories() {
        for (what, ops) in [
            (
                "in turn",
                vec![
                    put(1, 1, 1, 2),
                    get((1, 1), Fresh, 3, 4),
                    put(2, 2, 5, 6),
                    get((2, 2), Fresh, 7, 8),
                ],
            ),
            (
                "together",
                vec![
                    put(1, 1, 1, 9),
                    get((0, 0), Fresh, 2, 3),
                    get((1, 1), Fresh, 4, 5),
                ],
            ),
            (
                "unknown and there",
                vec![unknown(), get((7, 1), Fresh, 10, 11)],
            ),
            (
                "stale is local's right",
                vec![put(1, 1, 1, 2), get((0, 0), Local, 3, 4)],
            ),
            (
                "so is showing nothing",
                vec![put(1, 1, 1, 2), nothing(Local, 3, 4)],
            ),
            (
                "nothing is there yet",
                vec![put(1, 1, 1, 4), nothing(Fresh, 2, 3)],
            ),
        ] {
            assert_eq!(find_violation(&ops), None, "{what}");
        }
    }

    #[test]
    fn detects_each_kind_of_violation() {
        for (what, ops) in [
            ("stale", vec![put(1, 1, 1, 2), get((0, 0), Fresh, 3, 4)]),
            ("absent", vec![put(1, 1, 1, 2), nothing(Fresh, 3, 4)]),
            (
                "back in time",
                vec![
                    unknown(),
                    get((7, 1), Fresh, 4, 5),
                    get((0, 0), Fresh, 6, 7),
                ],
            ),
            (
                "unknown and before what was there",
                vec![
                    put(1, 2, 1, 2),
                    Op {
                        begun: 5,
                        ended: Some(6),
                        ..unknown()
                    },
                    get((7, 1), Local, 8, 9),
                ],
            ),
            ("phantom", vec![get((9, 1), Local, 1, 2)]),
            (
                "before it was written",
                vec![get((1, 1), Local, 1, 2), put(1, 1, 3, 4)],
            ),
            ("two of one version", vec![put(1, 1, 1, 2), put(2, 1, 3, 4)]),
            (
                "forked",
                vec![put(1, 1, 1, 2), put(2, 2, 3, 4), get((1, 2), Local, 5, 6)],
            ),
            ("overtaken write", vec![put(1, 2, 1, 2), put(2, 1, 3, 4)]),
        ] {
            assert!(find_violation(&ops).is_some(), "{what}");
        }
    }
}
