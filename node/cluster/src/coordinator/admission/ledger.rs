//! The copies into one group that are under way or have run out of space. Pure.
//!
//! A new leader starts without these records. Copies claim their space again with their next batch,
//! and one that has failed gets one more attempt.

use std::{collections::BTreeMap, time::Duration};

use flower_api::{
    MemberId,
    partitions::{CopySize, Volume},
};
use flower_engine::partition::Partition;
use flower_runtime::env::Mono;

use crate::protocol::messages::Claim;

/// A copy that sends no batch for this long has ended.
const CLAIM_TTL: Duration = Duration::from_secs(15);
/// How long a copy that ran out of space is refused, unless there is more room.
const FAILURE_TTL: Duration = Duration::from_secs(6 * 3_600);
/// The room must have grown by `1 / MIN_GAIN_PART` of the copy.
const MIN_GAIN_PART: u64 = 10;

pub(super) type Volumes = BTreeMap<MemberId, Volume>;

impl Claim {
    pub fn new(partition: &Partition, size: CopySize) -> Self {
        Self {
            partition: partition.clone(),
            size,
            copied_bytes: 0,
        }
    }

    pub fn unknown(partition: &Partition) -> Self {
        Self::new(partition, CopySize::default())
    }

    pub fn is_first(&self) -> bool {
        self.copied_bytes == 0 && self.size.plain_bytes > 0
    }

    fn rest(&self) -> CopySize {
        let plain_bytes = self.size.plain_bytes.saturating_sub(self.copied_bytes);
        let share = plain_bytes as f64 / self.size.plain_bytes.max(1) as f64;
        CopySize {
            plain_bytes,
            dense_bytes: (self.size.dense_bytes as f64 * share) as u64,
        }
    }
}

#[derive(Default)]
pub(super) struct CopyLedger {
    running: BTreeMap<Partition, Running>,
    failed: BTreeMap<Partition, Failure>,
}

struct Running {
    rest: CopySize,
    /// The group's stored bytes before the copy.
    base_bytes: u64,
    seen: Mono,
}

struct Failure {
    /// The [`margin`] that was not enough.
    margin: i128,
    at: Mono,
}

/// The space that the group's files can take, less all records with a copy. Unlike free space, it is
/// the same during a copy and after that has been discarded.
fn margin(volumes: &Volumes, base_bytes: u64, size: CopySize) -> i128 {
    let available = volumes.values();
    let available =
        available.map(|volume| volume.disk.free_bytes.saturating_add(volume.file_bytes));
    i128::from(available.min().unwrap_or(0)) - i128::from(base_bytes) - i128::from(size.plain_bytes)
}

impl CopyLedger {
    pub fn is_claimed(&self, partition: &Partition, now: Mono) -> bool {
        let running = self.running.get(partition);
        running.is_some_and(|running| now - running.seen < CLAIM_TTL)
    }

    /// Records a claim, or says why its copy must stop.
    pub fn admit(&mut self, claim: &Claim, volumes: &Volumes, now: Mono) -> Result<(), String> {
        self.running.retain(|_, copy| now - copy.seen < CLAIM_TTL);
        self.failed
            .retain(|_, failure| now - failure.at < FAILURE_TTL);
        let previous = self.running.remove(&claim.partition);
        let base_bytes = match previous.filter(|_| !claim.is_first()) {
            Some(previous) => previous.base_bytes,
            None => (volumes.values().map(|volume| volume.stored_bytes).max()).unwrap_or(0),
        };
        let margin = margin(volumes, base_bytes, claim.size);
        if let Some(why) = self.shortage(claim, volumes) {
            if claim.copied_bytes > 0 {
                let failure = Failure { margin, at: now };
                self.failed.insert(claim.partition.clone(), failure);
            }
            return Err(why);
        }
        let min_gain = i128::from(claim.size.plain_bytes / MIN_GAIN_PART);
        let failure = self.failed.get(&claim.partition);
        if claim.is_first() && failure.is_some_and(|failure| margin <= failure.margin + min_gain) {
            return Err("an earlier copy ran out of space, and there is no more room since".into());
        }
        if claim.size.plain_bytes > 0 {
            self.failed.remove(&claim.partition);
            let running = Running {
                rest: claim.rest(),
                base_bytes,
                seen: now,
            };
            self.running.insert(claim.partition.clone(), running);
        }
        Ok(())
    }

