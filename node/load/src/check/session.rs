//! Checks `session` reads: a client sees its own writes, and nothing older than it has already
//! seen.

use std::collections::BTreeMap;

use crate::history::{Call, Class, Op, Outcome};

/// The first violation. Each client's calls are sequential, so the history has them in order.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let mut seen: BTreeMap<(u32, &str), u64> = BTreeMap::new();
    for op in ops {
        // Applies to every kind of read. `revisions` checks the contents of a revision.
        if let Some(Class::Session(min)) = op.call.class()
            && let Some(revision) = op.outcome.revision()
            && revision < min
        {
            return Some(format!(
                "client {} has seen revision {min}, but a session read returned revision \
                 {revision} at {}: {:?}",
                op.client, op.at, op.call
            ));
        }
        match (&op.call, &op.outcome) {
            (Call::Put { key, .. }, Outcome::Written { version, .. }) => {
                raise(&mut seen, op.client, key, *version);
            }
            (Call::Get { key, class }, Outcome::Read { found, .. }) => {
                let newest = seen.get(&(op.client, key.as_str())).copied().unwrap_or(0);
                if matches!(class, Class::Session(_)) && found.1 < newest {
                    return Some(format!(
                        "client {} has seen version {newest} of {key}, but a session read \
                         returned version {} at {}",
                        op.client, found.1, op.at
                    ));
                }
                // A read of any class raises the session's floor, because its revision entered the
                // client's minimum.
                raise(&mut seen, op.client, key, found.1);
            }
            _ => {}
        }
    }
    None
}

fn raise<'a>(seen: &mut BTreeMap<(u32, &'a str), u64>, client: u32, key: &'a str, version: u64) {
    let newest = seen.entry((client, key)).or_default();
    *newest = version.max(*newest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Lists, Snapshot};

    #[test]
    fn detects_non_monotonic_reads() {
        let key = || "k".to_owned();
        let wrote = Op::made(
            Call::Put {
                key: key(),
                serial: 1,
            },
            Outcome::Written {
                version: 3,
                revision: 9,
            },
            1,
            2,
        );
        let read = |class, version, revision| {
            let (key, found) = (key(), (1, version));
            let outcome = Outcome::Read { found, revision };
            Op::made(Call::Get { key, class }, outcome, 3, 4)
        };
        let session = Class::Session(9);
        for (ops, good) in [
            (vec![wrote.clone(), read(session, 3, 9)], true),
            (vec![wrote.clone(), read(session, 2, 9)], false),
            (vec![wrote.clone(), read(session, 3, 8)], false),
            (vec![wrote.clone(), read(Class::Local, 2, 8)], true),
            (
                vec![wrote, read(Class::Fresh, 5, 12), read(session, 4, 12)],
                false,
            ),
        ] {
            assert_eq!(find_violation(&ops).is_none(), good, "{ops:?}");
        }
    }

    #[test]
    fn session_guarantees_cover_full_reads() {
        let class = Class::Session(9);
        let snapshot = |revision| {
            let reported = Snapshot {
                revision,
                registers: Vec::new(),
                accounts: Vec::new(),
            };
            let outcome = Outcome::Snapshot(Box::new(reported));
            Op::made(Call::Snapshot { class }, outcome, 1, 2)
        };
        let catalogue = |revision| {
            let lists = Vec::new();
            let outcome = Outcome::Lists(Box::new(Lists { revision, lists }));
            Op::made(Call::Lists { class }, outcome, 1, 2)
        };
        for (op, good) in [
            (snapshot(9), true),
            (snapshot(8), false),
            (catalogue(9), true),
            (catalogue(8), false),
        ] {
            assert_eq!(find_violation(&[op]).is_none(), good);
        }
    }
}
