//! When a volume completes a request. Pure.

use std::time::Duration;

/// Unused allowance up to this age can be spent at once.
const BURST: Duration = Duration::from_millis(20);
/// The time that a request takes after its turn has come.
const LATENCY: Duration = Duration::from_millis(1);

/// The limits of a volume. It reaches the server as one byte.
#[derive(Clone, Copy, PartialEq)]
pub enum Speed {
    /// No delay, for the work between measurements.
    Unlimited,
    /// 3,000 IOPS and 125 MB/s.
    Basic,
    /// 16,000 IOPS and 1,000 MB/s.
    Fast,
}

struct Limits {
    iops: u32,
    bytes_per_second: f64,
}

impl Speed {
    /// The inverse of `as u8`.
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        let all = [Self::Unlimited, Self::Basic, Self::Fast];
        all.into_iter().find(|speed| *speed as u8 == byte)
    }

    fn limits(self) -> Option<Limits> {
        match self {
            Self::Unlimited => None,
            Self::Basic => Some(Limits {
                iops: 3_000,
                bytes_per_second: 125e6,
            }),
            Self::Fast => Some(Limits {
                iops: 16_000,
                bytes_per_second: 1_000e6,
            }),
        }
    }
}

/// Gives requests their turns in order of arrival. Times count from any fixed moment.
#[derive(Default)]
pub struct Schedule {
    next_request: Duration,
    next_byte: Duration,
}

impl Schedule {
    /// The time at which a request that arrives `now` completes.
    pub fn admit(&mut self, now: Duration, bytes: usize, speed: Speed) -> Duration {
        let Some(limits) = speed.limits() else {
            return now;
        };
        let turn = now.max(self.next_request).max(self.next_byte);
        let oldest = turn.saturating_sub(BURST);
        let transfer = Duration::from_secs_f64(bytes as f64 / limits.bytes_per_second);
        self.next_request = self.next_request.max(oldest) + Duration::from_secs(1) / limits.iops;
        self.next_byte = self.next_byte.max(oldest) + transfer;
        turn + LATENCY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The requests that complete within ten seconds, per second, with `depth` of them in flight.
    fn rate(speed: Speed, depth: usize, bytes: usize) -> usize {
        let start = Duration::from_secs(60);
        let mut schedule = Schedule::default();
        let mut free_at = vec![start; depth];
        let completions = (0..depth).cycle().map(|slot| {
            free_at[slot] = schedule.admit(free_at[slot], bytes, speed);
            free_at[slot]
        });
        let end = start + Duration::from_secs(10);
        completions.take_while(|done| *done <= end).count() / 10
    }

    #[test]
    fn requests_overlap_until_iops_or_bandwidth_limit_them() {
        for (speed, depth, bytes, expected) in [
            (Speed::Basic, 1, 4_096, 1_000),
            (Speed::Basic, 2, 4_096, 2_000),
            (Speed::Basic, 32, 4_096, 3_000),
            (Speed::Basic, 32, 250_000, 500),
            (Speed::Fast, 1, 4_096, 1_000),
            (Speed::Fast, 32, 4_096, 16_000),
            (Speed::Fast, 32, 250_000, 4_000),
        ] {
            let rate = rate(speed, depth, bytes);
            assert!(
                rate.abs_diff(expected) <= expected / 200,
                "{rate} for {expected}"
            );
        }
    }
}
