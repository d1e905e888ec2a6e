//! Memory and disk usage for the status. Values are rounded to 5% and updated at most once a
//! minute, so that a busy database does not load the API server. Pure.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use crate::{controller::observe::observed::Observed, crd::status::FootprintStatus};

/// Seconds between two writes.
pub(crate) const INTERVAL_SECONDS: i64 = 60;

/// Smaller changes in resident or file size are ignored, because the allocator and redb fluctuate
/// by this much when idle.
const NOISE_BYTES: i64 = 4 << 20;

/// The footprint to show. The old one is kept while it is recent or close enough.
pub fn compute(
    old: Option<&FootprintStatus>,
    observed: &Observed,
    now: Timestamp,
) -> Option<FootprintStatus> {
    of_groups(old, &[observed], now)
}

/// Like [`compute`], for several groups.
pub(super) fn of_groups(
    old: Option<&FootprintStatus>,
    observed: &[&Observed],
    now: Timestamp,
) -> Option<FootprintStatus> {
    let age = |one: &FootprintStatus| now.as_second() - one.at.0.as_second();
    if old.is_some_and(|old| age(old) < INTERVAL_SECONDS) {
        return old.cloned();
    }
    let Some(fresh) = measure(old, observed, now) else {
        return old.cloned();
    };
    match old {
        Some(old)
            if (FootprintStatus {
                at: fresh.at.clone(),
                ..old.clone()
            }) == fresh =>
        {
            Some(old.clone())
        }
        _ => Some(fresh),
    }
}

fn measure(
    old: Option<&FootprintStatus>,
    observed: &[&Observed],
    now: Timestamp,
) -> Option<FootprintStatus> {
    let all: Vec<_> = observed
        .iter()
        .flat_map(|group| group.reports())
        .map(|(_, report)| report)
        .collect();
    // Use the largest replica, because others may still be catching up.
    let fullest = all.iter().max_by_key(|one| one.footprint.stored_bytes)?;
    let (fullest, fullest_files) = (&fullest.footprint, fullest.disk_bytes().iter().sum());
    let resident: Option<u64> = all.iter().map(|one| one.footprint.resident_bytes).sum();
    let files = all.iter().flat_map(|one| one.disk_bytes()).sum();
    let percent = |bytes: u64| {
        (fullest.stored_bytes > 0).then(|| {
            let wide = u128::from(bytes) * 100 / u128::from(fullest.stored_bytes);
            i64::try_from(wide).unwrap_or(i64::MAX)
        })
    };
    let keep = |fresh: u64, before: Option<i64>, noise: i64| {
        about(before, i64::try_from(fresh).unwrap_or(i64::MAX), noise)
    };
    let resident_bytes = resident.map(|bytes| {
        let before = old.and_then(|old| old.resident_bytes);
        keep(bytes, before, NOISE_BYTES)
    });
    let stored = observed.iter().map(|group| group.stored_bytes()).sum();
    let stored_bytes = keep(stored, old.map(|old| old.stored_bytes), 0);
    // The same threshold, as a percentage of the stored bytes.
    let noise = NOISE_BYTES.saturating_mul(100 * observed.len() as i64) / stored_bytes.max(1);
    let file_percent = percent(fullest_files)
        .map(|now| about(old.and_then(|old| old.file_percent_of_stored), now, noise));
    let resident_percent = fullest.resident_bytes.and_then(percent).map(|now| {
        let before = old.and_then(|old| old.resident_percent_of_stored);
        about(before, now, noise)
    });
    Some(FootprintStatus {
        at: Time(Timestamp::from_second(now.as_second()).unwrap_or(now)),
        summary: summary(resident_bytes, stored_bytes),
        resident_bytes,
        stored_bytes,
        file_bytes: keep(files, old.map(|old| old.file_bytes), NOISE_BYTES),
        file_percent_of_stored: file_percent,
        resident_percent_of_stored: resident_percent,
    })
}

/// Keeps the old value if the new one is within 5% or `noise` of it. Otherwise rounds the new one
/// to a scale with 5% steps.
fn about(old: Option<i64>, now: i64, noise: i64) -> i64 {
    if let Some(old) = old
        && (now - old).abs() <= noise.max(old.abs() / 20)
    {
        return old;
    }
    let mut step = 1;
    while now / step >= 40 {
        step *= 2;
    }
    (now + step / 2) / step * step
}

fn summary(resident: Option<i64>, stored: i64) -> String {
    match resident {
        Some(resident) => format!("{} RSS, {} stored", short(resident), short(stored)),
        None => format!("{} stored", short(stored)),
    }
}

pub(crate) fn short(bytes: i64) -> String {
    flower_api::human::size_text(bytes.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_to_five_percent_and_ignores_small_changes() {
        for value in [0, 1, 39, 41, 999, 123_456, 987_654_321] {
            let shown = about(None, value, 0);
            assert!(
                (shown - value).abs() * 20 <= value.max(1),
                "{value} -> {shown}"
            );
        }
        assert_eq!(about(Some(1_000), 1_050, 0), 1_000);
        assert_ne!(about(Some(1_000), 1_100, 0), 1_000);
        assert_eq!(about(Some(1_000), 1_100, 100), 1_000);
        assert_ne!(about(Some(1_000), 1_101, 100), 1_000);
    }

    #[test]
    fn sizes_are_short() {
        for (bytes, text) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_536, "1.5 KiB"),
            (100 << 20, "100 MiB"),
            (3 << 30, "3.0 GiB"),
        ] {
            assert_eq!(short(bytes), text);
        }
    }
}
