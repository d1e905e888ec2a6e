//! Gives an election the time that the disks need.
//!
//! An election takes four flushes in a row: the candidate and a voter each save the vote, and then
//! that it has won. openraft's timeout is fixed, so on slow disks each member would interrupt it. A
//! member that has seen an election begin therefore starts none for a while. With fast disks and no
//! failed terms, that while is zero.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::Fatal;

use crate::{
    local::LocalRaft,
    settings::Timing,
    storage::votes::{Activity, allowance, doubled},
};

/// This many terms may fail by chance.
const FREE_TERMS: u64 = 2;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a member starts no election after a sign of one.
fn quiet_time(flush: Duration, terms: u64, timing: Timing) -> Duration {
    let for_disks = match flush * 5 < timing.election_min * 2 {
        true => Duration::ZERO,
        // A new leader that has waited long for its followers pauses its heartbeats.
        false => allowance(flush) + 2 * timing.election_max,
    };
    let failed = terms.checked_sub(FREE_TERMS + 1);
    for_disks
        + failed.map_or(Duration::ZERO, |failed| {
            doubled(timing.election_min, failed)
        })
}

/// Keeps this member from starting elections until it is dropped. It still votes.
pub(crate) struct Abstention<'a>(&'a LocalRaft);

impl<'a> Abstention<'a> {
    pub fn begin(local: &'a LocalRaft) -> Self {
        let mut count = local.log.elections().abstentions.lock();
        *count += 1;
        local.raft.runtime_config().elect(false);
        Self(local)
    }
}

impl Drop for Abstention<'_> {
    fn drop(&mut self) {
        let mut count = self.0.log.elections().abstentions.lock();
        *count -= 1;
        self.0.raft.runtime_config().elect(*count == 0);
    }
}

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalRaft>, timing: Timing) -> Result<(), Fatal> {
    let env = &local.env;
    let mut activity = local.log.elections().activity.subscribe();
    let mut abstention = None;
    let mut last = Activity::default();
    loop {
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            Ok(()) = activity.changed() => last = *activity.borrow_and_update(),
            () = env.sleep(CHECK_INTERVAL), if last.is_saving || abstention.is_some() => {}
        }
        let quiet = quiet_time(local.log.flush_time(), last.terms, timing);
        let waited = match last.is_saving {
            true => Duration::ZERO,
            false => env.clock.mono() - last.at,
        };
        // A sole voter has nobody to interrupt.
        let is_quiet = waited < quiet && !crate::status::is_alone(&local.metrics());
        abstention = is_quiet.then(|| Abstention::begin(&local));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_disks_and_failed_terms_delay_an_election() {
        for (flush_ms, terms, quiet_ms) in [
            (5, 0, 0),
            (199, 2, 0),
            (450, 1, 3_350),
            (3_600_000, 1, 32_000),
            (5, 3, 500),
            (5, 4, 1_000),
            (5, 99, 4_000),
        ] {
            let quiet = quiet_time(Duration::from_millis(flush_ms), terms, Timing::default());
            assert_eq!(quiet.as_millis(), quiet_ms, "{flush_ms} {terms}");
        }
    }
}
