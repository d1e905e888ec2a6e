//! Checks that revisions totally order all transactions. For each register and list, a read of any
//! class or a watch update shows exactly the writes up to its revision. All transactions therefore
//! agree on one order, and cannot form a cycle.

use std::collections::BTreeMap;

use crate::history::{Call, Op, Outcome};

/// Acknowledged writes of one register or list: position by revision.
type Writes = BTreeMap<u64, u64>;

/// The writes of all registers and lists, by name.
#[derive(Default)]
struct All<'a> {
    registers: BTreeMap<&'a str, Writes>,
    lists: BTreeMap<&'a str, Writes>,
}

/// The first violation.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let mut all = All::default();
    let mut owners: BTreeMap<u64, u64> = BTreeMap::new();
    for op in ops {
        let (Some(serial), Outcome::Written { version, revision }) =
            (op.call.serial(), &op.outcome)
        else {
            continue;
        };
        // The writes that open accounts record no revision.
        if *revision > 0
            && let Some(other) = owners.insert(*revision, serial)
        {
            return Some(format!(
                "revision {revision} was assigned to both {other} and {serial}"
            ));
        }
        let writes = match &op.call {
            Call::Put { key, .. } => all.registers.entry(key).or_default(),
            Call::Append { list, .. } => all.lists.entry(list).or_default(),
            _ => continue,
        };
        writes.insert(*revision, *version);
    }
    let backwards = all.registers.iter().chain(&all.lists);
    let mut backwards = backwards.filter_map(|(name, writes)| {
        let places: Vec<_> = writes.iter().collect();
        let pair = places.windows(2).find(|pair| pair[0].1 >= pair[1].1)?;
        Some(format!(
            "{name}: revision order and position order disagree: {pair:?}"
        ))
    });
    let backwards = backwards.next();
    backwards.or_else(|| ops.iter().find_map(|op| read(op, &all)))
}

fn read(op: &Op, all: &All<'_>) -> Option<String> {
    match (&op.call, &op.outcome) {
        (Call::Get { key, .. }, Outcome::Read { found, revision }) => {
            let writes = all.registers.get(key.as_str())?;
            shows(op, (key, writes), *revision, found.1)
        }
        (_, Outcome::Snapshot(reported)) => {
            let shown = reported.registers.iter();
            let shown = shown.map(|(key, _, version)| (key.as_str(), *version));
            shows_all(op, &all.registers, reported.revision, shown.collect())
        }
        (_, Outcome::Lists(reported)) => {
            let shown = reported.lists.iter();
            let shown = shown.map(|list| (list.name.as_str(), list.items.len() as u64));
            shows_all(op, &all.lists, reported.revision, shown.collect())
        }
        _ => None,
    }
}

/// Treats a written object that the read omits as empty.
fn shows_all(
    op: &Op,
    all: &BTreeMap<&str, Writes>,
    revision: u64,
    shown: BTreeMap<&str, u64>,
) -> Option<String> {
    all.iter().find_map(|(name, writes)| {
        let place = shown.get(name).copied().unwrap_or(0);
        shows(op, (name, writes), revision, place)
    })
}

fn shows(op: &Op, (name, writes): (&str, &Writes), revision: u64, place: u64) -> Option<String> {
    let (at, last) = writes.range(..=revision).next_back().unwrap_or((&0, &0));
    let next = writes.range(revision + 1..).next();
    let late = next.filter(|(_, next)| **next <= place);
    let missed = (*last > place).then_some((at, last));
    let (at, wrong) = missed.or(late)?;
    Some(format!(
        "{name}: {place} was returned at revision {revision} by {}, but {wrong} was written at \
         {at}",
        op.at
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Class, Lists, Snapshot};

    fn put(version: u64, revision: u64) -> Op {
        let (key, serial) = ("k".into(), version);
        let outcome = Outcome::Written { version, revision };
        Op::made(Call::Put { key, serial }, outcome, 1, 2)
    }

    #[test]
    fn a_read_shows_its_revision_and_nothing_else() {
        let get = |version, revision| {
            let (key, class) = ("k".into(), Class::Watch);
            let found = (version, version);
            let outcome = Outcome::Read { found, revision };
            Op::made(Call::Get { key, class }, outcome, 1, 2)
        };
        for (what, reported, good) in [
            ("before all", get(0, 4), true),
            ("at the first", get(1, 5), true),
            ("between", get(1, 7), true),
            ("one of unknown outcome between", get(2, 8), true),
            ("too old", get(0, 5), false),
            ("too old, later", get(2, 9), false),
            ("too new", get(3, 8), false),
        ] {
            let ops = [put(1, 5), put(3, 9), reported];
            assert_eq!(
                find_violation(&ops).is_none(),
                good,
                "{what}: {:?}",
                find_violation(&ops)
            );
        }
        assert!(
            find_violation(&[put(1, 5), put(2, 5)]).is_some(),
            "one revision"
        );
        assert!(
            find_violation(&[put(2, 5), put(1, 6)]).is_some(),
            "two orders"
        );
    }

    #[test]
    fn an_omitted_object_counts_as_empty() {
        let (list, serial) = ("l".into(), 2);
        let (version, revision) = (1, 6);
        let outcome = Outcome::Written { version, revision };
        let append = Op::made(Call::Append { list, serial }, outcome, 1, 2);
        let class = Class::Local;
        let snapshot = |revision| {
            let reported = Snapshot {
                revision,
                registers: Vec::new(),
                accounts: Vec::new(),
            };
            let outcome = Outcome::Snapshot(Box::new(reported));
            Op::made(Call::Snapshot { class }, outcome, 3, 4)
        };
        let catalogue = |revision| {
            let lists = Vec::new();
            let outcome = Outcome::Lists(Box::new(Lists { revision, lists }));
            Op::made(Call::Lists { class }, outcome, 3, 4)
        };
        for (reported, good) in [
            (snapshot(4), true),
            (snapshot(5), false),
            (catalogue(5), true),
            (catalogue(6), false),
        ] {
            let ops = [put(1, 5), append.clone(), reported];
            assert_eq!(find_violation(&ops).is_none(), good, "{:?}", ops[2]);
        }
    }
}
