//! The estimated duration of a snapshot. Pure.

use std::time::Duration;

use flower_api::limits::MIB;

/// Assumed speeds, in stored and in encoded bytes per second. The slower one decides.
const STORED_RATE: u64 = 144 * MIB;
const ENCODED_RATE: u64 = 72 * MIB;
/// The fixed cost of a snapshot: the purge, a new file and its installation.
const OVERHEAD_MS: u64 = 500;
/// A smaller snapshot takes mostly that fixed time, unless it is slow.
const MIN_MEASURED_BYTES: u64 = 32 * MIB;
const MIN_MEASURED_TIME: Duration = Duration::from_secs(2);
/// If the bandwidth limit explains this share of a transfer's time, the members may be faster.
const LIMITED_SHARE: f64 = 0.75;

/// The size of a state, and the limit on its transfer.
#[derive(Clone, Copy)]
pub(crate) struct Transfer {
    /// Both members process every stored byte, but only the encoded ones cross the network.
    pub stored_bytes: u64,
    pub encoded_bytes: u64,
    /// Bytes per second.
    pub bandwidth: u64,
}

/// The speed of the last snapshot that this node sent or received.
#[derive(Clone, Copy, Default)]
pub(crate) struct SnapshotSpeed {
    /// Stored bytes per second.
    measured: Option<f64>,
}

impl SnapshotSpeed {
    pub fn record(&mut self, transfer: Transfer, took: Duration) {
        let seconds = took.as_secs_f64().max(1e-3);
        let limited_seconds = transfer.encoded_bytes as f64 / transfer.bandwidth as f64;
        let is_telling = transfer.stored_bytes >= MIN_MEASURED_BYTES
            || transfer.stored_bytes >= MIN_MEASURED_BYTES / 8 && took >= MIN_MEASURED_TIME;
        if is_telling && limited_seconds < LIMITED_SHARE * seconds {
            self.measured = Some(transfer.stored_bytes as f64 / seconds);
        }
    }

    pub fn is_measured(&self) -> bool {
        self.measured.is_some()
    }

    pub fn estimate_ms(&self, transfer: Transfer) -> u64 {
        let ms = |bytes: u64, rate: u64| bytes.saturating_mul(1_000) / rate;
        let unlimited = match self.measured {
            Some(rate) => (transfer.stored_bytes as f64 * 1e3 / rate) as u64,
            None => {
                ms(transfer.stored_bytes, STORED_RATE).max(ms(transfer.encoded_bytes, ENCODED_RATE))
            }
        };
        OVERHEAD_MS + unlimited.max(ms(transfer.encoded_bytes, transfer.bandwidth))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sizes in MiB. The state is four times as large as its encoding.
    fn transfer(stored: u64, bandwidth: u64) -> Transfer {
        Transfer {
            stored_bytes: stored * MIB,
            encoded_bytes: stored * MIB / 4,
            bandwidth: bandwidth * MIB,
        }
    }

    #[test]
    fn the_last_transfer_that_shows_the_members_speed_replaces_the_assumed_one() {
        for (what, past, bandwidth, expected_ms) in [
            ("assumed", &[][..], 256, 10_500),
            ("assumed and limited", &[], 4, 90_500),
            ("slow", &[(90, 256, 10_000)], 256, 160_500),
            ("fast", &[(288, 256, 1_000)], 256, 5_500),
            ("fast and now limited", &[(288, 256, 1_000)], 4, 90_500),
            (
                "the last",
                &[(90, 256, 10_000), (288, 256, 1_000)],
                256,
                5_500,
            ),
            ("small", &[(9, 256, 300)], 256, 10_500),
            ("small but slow", &[(9, 256, 3_000)], 256, 480_500),
            ("tiny", &[(1, 256, 3_000)], 256, 10_500),
            ("limited at the time", &[(40, 1, 11_000)], 256, 10_500),
        ] {
            let mut speed = SnapshotSpeed::default();
            for (stored, limit, ms) in past {
                speed.record(transfer(*stored, *limit), Duration::from_millis(*ms));
            }
            let estimate = speed.estimate_ms(transfer(1_440, bandwidth));
            assert_eq!(estimate, expected_ms, "{what}");
        }
    }
}
