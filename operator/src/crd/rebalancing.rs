//! Spec fields for rebalancing. The schema rejects every invalid value.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TIME_OF_DAY: &str = "^([01][0-9]|2[0-3]):[0-5][0-9]$";

/// Rebalancing settings.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rebalancing {
    /// How far a group's stored bytes or CPU use may exceed the average, in percent.
    #[serde(default = "Rebalancing::default_threshold_percent")]
    #[schemars(with = "i32", range(min = 5, max = 400))]
    pub threshold_percent: u32,
    /// Pause after any move, and the time over which CPU use is averaged.
    #[serde(default = "Rebalancing::default_cooldown_seconds")]
    #[schemars(with = "i32", range(min = 60, max = 86_400))]
    pub cooldown_seconds: u32,
    /// When moves may start. At any time if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<MaintenanceWindow>,
}

impl Rebalancing {
    fn default_threshold_percent() -> u32 {
        20
    }
    fn default_cooldown_seconds() -> u32 {
        600
    }
}

/// A daily or weekly period, in UTC.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Start as `HH:MM` in UTC.
    #[schemars(length(max = 5), regex(pattern = TIME_OF_DAY))]
    pub start: String,
    /// End as `HH:MM` in UTC. If it is not after `start`, it is on the next day.
    #[schemars(length(max = 5), regex(pattern = TIME_OF_DAY))]
    pub end: String,
    /// The days on which the window opens. Every day if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub days: Vec<Day>,
}

/// A day of the week.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
#[allow(missing_docs)]
pub enum Day {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}
