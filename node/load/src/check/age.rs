//! `bounded` reads: whatever anybody had been told, so long before the read was sent, was
//! committed by then, and is in it.

use crate::history::{Class, Op};

/// Nodes measure the age by their own clocks: one may go at half the speed of the clients'.
const CLOCKS: u64 = 2;
/// What a leader's clock may be off by between two answers of a follower, milliseconds.
const OFF: u64 = 500;

/// The first violation. That a revision shows all that was written up to it is judged elsewhere.
pub fn judge(ops: &[Op]) -> Option<String> {
    let told = ops.iter();
    let told = told.filter_map(|op| Some((op.ended_ms?, op.outcome.revision()?)));
    let mut told: Vec<(u64, u64)> = told.collect();
    told.sort_unstable();
    // From here on, each with the newest revision so far.
    let mut newest = 0;
    for (_, revision) in &mut told {
        newest = newest.max(*revision);
        *revision = newest;
    }
    ops.iter().find_map(|op| {
        let (Some(Class::Bounded(ms)), Some(revision)) = (op.call.class(), op.outcome.revision())
        else {
            return None;
        };
        let old = op.begun_ms.checked_sub(ms * CLOCKS + OFF)?;
        // The first that was newer.
        let (ended, known) = told.get(told.partition_point(|(_, told)| *told <= revision))?;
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
    fn a_state_that_is_too_old_is_seen() {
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
            assert_eq!(judge(&ops).is_none(), good, "{what}: {:?}", judge(&ops));
        }
        // What was read counts as what was written does.
        let ops = [read(Class::Local, 9, 1_000), read(bounded, 8, 9_000)];
        assert!(judge(&ops).is_some());
    }
}
