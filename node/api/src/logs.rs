//! The log of function calls that each node keeps in memory.

use std::fmt;

use serde::{Deserialize, Serialize};

/// `GET` with a [`Filter`] as its query string: a [`Page`] of the calls on all nodes.
pub const PATH: &str = "/v1/admin/logs";

/// The kind of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs)]
pub enum Kind {
    Query,
    Mutation,
    Action,
    Endpoint,
    Timer,
    Migration,
}

impl Kind {
    /// Its name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Mutation => "mutation",
            Self::Action => "action",
            Self::Endpoint => "endpoint",
            Self::Timer => "timer",
            Self::Migration => "migration",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The output of one call to `console`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The method: `debug`, `log`, `info`, `warn` or `error`.
    pub level: String,
    /// The text.
    pub text: String,
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The error code.
    pub code: String,
    /// The exception if there was one, and otherwise the detail of the error.
    pub message: String,
}

/// One call of a function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Call {
    /// When it ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// The node that ran it.
    pub node: String,
    /// The partition.
    pub partition: String,
    /// The function's kind.
    pub kind: Kind,
    /// The function's name.
    pub function: String,
    /// The request that caused it, if any.
    pub request_id: Option<String>,
    /// The trace that it belongs to, if it was traced.
    pub trace_id: Option<String>,
    /// Its duration, including any wait for a worker or a commit.
    pub duration_ms: f64,
    /// Rows and index entries read.
    pub rows_read: u64,
    /// Rows written, by a call that succeeded.
    #[serde(default)]
    pub rows_written: u64,
    /// The id of the end user who called.
    #[serde(default)]
    pub user: Option<String>,
    /// Whether a cached result or a receipt answered it.
    pub cached: bool,
    /// Its failure, if any.
    pub error: Option<Failure>,
    /// Its console output.
    pub console: Vec<Line>,
}

/// Selects calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Filter {
    /// Only calls of this function.
    pub function: Option<String>,
    /// Only calls in this partition.
    pub partition: Option<String>,
    /// Only calls that failed.
    pub failed: bool,
    /// The `cursor` of the previous response.
    pub cursor: Option<String>,
    /// Only the calls on the node that responds.
    pub local: bool,
}

impl Filter {
    /// [`PATH`] with this filter as its query string.
    pub fn path(&self) -> String {
        let query = serde_urlencoded::to_string(self).unwrap_or_default();
        format!("{PATH}?{query}")
    }

    /// Whether it selects the call.
    pub fn matches(&self, call: &Call) -> bool {
        let is =
            |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|one| one == name);
        is(&self.function, &call.function)
            && is(&self.partition, &call.partition)
            && (!self.failed || call.error.is_some())
    }
}

/// The calls since a cursor, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// The calls.
    pub calls: Vec<Call>,
    /// Pass this to get the calls that follow.
    pub cursor: String,
    /// Calls that left a node's log before they were read, whether or not they match.
    pub dropped: u64,
    /// The nodes whose calls are missing, with the reason.
    pub unreachable: Vec<String>,
}