    /// A copy that has begun is stopped only if it cannot fit, so that noise does not waste it.
    fn shortage(&self, claim: &Claim, volumes: &Volumes) -> Option<String> {
        let others = self.running.values().map(|copy| copy.rest);
        let others: Vec<_> = others.filter(|rest| rest.plain_bytes > 0).collect();
        let all = others.iter().fold(claim.rest(), |sum, rest| sum + *rest);
        let (member, why) = volumes.iter().find_map(|(member, volume)| {
            let use_bytes = match claim.is_first() {
                true => volume.expected_use(all),
                false => volume.min_use(all),
            };
            Some((member, volume.shortage(use_bytes)?))
        })?;
        Some(match others.len() {
            0 => format!("member {member} {why}"),
            count => format!("member {member} {why} (counting other copies under way: {count})"),
        })
    }
}

#[cfg(test)]
mod tests {
    use flower_api::{limits::MIB, report::Disk};

    use super::*;

    /// One member, with these MiB free for copies, in its files, and stored.
    fn volumes(spare: u64, files: u64, stored: u64) -> Volumes {
        let volume = Volume {
            disk: Disk {
                capacity_bytes: 1_024 * MIB,
                free_bytes: (128 + spare) * MIB,
                reserve_bytes: 64 * MIB,
            },
            file_bytes: files * MIB,
            reusable_bytes: files.saturating_sub(stored * 3) * MIB,
            stored_bytes: stored * MIB,
            ..Volume::default()
        };
        [(MemberId(1), volume)].into()
    }

    fn claim(name: &str, size: u64, copied: u64) -> Claim {
        Claim {
            copied_bytes: copied * MIB,
            ..Claim::new(&Partition::new(name).unwrap(), CopySize::plain(size * MIB))
        }
    }

    #[test]
    fn a_copy_holds_its_space_until_it_ends_or_falls_silent() {
        let (mut ledger, now) = (CopyLedger::default(), Mono::default());
        let empty = volumes(200, 0, 0);
        assert_eq!(ledger.admit(&claim("a", 100, 0), &empty, now), Ok(()));
        let why = ledger.admit(&claim("b", 50, 0), &empty, now).unwrap_err();
        assert!(why.contains("other copies under way: 1"), "{why}");
        let later = now + CLAIM_TTL;
        assert_eq!(ledger.admit(&claim("b", 50, 0), &empty, later), Ok(()));
        assert!(ledger.admit(&claim("a", 100, 0), &empty, later).is_err());
        assert_eq!(ledger.admit(&claim("b", 50, 50), &empty, later), Ok(()));
        assert_eq!(ledger.admit(&claim("a", 100, 0), &empty, later), Ok(()));
    }

    #[test]
    fn an_underestimated_copy_is_not_repeated_until_there_is_more_room() {
        let now = Mono::default();
        // The pages of the discarded copy are free, so the estimate alone would admit it again.
        for (spare, size, at, admitted) in [
            (20, 100, now, false),
            (40, 100, now, true),
            (20, 80, now, true),
            (20, 100, now + FAILURE_TTL, true),
        ] {
            let mut ledger = CopyLedger::default();
            let first = ledger.admit(&claim("a", 100, 0), &volumes(200, 0, 0), now);
            let last = ledger.admit(&claim("a", 100, 60), &volumes(20, 180, 60), now);
            assert!(first.is_ok() && last.is_err());
            let again = ledger.admit(&claim("a", size, 0), &volumes(spare, 180, 0), at);
            assert_eq!(again.is_ok(), admitted, "{spare} {size}: {again:?}");
        }
    }
}
