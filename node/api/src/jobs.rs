//! Declarations, limits and admin requests for jobs: timers, cron runs and queue messages.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Timers, cron schedules and queues that one bundle can declare.
pub const MAX_DECLARATIONS: usize = 64;
/// JSON size of a timer's arguments or a message's body.
pub const MAX_PAYLOAD_BYTES: usize = 64 << 10;
/// Nesting depth of a timer's arguments or a message's body.
pub const MAX_PAYLOAD_DEPTH: usize = 64;
/// UTF-8 size of a job's key.
pub const MAX_KEY_BYTES: usize = 256;
/// Messages returned by one claim.
pub const MAX_CLAIM: u64 = 100;
/// The longest lease.
pub const MAX_LEASE_MS: u64 = 12 * 3_600_000;
/// The longest delay between two attempts.
pub const MAX_BACKOFF_MS: u64 = 3_600_000;
/// Jobs listed or changed by one admin request.
pub const MAX_PAGE: u64 = 1_000;

/// Error code for a claim while jobs are held.
pub const HELD: &str = "jobs-held";

/// The kind of a declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// A handler that runs at times set by mutations.
    Timer,
    /// A handler that runs on a schedule.
    Cron,
    /// Messages for external workers.
    Queue,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Timer => "timer",
            Self::Cron => "cron",
            Self::Queue => "queue",
        })
    }
}

/// A declared timer, cron schedule or queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Declaration {
    /// Its kind.
    pub kind: Kind,
    /// Attempts before a job is marked as failed.
    pub attempts: u64,
    /// Delay before the second attempt; it doubles for each further one.
    pub backoff_ms: u64,
    /// A queue's default lease duration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The cron expression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The IANA time zone of the cron expression; UTC if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The partitions in which a cron schedule runs; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_in: Option<RunsIn>,
}

/// Some of the partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RunsIn {
    /// Only `_`.
    Default,
    /// All but `_`.
    Named,
}

impl Declaration {
    /// When to retry after `attempts` failures; `None` if no attempts remain.
    pub fn retry_at(&self, attempts: u64, now_ms: u64) -> Option<u64> {
        let factor = 1 << attempts.saturating_sub(1).min(32);
        let delay = self.backoff_ms.saturating_mul(factor).min(MAX_BACKOFF_MS);
        (attempts < self.attempts).then_some(now_ms + delay)
    }
}

/// A timer, a message, or the next run of a cron schedule. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    /// Its row id; empty for a cron run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The application's key for replacing, cancelling or deduplicating it.
    pub key: Option<String>,
    /// The timer's arguments or the message's body.
    #[serde(default, deserialize_with = "crate::plain::field")]
    pub payload: Option<Value>,
    /// When it was created.
    pub created_at: u64,
    /// When it runs or can next be claimed; `None` once it has failed for good.
    pub due_at: Option<u64>,
    /// Failed runs of a timer, or claims of a message.
    pub attempts: u64,
    /// The fencing token of a lease that lasts until `due_at`.
    pub token: Option<u64>,
    /// The error of the last failed attempt.
    pub error: Option<String>,
}

/// The state of one declaration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// The declared name.
    pub name: String,
    /// The declaration.
    #[serde(flatten)]
    pub declaration: Declaration,
    /// Jobs that are waiting, delayed or leased.
    pub pending: u64,
    /// Jobs that have used all their attempts.
    pub failed: u64,
    /// The earliest due time.
    pub next_due_at: Option<u64>,
    /// How long ago that was; 0 if nothing is due.
    pub overdue_ms: u64,
}

/// Which jobs of a declaration a request applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Filter {
    /// All of them.
    All,
    /// Those that have used all their attempts.
    Failed,
    /// The one with this id.
    Id(String),
    /// The one with this key.
    Key(String),
}

/// The body of a request to list, cancel or retry jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Selection {
    /// The declared name.
    pub name: String,
    /// Which of its jobs.
    pub filter: Filter,
    /// The `next` value of the previous response.
    pub after: Option<String>,
    /// At most this many jobs, from 1 to [`MAX_PAGE`], which is the default.
    pub limit: Option<u64>,
}

/// A page of jobs in creation order.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// The jobs.
    pub jobs: Vec<Job>,
    /// Pass this as `after` to continue; `None` at the end.
    pub next: Option<String>,
}

/// The result of a command on jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// How many jobs it affected.
    pub count: u64,
    /// Pass this as `after` to continue; `None` at the end.
    pub next: Option<String>,
}
