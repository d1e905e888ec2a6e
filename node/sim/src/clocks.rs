//! Wall clock jumps: their plan, and the record from which checkers learn what the clocks allow.

use std::ops::RangeInclusive;

use rand::{RngExt, rngs::StdRng};

use crate::{audit::now, entropy::BEGINNING_S, fault::FaultTarget, plan::pick};

/// Clocks within this distance agree.
const SKEW_MS: u64 = 5_000;
/// A restore cannot notice a clock that is wrong by less than this.
const STORE_TOLERANCE_MS: u64 = 300_000 + SKEW_MS;
/// Between comparisons, the agreed time follows a monotonic clock that may run at half speed.
const DRIFT_MS: u64 = 30_000;

/// The true Unix time, which the backup store also has.
pub(crate) fn true_ms() -> u64 {
    BEGINNING_S * 1_000 + now().as_millis() as u64
}

/// Sets the offset of one wall clock, or of all if there is no target.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Jump {
    pub target: Option<FaultTarget>,
    pub offset_ms: i64,
}

/// Jumps and corrections, with their times. With `minority`, they all hit the node that
/// formed the group.
pub(crate) fn jumps(rng: &mut StdRng, end_ms: u64, minority: bool) -> Vec<(u64, Jump)> {
    let (mut at, mut all) = (rng.random_range(1_000..4_000), Vec::new());
    while at < end_ms {
        let target = match minority {
            true => Some(FaultTarget::Node(0)),
            false => *pick(
                rng,
                &[
                    None,
                    None,
                    Some(FaultTarget::Leader),
                    Some(FaultTarget::Follower),
                ],
            ),
        };
        let offset_ms = match rng.random_range(0..3) {
            0 if !all.is_empty() => 0,
            _ => rng.random_range(600_000..=4_000_000) * pick(rng, &[1, -1]),
        };
        all.push((at, Jump { target, offset_ms }));
        at += rng.random_range(500..6_000);
    }
    all
}

/// The history of the clocks in a run.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clocks {
    /// Every offset that a wall clock has had, with the true time at which it was set.
    pub offsets: Vec<(u64, i64)>,
    /// Whether a monotonic clock has drifted.
    pub drifted: bool,
    /// Whether the only fault is one wrong clock among three or more voters.
    pub outvoted: bool,
    /// The true times during which `flower clock reset` ran.
    pub reset: Option<RangeInclusive<u64>>,
}

impl Clocks {
    /// The offsets that had been set by a true time, including the initial one.
    fn offsets_until(&self, at_ms: u64) -> impl Iterator<Item = i64> + Clone {
        let earlier = self.offsets.iter().filter(move |(ms, _)| *ms <= at_ms);
        earlier.map(|(_, offset)| *offset).chain([0])
    }

    /// The largest error of any node's own clock until a true time.
    pub fn own_error_ms(&self, at_ms: u64) -> u64 {
        let errors = self.offsets_until(at_ms).map(i64::unsigned_abs);
        errors.max().unwrap_or(0)
    }

    /// How far a commit timestamp may be behind and ahead of the true time.
    pub fn commit_error_ms(&self, at_ms: u64) -> (u64, u64) {
        let offsets = self.offsets_until(at_ms).filter(|_| !self.outvoted);
        let (behind, ahead) = (offsets.clone().min(), offsets.max());
        let error = |offset: Option<i64>| offset.unwrap_or(0).unsigned_abs() + self.noise_ms(at_ms);
        (error(behind), error(ahead))
    }

    /// How far a successful restore may miss its time, in an archive that was copied at `at_ms`.
    pub fn restore_error_ms(&self, at_ms: u64) -> u64 {
        let errors = self.offsets_until(at_ms).map(i64::unsigned_abs);
        let unnoticed = errors.filter(|ms| *ms <= STORE_TOLERANCE_MS).max();
        unnoticed.unwrap_or(0) + self.noise_ms(at_ms)
    }

    /// Whether a wrong time may have reached a commit or the archive by a true time.
    pub fn may_be_ambiguous(&self, at_ms: u64) -> bool {
        self.drifted || (!self.outvoted && self.own_error_ms(at_ms) > 0)
    }

    /// The error of a time that a node took from its peers or its monotonic clock.
    fn noise_ms(&self, at_ms: u64) -> u64 {
        match (self.drifted, self.own_error_ms(at_ms)) {
            (true, _) => DRIFT_MS,
            (false, 0) => 1,
            // The delay of a peer's reading.
            (false, _) => 500,
        }
    }
}
