//! A second linearizability check of each register, using only real-time order and ignoring the
//! versions and revisions that nodes report.
//!
//! Every value is written once, so a read identifies its write and no search is needed: P. Gibbons
//! and E. Korach, "Testing Shared Memories", SIAM Journal on Computing 26 (1997). Among a value's
//! write and reads, take the earliest end and the latest start. If the end comes first, the value
//! was current throughout that interval, and no other such interval may overlap it. Otherwise the
//! value was current at some moment in between, and other values' intervals must leave such a
//! moment.

use std::collections::BTreeMap;

use super::registers::{reads, written};
use crate::history::{Call, Class, Op, Outcome};

/// One value of a register, with the history positions of its calls.
#[derive(Clone, Copy)]
struct Value {
    serial: u64,
    /// Position at which its write started.
    begun: u64,
    first_end: u64,
    last_begin: u64,
    /// Its write was acknowledged, or it was read.
    sure: bool,
}

impl Value {
    /// A value that has not been read yet.
    fn new(serial: u64, begun: u64, ended: Option<u64>) -> Self {
        Self {
            serial,
            begun,
            first_end: ended.unwrap_or(u64::MAX),
            last_begin: begun,
            sure: ended.is_some(),
        }
    }
}

/// The first violation.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let all = written(ops);
    let mut values: BTreeMap<&str, BTreeMap<u64, Value>> = BTreeMap::new();
    for key in &all {
        // Initially the register is unset.
        let unset = Value::new(0, 0, Some(0));
        values.entry(key).or_default().insert(0, unset);
    }
    for op in ops {
        let Call::Put { key, serial } = &op.call else {
            continue;
        };
        let ended = match op.outcome {
            Outcome::Written { .. } => op.ended,
            Outcome::Unknown => None,
            _ => continue,
        };
        let value = Value::new(*serial, op.begun, ended);
        values.entry(key).or_default().insert(*serial, value);
    }
    for op in ops {
        let (Some(Class::Fresh), Some(ended)) = (op.call.class(), op.ended) else {
            continue;
        };
        for (key, serial, _) in reads(op, &all) {
            let Some(values) = values.get_mut(key) else {
                continue;
            };
            let value = values.get_mut(&serial);
            let Some(value) = value.filter(|value| value.begun < ended) else {
                return Some(format!(
                    "{key}: serial {serial} was read without a preceding write ({} to {ended})",
                    op.begun
                ));
            };
            value.first_end = value.first_end.min(ended);
            value.last_begin = value.last_begin.max(op.begun);
            value.sure = true;
        }
    }
    values
        .into_iter()
        .find_map(|(key, values)| in_order(key, values.into_values().collect()))
}

