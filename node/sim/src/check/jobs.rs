//! Every timer is either cancelled or fired once, and its message is acknowledged once, by the
//! holder of the latest lease.

use serde::Deserialize;

/// A committed step in the life of job `n`.
#[derive(Debug, Clone, Deserialize)]
pub struct Event {
    /// `cancelled`, `fired`, `claimed` or `finished`.
    pub kind: String,
    /// The job's number.
    pub n: u64,
    /// The fencing token of a claim or an acknowledgement.
    pub token: Option<u64>,
}

/// The first violation among jobs `0..count`, given all events in commit order.
pub fn violation(events: &[Event], count: u64) -> Option<String> {
    (0..count).find_map(|n| {
        let of_job = events.iter().filter(|event| event.n == n);
        let steps: Vec<_> = of_job.map(|event| (&*event.kind, event.token)).collect();
        let valid = match &steps[..] {
            [("cancelled", _)] => true,
            [("fired", _), claims @ .., ("finished", token)] => {
                claims.iter().all(|(kind, _)| *kind == "claimed")
                    && claims.is_sorted_by(|a, b| a.1 < b.1)
                    && claims.last().is_some_and(|(_, last)| last == token)
            }
            _ => false,
        };
        (!valid).then(|| format!("job {n} has an invalid history: {steps:?}"))
    })
}
