//! The end of a run, after writes have stopped. The whole state is read into the history, so that
//! writes that were never read are checked too, and every watcher must receive that state.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    history::{Call, Class, Op, Outcome},
    responses,
    target::{self, Target},
    watcher::{Current, KEY, Watched},
    workload::Clients,
};

/// Time for the watchers to catch up. The state is then reread, because a write with unknown
/// outcome may still take effect.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of rounds. They leave time to reopen a watch whose node has gone silent.
const ROUNDS: u32 = 12;
/// Interval for polling the watchers.
const LOOK: Duration = Duration::from_millis(50);

/// Reads the whole state, retrying until it succeeds, and waits for the watchers.
///
/// # Errors
/// A watcher's last state and the stored one, if they keep differing.
pub async fn settle(
    target: &impl Target,
    clients: &Clients,
    watched: &Watched,
) -> Result<(), String> {
    let mut wrong = None;
    for _ in 0..ROUNDS {
        read_all(target, clients).await;
        let last = last(&clients.history.ops());
        let reported = async {
            while behind(&watched.current(), &last).is_some() {
                tokio::time::sleep(LOOK).await;
            }
        };
        if tokio::time::timeout(REPORT_TIMEOUT, reported).await.is_ok() {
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
        ("snapshot", Call::Snapshot { class }, responses::snapshot),
        ("catalogue", Call::Lists { class }, responses::lists),
    ];
    for (name, call, read) in reads {
        let number = clients.history.begin(0, call);
        let request = target::read_at(target, &clients.hosts, name, "fresh", &none);
        let (value, revision) = request.await;
        clients.history.end(number, read(&value, revision));
    }
}

/// The watched state, according to the last fresh reads of everything.
fn last(ops: &[Op]) -> Current {
    let fresh = ops.iter().rev();
    let mut fresh = fresh.filter(|op| op.call.class() == Some(Class::Fresh));
    let register = fresh.clone().find_map(|op| match &op.outcome {
        Outcome::Snapshot(reported) => {
            let mut registers = reported.registers.iter();
            let found = registers.find(|(key, ..)| key == KEY);
            Some(found.map_or((0, 0), |(_, serial, version)| (*serial, *version)))
        }
        _ => None,
    });
    let lists = fresh.find_map(|op| match &op.outcome {
        Outcome::Lists(reported) => Some(reported.lists.clone()),
        _ => None,
    });
    Current { register, lists }
}

/// The first watcher whose state differs from `last`.
fn behind(current: &[Current], last: &Current) -> Option<String> {
    let behind = current.iter().find(|reported| *reported != last)?;
    let (reported, stored) = (short(behind), short(last));
    Some(format!(
        "a watcher last received {reported}, but the stored value is {stored}"
    ))
}

/// Summarizes a state, with only the lengths of its lists.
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
    fn detects_a_watcher_that_misses_the_final_state() {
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
        let reported = |register| Current {
            register,
            lists: Some(Vec::new()),
        };
        assert_eq!(last, reported(Some((9, 2))));
        assert_eq!(behind(&[reported(Some((9, 2)))], &last), None);
        for stale in [reported(Some((7, 1))), reported(None), Current::default()] {
            assert!(behind(&[last.clone(), stale], &last).is_some());
        }
    }
}