/// The violation, if no order of one register's values agrees with real time.
fn in_order(key: &str, mut values: Vec<Value>) -> Option<String> {
    // A write with unknown outcome that was never read may not have happened.
    values.retain(|value| value.sure);
    let (mut there, transient): (Vec<Value>, Vec<Value>) = values
        .into_iter()
        .partition(|value| value.first_end < value.last_begin);
    there.sort_by_key(|value| value.first_end);
    let mut both = there.windows(2).map(|pair| (pair[0], pair[1]));
    let overlap = both.find(|(one, next)| next.first_end < one.last_begin);
    let no_room = || {
        transient.iter().find_map(|value| {
            let before = there.partition_point(|other| other.first_end < value.last_begin);
            let other = there[..before].last()?;
            (value.first_end < other.last_begin).then_some((*other, *value))
        })
    };
    let (one, other) = overlap.or_else(no_room)?;
    Some(format!(
        "{key}: not linearizable: serial {} was current from {} to at least {}, but serial {} \
         was observed in between",
        one.serial, one.first_end, one.last_begin, other.serial
    ))
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

    use super::*;

    fn put(serial: u64, begun: u64, ended: Option<u64>) -> Op {
        // This checker ignores versions and revisions.
        let (version, revision) = (0, 0);
        let outcome = match ended {
            Some(_) => Outcome::Written { version, revision },
            None => Outcome::Unknown,
        };
        let key = "k".into();
        Op::made(Call::Put { key, serial }, outcome, begun, ended)
    }

    fn get(serial: u64, begun: u64, ended: u64) -> Op {
        let (key, class) = ("k".into(), Class::Fresh);
        let (found, revision) = ((serial, 0), 0);
        let outcome = Outcome::Read { found, revision };
        Op::made(Call::Get { key, class }, outcome, begun, ended)
    }

    #[test]
    fn detects_each_kind_of_violation() {
        let one = || put(1, 1, Some(2));
        let two = || put(2, 3, Some(4));
        for (what, ops, good) in [
            ("in turn", vec![one(), two(), get(2, 5, 6)], true),
            ("stale", vec![one(), two(), get(1, 5, 6)], false),
            ("unset again", vec![one(), get(0, 3, 4)], false),
            ("of nobody", vec![one(), get(9, 3, 4)], false),
            ("too early", vec![get(1, 1, 2), put(1, 3, Some(4))], false),
            (
                "back and forth",
                vec![
                    put(1, 1, Some(20)),
                    put(2, 2, Some(21)),
                    get(1, 3, 4),
                    get(2, 5, 6),
                    get(1, 7, 8),
                ],
                false,
            ),
            (
                "hidden by another",
                vec![put(1, 1, Some(9)), put(2, 2, Some(8)), get(2, 10, 11)],
                true,
            ),
            (
                "unknown and not there",
                vec![one(), put(2, 3, None), get(1, 9, 10)],
                true,
            ),
            (
                "unknown and there",
                vec![one(), put(2, 3, None), get(2, 9, 10)],
                true,
            ),
            (
                "unknown, there and gone",
                vec![one(), put(2, 3, None), get(2, 9, 10), get(1, 11, 12)],
                false,
            ),
        ] {
            assert_eq!(
                find_violation(&ops).is_none(),
                good,
                "{what}: {:?}",
                find_violation(&ops)
            );
            assert_eq!(search(&ops, &mut vec![false; ops.len()], 0), good, "{what}");
        }
    }

    /// Searches all orders that agree with real time: J. Wing and C. Gong, "Testing and Verifying
    /// Concurrent Objects", Journal of Parallel and Distributed Computing 17 (1993).
    fn search(ops: &[Op], done: &mut Vec<bool>, now: u64) -> bool {
        let left = || ops.iter().zip(done.iter()).filter(|(_, done)| !**done);
        // A write of unknown outcome may never have happened.
        let Some(first) = left().filter_map(|(op, _)| op.ended).min() else {
            return true;
        };
        for (number, op) in ops.iter().enumerate() {
            let next = match (&op.call, &op.outcome) {
                _ if done[number] || op.begun > first => continue,
                (Call::Put { serial, .. }, _) => *serial,
                (_, Outcome::Read { found, .. }) if found.0 == now => now,
                _ => continue,
            };
            done[number] = true;
            if search(ops, done, next) {
                return true;
            }
            done[number] = false;
        }
        false
    }

    fn random(rng: &mut StdRng) -> Vec<Op> {
        let calls = rng.random_range(2..=7u64);
        let mut places: Vec<u64> = (1..=calls * 2).collect();
        // Nearly in order, so that about half of the histories are linearizable.
        for _ in 0..rng.random_range(0..=calls * 2) {
            let at = rng.random_range(1..places.len());
            places.swap(at - 1, at);
        }
        let writes = rng.random_range(1..=calls);
        let mut kinds: Vec<u64> = (1..=calls).collect();
        kinds.shuffle(rng);
        let mut newest = 0;
        let pairs = places.chunks(2).zip(kinds);
        let ops = pairs.map(|(pair, serial)| {
            let (begun, ended) = (pair[0].min(pair[1]), pair[0].max(pair[1]));
            if serial <= writes {
                newest = serial;
                return put(serial, begun, rng.random_bool(0.8).then_some(ended));
            }
            let found = match rng.random_bool(0.7) {
                true => newest,
                false => rng.random_range(0..=writes),
            };
            get(found, begun, ended)
        });
        ops.collect()
    }

    #[test]
    fn agrees_with_an_exhaustive_search() {
        let mut rng = StdRng::seed_from_u64(1);
        let (mut good, mut bad) = (0, 0);
        for _ in 0..30_000 {
            let ops = random(&mut rng);
            let found = search(&ops, &mut vec![false; ops.len()], 0);
            let reported = find_violation(&ops);
            assert_eq!(reported.is_none(), found, "{reported:?}: {ops:#?}");
            *if found { &mut good } else { &mut bad } += 1;
        }
        assert!(good > 5_000 && bad > 5_000, "{good} good and {bad} bad");
    }
}
