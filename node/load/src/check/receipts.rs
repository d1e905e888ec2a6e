//! Checks that the receipt under a write's key matches the response that its client received.

use std::collections::BTreeMap;

use crate::history::{Call, Op, Outcome, StoredReceipt};

/// The first violation. A client looks up a receipt after it knows the outcome or has given up.
pub fn find_violation(ops: &[Op]) -> Option<String> {
    let writes = ops.iter().filter_map(|op| Some((op.call.serial()?, op)));
    let writes: BTreeMap<u64, &Op> = writes.collect();
    ops.iter().find_map(|op| {
        let (Call::Receipt { of }, Outcome::Receipt(kept)) = (&op.call, &op.outcome) else {
            return None;
        };
        let reported = &writes.get(of)?.outcome;
        let fits = match (reported, kept) {
            (Outcome::Written { version, revision }, kept) => {
                let (version, revision) = (*version, *revision);
                *kept == StoredReceipt::Written { version, revision }
            }
            (Outcome::Fault, kept) => *kept == StoredReceipt::Fault,
            (Outcome::NotApplied, kept) => *kept == StoredReceipt::Nothing,
            // The write may have happened, or may still happen.
            _ => true,
        };
        (!fits).then(|| {
            let (client, at) = (op.client, &op.at);
            format!(
                "the receipt of serial {of} contains {kept:?} at {at}, but client {client} \
                 received {reported:?}"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_a_receipt_that_differs_from_the_response() {
        let written = |version| Outcome::Written {
            version,
            revision: 9,
        };
        let kept = |version, revision| StoredReceipt::Written { version, revision };
        for (reported, stored, good) in [
            (written(1), kept(1, 9), true),
            (written(1), kept(2, 9), false),
            (written(1), kept(1, 8), false),
            (written(1), StoredReceipt::Fault, false),
            (written(1), StoredReceipt::Nothing, false),
            (Outcome::Fault, StoredReceipt::Fault, true),
            (Outcome::Fault, kept(1, 9), false),
            (Outcome::Fault, StoredReceipt::Nothing, false),
            (Outcome::NotApplied, StoredReceipt::Nothing, true),
            (Outcome::NotApplied, kept(1, 9), false),
            (Outcome::Unknown, StoredReceipt::Nothing, true),
            (Outcome::Unknown, kept(1, 9), true),
        ] {
            let ops = [
                Op::made(Call::Transfer { serial: 4 }, reported.clone(), 1, 2),
                Op::made(Call::Receipt { of: 4 }, Outcome::Receipt(stored), 3, 4),
            ];
            assert_eq!(
                find_violation(&ops).is_none(),
                good,
                "{reported:?} {stored:?}"
            );
        }
    }
}
