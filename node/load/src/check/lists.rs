//! Checks append-only lists. Each read is a prefix of every later one, without gaps, and with each
//! serial at its acknowledged position. A list's materialized value equals a fresh evaluation over
//! the same state.

use std::collections::{BTreeMap, BTreeSet};

use super::order::{Placed, ordered};
use crate::history::{Call, Class, List, Op, Outcome};

/// The application's constant for combining a list's length and sum into its derived value.
const LONG: u64 = 1_000_000;

/// The observed state of all lists.
#[derive(Default)]
struct Known<'a> {
    writes: BTreeMap<u64, &'a Op>,
    places: BTreeMap<(&'a str, u64), u64>,
    placed: BTreeMap<&'a str, Vec<Placed<'a>>>,
}

/// The first violation.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let mut known = Known::default();
    for op in ops {
        if let Some(why) = known.write(op) {
            return Some(why);
        }
    }
    let all: BTreeSet<&str> = written(ops).collect();
    for op in ops {
        if let Outcome::Lists(reported) = &op.outcome {
            for list in &reported.lists {
                if let Some(why) = known.read(op, list) {
                    return Some(format!(
                        "{why}, at revision {} at {}",
                        reported.revision, op.at
                    ));
                }
            }
            let there: BTreeSet<&str> = reported.lists.iter().map(|list| &*list.name).collect();
            for absent in all.difference(&there) {
                known.shown(op, absent, 0);
            }
        }
    }
    known
        .placed
        .into_iter()
        .find_map(|(list, placed)| ordered(list, placed))
}

/// The lists that any client appended to.
fn written(ops: &[Op]) -> impl Iterator<Item = &str> {
    ops.iter().filter_map(|op| match &op.call {
        Call::Append { list, .. } => Some(list.as_str()),
        _ => None,
    })
}

impl<'a> Known<'a> {
    fn write(&mut self, op: &'a Op) -> Option<String> {
        let Call::Append { list, serial } = &op.call else {
            return None;
        };
        self.writes.insert(*serial, op);
        let Outcome::Written { version: at, .. } = op.outcome else {
            return None;
        };
        self.placed.entry(list).or_default().push(Placed {
            op,
            at,
            writes: true,
        });
        self.place(list, at, *serial)
    }

    fn place(&mut self, list: &'a str, at: u64, serial: u64) -> Option<String> {
        let there = *self.places.entry((list, at)).or_insert(serial);
        (there != serial).then(|| format!("{list}: position {at} holds both {there} and {serial}"))
    }

    fn read(&mut self, op: &'a Op, list: &'a List) -> Option<String> {
        let name = list.name.as_str();
        let sum: u64 = list.items.iter().map(|(_, serial)| serial).sum();
        let holds = list.items.len() as u64 * LONG + sum;
        if list.holds != holds {
            return Some(format!(
                "{name}: the stored value is {}, but recomputing it gives {holds}",
                list.holds
            ));
        }
        for (number, (at, serial)) in list.items.iter().enumerate() {
            if *at != number as u64 + 1 {
                return Some(format!("{name}: position {at} follows {number}"));
            }
            let write = self.writes.get(serial);
            let real = write.is_some_and(|write| {
                let here = matches!(&write.call, Call::Append { list, .. } if list == name);
                here && op.ended.is_none_or(|ended| ended > write.begun)
            });
            if !real {
                return Some(format!("{name}: serial {serial} was never appended"));
            }
            if let Some(why) = self.place(name, *at, *serial) {
                return Some(why);
            }
        }
        self.shown(op, name, list.items.len() as u64);
        None
    }

    /// Records the length of a list that a read returned.
    fn shown(&mut self, op: &'a Op, list: &'a str, at: u64) {
        if op.call.class() == Some(Class::Fresh) {
            let writes = false;
            let placed = self.placed.entry(list).or_default();
            placed.push(Placed { op, at, writes });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Lists;

    fn append(serial: u64, place: u64, begun: u64) -> Op {
        let call = Call::Append {
            list: "l".into(),
            serial,
        };
        let outcome = Outcome::Written {
            version: place,
            revision: place,
        };
        Op::made(call, outcome, begun, begun + 1)
    }

    fn read(items: &[(u64, u64)], begun: u64) -> Op {
        let sum: u64 = items.iter().map(|(_, serial)| serial).sum();
        let list = List {
            name: "l".into(),
            items: items.to_vec(),
            holds: items.len() as u64 * LONG + sum,
        };
        lists(vec![list], begun)
    }

    fn lists(lists: Vec<List>, begun: u64) -> Op {
        let class = Class::Fresh;
        let reported = Lists { revision: 1, lists };
        let outcome = Outcome::Lists(Box::new(reported));
        Op::made(Call::Lists { class }, outcome, begun, begun + 1)
    }

    #[test]
    fn detects_each_kind_of_violation() {
        let (one, two) = (|| append(1, 1, 1), || append(2, 2, 3));
        let mut forgotten = read(&[(1, 1)], 5);
        if let Outcome::Lists(reported) = &mut forgotten.outcome {
            reported.lists[0].holds -= 1;
        }
        for (what, ops, good) in [
            (
                "in turn",
                vec![one(), two(), read(&[(1, 1), (2, 2)], 5)],
                true,
            ),
            ("one place for two", vec![one(), append(2, 1, 3)], false),
            ("a hole", vec![one(), two(), read(&[(2, 2)], 5)], false),
            ("stale", vec![one(), two(), read(&[(1, 1)], 5)], false),
            ("absent", vec![one(), lists(Vec::new(), 5)], false),
            (
                "not there yet",
                vec![lists(Vec::new(), 5), append(1, 1, 7)],
                true,
            ),
            ("of nobody", vec![one(), read(&[(1, 1), (2, 9)], 5)], false),
            (
                "another order",
                vec![one(), two(), read(&[(1, 2), (2, 1)], 5)],
                false,
            ),
            ("overtaken", vec![append(1, 2, 1), append(2, 1, 3)], false),
            ("a value kept too long", vec![one(), forgotten], false),
        ] {
            assert_eq!(
                find_violation(&ops).is_none(),
                good,
                "{what}: {:?}",
                find_violation(&ops)
            );
        }
    }
}
