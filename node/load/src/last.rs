//! The end of a run, when nobody writes any more: all there is goes into the history, so that
//! what nobody has read since it was written is judged too, and every watcher must have been
//! told of it.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    answers,
    history::{Call, Class, Op, Outcome},
    target::{self, Target},
    watcher::{Current, KEY, Watched},
    workload::Clients,
};

/// A watcher is told within this, or what is stored is read anew: a write of unknown outcome may
/// still happen.
const TOLD: Duration = Duration::from_secs(5);
/// So often; a watch whose node has fallen silent is opened again meanwhile.
const ROUNDS: u32 = 12;
/// Between two looks at what watchers were told.
const LOOK: Duration = Duration::from_millis(50);

/// Reads all there is, until there is an answer, and waits for the watchers.
///
/// # Errors
/// What a watcher was told last, and what is stored.
pub async fn settle(
    target: &impl Target,
    clients: &Clients,
    watched: &Watched,
) -> Result<(), String> {
    let mut wrong = None;
    for _ in 0..ROUNDS {
        read_all(target, clients).await;
        let last = last(&clients.history.ops());
        let told = async {
            while behind(&watched.current(), &last).is_some() {
                tokio::time::sleep(LOOK).await;
            }
        };
        if tokio::time::timeout(TOLD, told).await.is_ok() {
            return Ok(());
        }
        wrong = behind(&watched.current(), &last);
    }
    wrong.map_or(Ok(()), Err)
}

async fn read_all(target: &impl Target, clients: &Clients) {
    type Read = fn(&Value, u64) -> Outcome;
    let (class, none) = (Class::Fresh, json!({}));
    let reads: [(_, _, Read); 2] = [
        ("snapshot", Call::Snapshot { class }, answers::snapshot),
        ("catalogue", Call::Lists { class }, answers::lists),
    ];
    for (name, call, read) in reads {
        let number = clients.history.begin(0, call);
        let asked = target::read_at(target, &clients.hosts, name, "fresh", &none);
        let (value, revision) = asked.await;
        clients.history.end(number, read(&value, revision));
    }
}

/// What is watched, as the last fresh reads of everything show it.
fn last(ops: &[Op]) -> Current {
    let fresh = ops.iter().rev();
    let mut fresh = fresh.filter(|op| op.call.class() == Some(Class::Fresh));
    let register = fresh.clone().find_map(|op| match &op.outcome {
        Outcome::Snapshot(told) => {
            let mut registers = told.registers.iter();
            let found = registers.find(|(key, ..)| key == KEY);
            Some(found.map_or((0, 0), |(_, serial, version)| (*serial, *version)))
        }
        _ => None,
    });
    let lists = fresh.find_map(|op| match &op.outcome {
        Outcome::Lists(told) => Some(told.lists.clone()),
        _ => None,
    });
    Current { register, lists }
}

/// The first watcher that was told something else than `last`.
fn behind(current: &[Current], last: &Current) -> Option<String> {
    let behind = current.iter().find(|told| *told != last)?;
    let (told, stored) = (short(behind), short(last));
    Some(format!(
        "a watcher last received {told}, but the stored value is {stored}"
    ))
}

/// Lists by their lengths.
fn short(current: &Current) -> String {
    let lists = current.lists.iter().flatten();
    let lists: Vec<_> = lists.map(|list| (&list.name, list.items.len())).collect();
    format!("{KEY} {:?} and {lists:?}", current.register)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Lists, Snapshot};

    #[test]
    fn a_watcher_that_is_not_told_the_last_is_noticed() {
        let class = Class::Fresh;
        let snapshot = |serial, version| {
            Outcome::Snapshot(Box::new(Snapshot {
                revision: 1,
                registers: vec![(KEY.into(), serial, version)],
                accounts: Vec::new(),
            }))
        };
        let lists = Lists {
            revision: 1,
            lists: Vec::new(),
        };
        let ops = [
            Op::made(Call::Snapshot { class }, snapshot(7, 1), 1, 2),
            Op::made(Call::Snapshot { class }, snapshot(9, 2), 3, 4),
            Op::made(Call::Lists { class }, Outcome::Lists(Box::new(lists)), 5, 6),
        ];
        let last = last(&ops);
        let told = |register| Current {
            register,
            lists: Some(Vec::new()),
        };
        assert_eq!(last, told(Some((9, 2))));
        assert_eq!(behind(&[told(Some((9, 2)))], &last), None);
        for stale in [told(Some((7, 1))), told(None), Current::default()] {
            assert!(behind(&[last.clone(), stale], &last).is_some());
        }
    }
}
