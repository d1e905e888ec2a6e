//! Checks `tx.now`. It decreases only across a clock reset, and lies within its call, give or take
//! the error of a clock that no majority could outvote.

use super::{restores::Write, rows::Logged};
use crate::clocks::Clocks;

/// `writes` has the true times of `actions`, in any order.
pub(crate) fn check(actions: &[Logged], writes: &[Write], clocks: &Clocks) -> Result<(), String> {
    let mut previous: Option<(&Logged, &Write)> = None;
    for row in actions {
        let write = writes.iter().find(|write| write.revision == row.revision);
        let write = write.ok_or_else(|| format!("timestamps: no call made {row:?}"))?;
        let ended_ms = write.acknowledged_ms.unwrap_or(u64::MAX);
        let (mut behind, mut ahead) = clocks.commit_error_ms(ended_ms);
        let reset = clocks.reset.as_ref();
        if reset.is_some_and(|reset| *reset.end() < write.sent_ms) && !clocks.drifted {
            (behind, ahead) = (1, 1);
        }
        if row.at + behind < write.sent_ms || row.at > ended_ms.saturating_add(ahead) {
            return Err(format!("timestamps: tx.now is {} in {write:?}", row.at));
        }
        if let Some((before, earlier)) = previous.replace((row, write))
            && row.at < before.at
            && !reset
                .is_some_and(|reset| earlier.sent_ms <= *reset.end() && *reset.start() <= ended_ms)
        {
            return Err(format!(
                "timestamps: tx.now went back from {before:?} to {row:?}"
            ));
        }
    }
    Ok(())
}
