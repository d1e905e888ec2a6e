//! The disk forecast. Rows grow at their measured rate indefinitely; receipts grow only until
//! they expire as fast as they are written.

use std::time::Duration;

use flower_api::{capacity::Forecast, report::Disk};

use super::history::{History, Window};

/// Bounds on disk bytes per encoded byte. The measured ratio is too low while freed pages are
/// reused, and too high when something else writes to the volume.
const AMPLIFICATION: (f64, f64) = (1.0, 4.0);
const DAY_SECONDS: f64 = 86_400.0;
/// A volume that lasts longer than this is not filling up.
const HORIZON_SECONDS: f64 = 3_650.0 * DAY_SECONDS;

/// Growth must have gone on in the last `1 / RECENT_PART` of the time that is said to be left.
const RECENT_PART: u64 = 6;

/// The forecast from all of the history, unless the growth has slowed since, as after a backfill.
pub(super) fn of(history: &History, disk: &Disk, retention: Duration) -> Option<Forecast> {
    let whole = project(&history.window()?, disk, retention)?;
    let recent = whole.seconds_until_full.and_then(|seconds| {
        let window = history.latest(Duration::from_secs(seconds / RECENT_PART))?;
        project(&window, disk, retention)
    });
    let time_left = |forecast: &Forecast| forecast.seconds_until_full.unwrap_or(u64::MAX);
    let later = recent.filter(|recent| time_left(recent) > time_left(&whole));
    Some(later.unwrap_or(whole))
}

/// Projects the window's growth; `None` if the volume's size is unknown.
fn project(window: &Window, disk: &Disk, retention: Duration) -> Option<Forecast> {
    let stored = window.rate(|sample| sample.stored_bytes);
    let receipts = window.rate(|sample| sample.receipt_bytes);
    let (rows, receipts) = (stored - receipts, receipts.max(0.0));
    let measured = window.change(|sample| sample.used_bytes)
        / window.change(|sample| sample.stored_bytes).max(1.0);
    let density = window.last.encoded_bytes.max(1) as f64 / window.last.stored_bytes.max(1) as f64;
    let amplification = measured.clamp(AMPLIFICATION.0 * density.min(1.0), AMPLIFICATION.1);
    let spare = disk.free_bytes.saturating_sub(disk.reserve_bytes) as f64 / amplification;

    // Each mutation takes a revision and leaves a receipt.
    let kept = window.last.receipt_bytes as f64;
    let written = window.rate(|sample| sample.revision) * kept / window.last.receipts.max(1) as f64;
    let receipts_to_come = (written.max(receipts) * retention.as_secs_f64() - kept).max(0.0);

    let time = |bytes: f64, rate: f64| match (bytes > 0.0, rate > 0.0) {
        (false, _) => 0.0,
        (true, true) => bytes / rate,
        (true, false) => f64::INFINITY,
    };
    let seconds = time(spare, rows + receipts).max(time(spare - receipts_to_come, rows));
    (disk.capacity_bytes > 0).then(|| Forecast {
        growth_bytes_per_day: (stored * amplification * DAY_SECONDS) as u64,
        seconds_until_full: (seconds < HORIZON_SECONDS).then_some(seconds as u64),
        measured_seconds: window.length().as_secs(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::history::Sample;
    use flower_runtime::env::Mono;

    #[test]
    fn growth_that_has_ended_predicts_no_full_volume() {
        let disk = Disk {
            capacity_bytes: 10_000,
            free_bytes: 2_000,
            reserve_bytes: 0,
        };
        let mut history = History::default();
        let forecasts = Vec::from_iter((0..=700).map(|second: u64| {
            let bytes = 100 * second.clamp(540, 600);
            history.push(Sample {
                at: Mono(Duration::from_secs(second)),
                used_bytes: bytes,
                stored_bytes: bytes,
                encoded_bytes: bytes,
                ..Sample::default()
            });
            of(&history, &disk, Duration::ZERO).and_then(|it| it.seconds_until_full)
        }));
        assert!(forecasts[600].is_some_and(|seconds| seconds <= 100));
        assert_eq!(forecasts[630..], [None; 71]);
    }

    #[test]
    fn the_forecast_matches_a_workload_played_to_the_end() {
        const SPARE: u64 = 2_000_000;
        for (row_bytes, retention) in [
            (100, 100_000),
            (100, 1_000),
            (100, 10),
            (0, 100_000),
            (0, 1_000),
        ] {
            // One mutation a second, with a receipt of 200 bytes and an amplification of 2.
            let at = |second: u64| {
                let receipts = second.min(retention);
                let stored_bytes = second * row_bytes + receipts * 200;
                Sample {
                    at: Mono(Duration::from_secs(second)),
                    used_bytes: 2 * stored_bytes,
                    stored_bytes,
                    encoded_bytes: stored_bytes,
                    receipt_bytes: receipts * 200,
                    receipts,
                    revision: second,
                }
            };
            let window = Window {
                first: at(50),
                last: at(100),
            };
            let disk = Disk {
                capacity_bytes: SPARE + 500,
                free_bytes: SPARE + 500 - at(100).used_bytes,
                reserve_bytes: 500,
            };
            let full = (0..200_000).find(|later| at(101 + later).used_bytes > SPARE);
            let forecast = project(&window, &disk, Duration::from_secs(retention)).unwrap();
            assert_eq!(forecast.seconds_until_full, full, "{row_bytes} {retention}");
        }
    }
}
