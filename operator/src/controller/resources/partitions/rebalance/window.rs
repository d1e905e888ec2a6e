//! Evaluates a maintenance window. Pure.

use k8s_openapi::jiff::{Timestamp, civil::Time, tz::TimeZone};

use crate::crd::rebalancing::MaintenanceWindow;

/// A window with a malformed time, which the schema rules out, never opens.
pub(in crate::controller) fn is_open(window: &MaintenanceWindow, now: Timestamp) -> bool {
    let (Ok(start), Ok(end)) = (window.start.parse::<Time>(), window.end.parse::<Time>()) else {
        return false;
    };
    let now = now.to_zoned(TimeZone::UTC);
    let (time, today) = (now.time(), now.weekday());
    let opened = if time >= start && (time < end || end <= start) {
        today
    } else if time < end && end <= start {
        today.previous()
    } else {
        return false;
    };
    let mut days = window.days.iter();
    window.days.is_empty() || days.any(|day| *day as i8 == opened.to_monday_zero_offset())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::rebalancing::Day::{Friday, Sunday};

    #[test]
    fn a_window_belongs_to_the_day_on_which_it_opens() {
        // 15 January 2027 is a Friday.
        for (start, end, days, now, open) in [
            ("02:00", "04:00", vec![], "15T01:59", false),
            ("02:00", "04:00", vec![], "15T02:00", true),
            ("02:00", "04:00", vec![], "15T04:00", false),
            ("22:00", "03:00", vec![Friday], "15T02:00", false),
            ("22:00", "03:00", vec![Friday], "15T23:00", true),
            ("22:00", "03:00", vec![Friday], "16T02:59", true),
            ("22:00", "03:00", vec![], "16T12:00", false),
            ("00:00", "00:00", vec![Sunday], "17T23:59", true),
            ("00:00", "00:00", vec![Sunday], "18T00:00", false),
            ("soon", "04:00", vec![], "15T03:00", false),
        ] {
            let (start, end) = (start.to_owned(), end.to_owned());
            let window = MaintenanceWindow { start, end, days };
            let time = format!("2027-01-{now}Z").parse().unwrap();
            assert_eq!(is_open(&window, time), open, "{window:?} at {now}");
        }
    }
}
