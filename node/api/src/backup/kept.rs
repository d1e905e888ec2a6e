//! Kept snapshots: states of the whole cluster that outlast the recovery window.

use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 86_400_000;

/// The longest time for which a snapshot can be pinned: 100 years.
pub const MAX_PIN_MS: u64 = 36_525 * DAY_MS;

/// How many scheduled snapshots are kept. Each is the state at a midnight, in UTC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeepPolicy {
    /// The number of days.
    pub daily: u32,
    /// The number of months whose first snapshot is kept.
    pub monthly: u32,
    /// The number of years whose first snapshot is kept.
    pub yearly: u32,
}

impl KeepPolicy {
    /// The largest counts.
    pub const MAX: Self = Self {
        daily: 1_000,
        monthly: 1_200,
        yearly: 100,
    };
}

/// Keeps the state of all groups at one time. Repeat the request to poll its [`Job`](super::Job).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PinSnapshot {
    /// The name by which it is restored and released.
    pub name: String,
    /// The time of the state. By default that of the snapshot with this name, or else the present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// How long it is kept, counted from that time. An existing pin is never shortened.
    pub keep_ms: u64,
}

/// Ends a pin, or takes a scheduled snapshot out of the policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseSnapshot {
    /// The name of the pin, or the date of the scheduled snapshot.
    pub name: String,
}

/// A reason to keep a snapshot until a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pin {
    /// Its name.
    pub name: String,
    /// When it ends.
    pub until_ms: u64,
    /// Whether it was ended by request.
    #[serde(default)]
    pub released: bool,
}

/// A kept snapshot in an archive.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeptSnapshot {
    /// The date of a scheduled snapshot, or the name of the pin that it was made for.
    pub name: String,
    /// The time of its state, which a restore must name exactly.
    pub time_ms: u64,
    /// The policy under which a scheduled snapshot was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<KeepPolicy>,
    /// Its pins, including those that have ended.
    pub pins: Vec<Pin>,
    /// The number of groups that the cluster had.
    pub groups: u32,
    /// Compressed size.
    pub bytes: u64,
    /// The number of uploaded files that its rows refer to.
    pub files: u64,
    /// The ids of the encryption keys that a restore needs.
    pub keys: Vec<String>,
    /// Limits on what can be restored from it.
    pub warnings: Vec<String>,
    /// Its missing or corrupt objects.
    pub damage: Vec<String>,
}

/// The state of the kept snapshots, which the leader of group 0 reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeptStatus {
    /// Their number; absent until the store has been read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<u64>,
    /// The time of the oldest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_ms: Option<u64>,
    /// The time of the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_ms: Option<u64>,
    /// Why one is damaged, or could not be made or deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Parses a period such as `90d` into milliseconds. `Ny` is at least N calendar years.
///
/// # Errors
/// A description of the expected form.
pub fn parse_period(text: &str) -> Result<u64, &'static str> {
    let parse = || {
        let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let count = u64::from(digits.parse::<u32>().ok()?);
        match unit {
            "s" => count.checked_mul(1_000),
            "m" => count.checked_mul(60_000),
            "h" => count.checked_mul(3_600_000),
            "d" => count.checked_mul(DAY_MS),
            "y" => (365 * count + count.div_ceil(4)).checked_mul(DAY_MS),
            _ => None,
        }
    };
    let ms = parse().filter(|ms| (1..=MAX_PIN_MS).contains(ms));
    ms.ok_or("expected a number and one of the units s, m, h, d and y, such as 90d, up to 100y")
}
