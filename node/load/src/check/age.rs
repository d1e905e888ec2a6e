//! Checks `bounded` reads. A revision that any client received more than the bound before the read
//! was sent had committed by then, so the read must include it.

use crate::history::{Class, Op};

/// Nodes measure staleness by their own clocks, which may run at half the clients' rate.
const CLOCKS: u64 = 2;
/// Allowed error of a leader's clock between two responses of a follower, in milliseconds.
const OFF: u64 = 500;

/// The first violation. `revisions` checks that a revision includes all earlier writes.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let reported = ops.iter();
    let reported = reported.filter_map(|op| Some((op.ended_ms?, op.outcome.revision()?)));
    let mut reported: Vec<(u64, u64)> = reported.collect();
    reported.sort_unstable();
    // Replace each revision with the running maximum.
    let mut newest = 0;
    for (_, revision) in &mut reported {
        newest = newest.max(*revision);
        *revision = newest;
    }
    ops.iter().find_map(|op| {
        let (Some(Class::Bounded(ms)), Some(revision)) = (op.call.class(), op.outcome.revision())
        else {
            return None;
        };
        let old = op.begun_ms.checked_sub(ms * CLOCKS + OFF)?;
        // The first response with a newer revision.
        let (ended, known) =
            reported.get(reported.partition_point(|(_, reported)| *reported <= revision))?;
        (*ended < old).then(|| {
            let (at, before) = (&op.at, op.begun_ms - ended);
            format!(
                "{:?} returned revision {revision} at {at}, {before} ms after revision {known} \
                 was observed",
                op.call
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Outcome};

    #[test]
    fn detects_a_state_that_is_too_stale() {
        let (version, serial) = (0, 1);
        let wrote = |revision, at| {
            let outcome = Outcome::Written { version, revision };
            Op::made(Call::Transfer { serial }, outcome, at, at)
        };
        let read = |class, revision, at| {
            let (key, found) = ("k".into(), (0, 0));
            let outcome = Outcome::Read { found, revision };
            Op::made(Call::Get { key, class }, outcome, at, at)
        };
        let bounded = Class::Bounded(500);
        for (what, class, revision, at, good) in [
            ("the newest", bounded, 9, 9_000, true),
            ("too old", bounded, 8, 9_000, false),
            ("written a moment ago", bounded, 8, 2_300, true),
            ("as old as clocks allow", bounded, 8, 3_500, true),
            ("and a moment later", bounded, 8, 3_501, false),
            ("long before anything", bounded, 0, 400, true),
            ("as old as it likes", Class::Local, 8, 9_000, true),
        ] {
            let ops = [wrote(8, 1_000), wrote(9, 2_000), read(class, revision, at)];
            assert_eq!(
                find_violation(&ops).is_none(),
                good,
                "{what}: {:?}",
                find_violation(&ops)
            );
        }
        // An observed read counts like a write.
        let ops = [read(Class::Local, 9, 1_000), read(bounded, 8, 9_000)];
        assert!(find_violation(&ops).is_some());
    }
}
