//! Checks that a read of everything shows one consistent state, on any node and in any class.
//! Transfers preserve the total balance, no account disappears, and a revision has the same
//! contents everywhere and always.

use std::collections::BTreeMap;

use crate::history::{Call, Class, Op, Outcome, Snapshot};

/// The first violation. `each` is the initial balance of an account.
pub fn find_violation(ops: &[Op], each: i64) -> Option<String> {
    let mut known: BTreeMap<u64, (&Snapshot, &str)> = BTreeMap::new();
    let opened = opened(ops);
    for op in ops {
        let Outcome::Snapshot(reported) = &op.outcome else {
            continue;
        };
        let sum: i64 = reported.accounts.iter().map(|(_, balance)| balance).sum();
        let money = each * reported.accounts.len() as i64;
        if sum != money {
            return Some(format!(
                "the accounts hold {sum} instead of {money} at revision {} at {}",
                reported.revision, op.at
            ));
        }
        let before = opened.iter().filter(|ended| **ended < op.begun).count();
        if op.call.class() == Some(Class::Fresh) && reported.accounts.len() < before {
            return Some(format!(
                "a fresh read shows {} accounts at revision {} at {}, but {before} had been \
                 opened",
                reported.accounts.len(),
                reported.revision,
                op.at
            ));
        }
        let (other, at) = known.entry(reported.revision).or_insert((reported, &op.at));
        if *other != &**reported {
            return Some(format!(
                "revision {} differs between {at} and {}: {other:?} and {reported:?}",
                reported.revision, op.at
            ));
        }
    }
    let reported: Vec<_> = known.values().collect();
    reported.windows(2).find_map(|pair| {
        let [(before, _), (after, at)] = [pair[0], pair[1]];
        let gone = |name: &String| !after.accounts.iter().any(|(other, _)| other == name);
        let (name, _) = before.accounts.iter().find(|(name, _)| gone(name))?;
        Some(format!(
            "{name} exists at revision {} but is missing at revision {} at {at}",
            before.revision, after.revision
        ))
    })
}

/// The history positions at which accounts were opened. Client 0 does only that.
fn opened(ops: &[Op]) -> Vec<u64> {
    let opens = ops.iter().filter(|op| {
        let opens = op.client == 0 && matches!(op.call, Call::Transfer { .. });
        opens && matches!(op.outcome, Outcome::Written { .. })
    });
    opens.filter_map(|op| op.ended).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(class: Class, revision: u64, balances: &[i64], serial: u64) -> Op {
        let names = ["a", "b"].iter().map(ToString::to_string);
        let snapshot = Snapshot {
            revision,
            registers: vec![("k".into(), serial, 1)],
            accounts: names.zip(balances.iter().copied()).collect(),
        };
        let outcome = Outcome::Snapshot(Box::new(snapshot));
        Op::made(Call::Snapshot { class }, outcome, 5, 6)
    }

    #[test]
    fn detects_torn_and_forked_snapshots() {
        let read =
            |revision, balances: &[i64], serial| snapshot(Class::Local, revision, balances, serial);
        for (ops, good) in [
            (vec![read(1, &[50, 150], 1), read(2, &[60, 140], 2)], true),
            (vec![read(1, &[50, 140], 1)], false),
            (vec![read(1, &[50, 150], 1), read(1, &[50, 150], 2)], false),
            (vec![read(1, &[100], 1), read(2, &[50, 150], 1)], true),
            (vec![read(2, &[100], 1), read(1, &[50, 150], 1)], false),
            (vec![read(1, &[50, 150], 1), read(2, &[], 1)], false),
        ] {
            assert_eq!(find_violation(&ops, 100).is_none(), good, "{ops:?}");
        }
    }

    #[test]
    fn a_fresh_read_shows_every_account() {
        let (version, revision) = (0, 0);
        let outcome = Outcome::Written { version, revision };
        let open = |ended| Op {
            client: 0,
            ..Op::made(Call::Transfer { serial: 1 }, outcome.clone(), 1, ended)
        };
        for (class, ended, good) in [
            (Class::Fresh, 2, false),
            (Class::Fresh, 7, true),
            (Class::Local, 2, true),
        ] {
            let ops = [open(ended), snapshot(class, 1, &[], 1)];
            assert_eq!(
                find_violation(&ops, 100).is_none(),
                good,
                "{class:?} {ended}"
            );
        }
    }
}
