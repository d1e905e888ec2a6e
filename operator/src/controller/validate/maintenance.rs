//! Validation of `spec.maintenance`, and the times of its window.

use flower_api::schedule::{Fields, Schedule};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{Refusal, refuse, seconds_within};
use crate::{
    conditions::Reason::MaintenanceInvalid,
    crd::maintenance::{Maintenance, MaintenanceWindow},
};

/// A valid maintenance window.
pub(in crate::controller) struct Window {
    starts: Schedule,
    duration: SignedDuration,
}

pub(super) fn check(policy: Option<&Maintenance>) -> Result<(), Refusal> {
    match policy {
        Some(Maintenance {
            window: Some(window),
            ..
        }) => Window::of(window).map(drop),
        Some(policy) if !policy.require_approval => refuse(
            MaintenanceInvalid,
            "spec.maintenance must set window, requireApproval or both",
        ),
        _ => Ok(()),
    }
}

impl Window {
    pub fn of(spec: &MaintenanceWindow) -> Result<Self, Refusal> {
        let MaintenanceWindow {
            schedule,
            duration,
            time_zone,
        } = spec;
        let field = "maintenance.window.duration";
        let seconds = seconds_within(MaintenanceInvalid, field, duration, ["1m", "168h"])?;
        let starts = match Schedule::parse(schedule, Fields::Five) {
            Ok(starts) => starts,
            Err(why) => {
                let message = format!(
                    "spec.maintenance.window.schedule '{schedule}' is invalid ({why}); use 'minute hour day month weekday', as in '0 2 * * 6'"
                );
                return refuse(MaintenanceInvalid, message);
            }
        };
        let Some(starts) = starts.in_zone(time_zone) else {
            let message = format!(
                "spec.maintenance.window.timeZone '{time_zone}' is unknown; use a name such as UTC or Europe/Paris"
            );
            return refuse(MaintenanceInvalid, message);
        };
        let duration = SignedDuration::from_secs(seconds);
        Ok(Self { starts, duration })
    }

    /// The start and the end of the first window that ends after `now`.
    pub fn current_or_next(&self, now: Timestamp) -> Option<(Timestamp, Timestamp)> {
        let earliest = now.checked_sub(self.duration).ok()?;
        let start = self
            .starts
            .next(earliest.as_millisecond().try_into().ok()?)?;
        let start = Timestamp::from_millisecond(start.try_into().ok()?).ok()?;
        Some((start, start.checked_add(self.duration).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_includes_its_start_and_follows_daylight_saving_time() {
        let window = Window::of(&MaintenanceWindow {
            schedule: "0 4 * * 6".into(),
            duration: "2h".into(),
            time_zone: "Europe/Paris".into(),
        })
        .unwrap();
        for (now, start) in [
            ("2027-03-27T02:59:59Z", "2027-03-27T03:00:00Z"),
            ("2027-03-27T03:00:00Z", "2027-03-27T03:00:00Z"),
            ("2027-03-27T04:59:59Z", "2027-03-27T03:00:00Z"),
            ("2027-03-27T05:00:00Z", "2027-04-03T02:00:00Z"),
        ] {
            let (found, end) = window.current_or_next(now.parse().unwrap()).unwrap();
            assert_eq!(found.to_string(), start, "at {now}");
            assert_eq!(end.as_second() - found.as_second(), 7_200);
        }
    }
}
