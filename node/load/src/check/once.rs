//! Checks exactly-once execution for each idempotency key. An acknowledged write leaves one trace,
//! a write with unknown outcome at most one, and a rejected or unsent one none. Every retry gets
//! the same response. A receipt counts as the response that was lost.

use std::collections::BTreeSet;

use super::few;
use crate::history::{Call, Op, Outcome, StoredReceipt};

/// Compares the calls with the traces in the final state.
pub fn find_violation(ops: &[Op], traces: &[u64]) -> Option<String> {
    let found: BTreeSet<u64> = traces.iter().copied().collect();
    let twice: BTreeSet<u64> = traces
        .windows(2)
        .filter(|pair| pair[0] == pair[1])
        .map(|pair| pair[0])
        .collect();
    if !twice.is_empty() {
        return Some(format!("written twice: serials {}", few(&twice)));
    }
    let (mut acknowledged, mut maybe, mut refused) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for op in ops {
        if let Outcome::Forked(reported) = &op.outcome {
            let (client, at) = (op.client, &op.at);
            return Some(format!(
                "{:?} of client {client} at {at}: {reported}",
                op.call
            ));
        }
        if let (Call::Receipt { of }, Outcome::Receipt(StoredReceipt::Written { .. })) =
            (&op.call, &op.outcome)
        {
            acknowledged.insert(*of);
        }
        let Some(serial) = op.call.serial() else {
            continue;
        };
        match &op.outcome {
            Outcome::Written { .. } => acknowledged.insert(serial),
            Outcome::Unknown => maybe.insert(serial),
            _ => refused.insert(serial),
        };
    }
    let lost: BTreeSet<u64> = acknowledged.difference(&found).copied().collect();
    if !lost.is_empty() {
        return Some(format!("acknowledged and lost: serials {}", few(&lost)));
    }
    let lied: BTreeSet<u64> = refused.intersection(&found).copied().collect();
    if !lied.is_empty() {
        return Some(format!(
            "written although reported as not applied: serials {}",
            few(&lied)
        ));
    }
    let phantoms: BTreeSet<u64> = found
        .iter()
        .filter(|serial| !acknowledged.contains(serial) && !maybe.contains(serial))
        .copied()
        .collect();
    (!phantoms.is_empty()).then(|| format!("never written: serials {}", few(&phantoms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Class;

    fn op(serial: u64, outcome: Outcome) -> Op {
        Op::made(Call::Transfer { serial }, outcome, 1, 2)
    }

    #[test]
    fn detects_each_kind_of_violation() {
        let written = || Outcome::Written {
            version: 1,
            revision: 1,
        };
        let ops = [
            op(1, written()),
            op(2, Outcome::Unknown),
            op(3, Outcome::NotApplied),
            op(4, Outcome::Fault),
        ];
        for (traces, good) in [
            (&[1][..], true),
            (&[1, 2], true),
            (&[2], false),
            (&[1, 1], false),
            (&[1, 2, 2], false),
            (&[1, 3], false),
            (&[1, 4], false),
            (&[1, 9], false),
        ] {
            assert_eq!(find_violation(&ops, traces).is_none(), good, "{traces:?}");
        }
        let forked = || Outcome::Forked("1, then 2".into());
        assert!(find_violation(&[op(1, forked())], &[1]).is_some());
        let class = Class::Local;
        let unreadable = Op::made(Call::Snapshot { class }, forked(), 1, 2);
        assert!(find_violation(&[unreadable], &[]).is_some(), "of a read");
    }

    #[test]
    fn a_write_with_a_receipt_counts_as_acknowledged() {
        let (version, revision) = (0, 1);
        let kept = Outcome::Receipt(StoredReceipt::Written { version, revision });
        let ops = [
            op(1, Outcome::Unknown),
            Op::made(Call::Receipt { of: 1 }, kept, 3, 4),
        ];
        assert_eq!(find_violation(&ops, &[1]), None);
        assert!(find_violation(&ops, &[]).is_some());
    }
}
