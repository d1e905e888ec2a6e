//! Days in UTC, which name kept snapshots.

use jiff::{Timestamp, civil::Date, tz::TimeZone};

pub(crate) const DAY_MS: u64 = 86_400_000;

pub(crate) fn civil(ms: u64) -> Date {
    let time = i64::try_from(ms).ok();
    let time = time.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or(Date::MAX, |time| {
        time.to_zoned_datetime(TimeZone::UTC).date()
    })
}

/// The name of the scheduled snapshot of a day.
pub(crate) fn date(ms: u64) -> String {
    civil(ms).to_string()
}

pub(crate) fn is_date(name: &str) -> bool {
    name.parse::<Date>()
        .is_ok_and(|date| date.to_string() == name)
}

pub(crate) fn is_midnight(ms: u64) -> bool {
    ms.is_multiple_of(DAY_MS)
}
