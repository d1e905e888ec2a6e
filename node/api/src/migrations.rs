//! Migrations: functions that run once over the rows of a table in every partition.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Migrations that one bundle can declare, including its field renames.
pub const MAX_MIGRATIONS: usize = 256;
/// The [`Progress::until`] of a migration that a partition has yet to start. It is above all ids.
pub const NOT_STARTED: &str = "~";
/// `GET`: the [`Gaps`] in the replay of the cluster's migrations on a partition's data.
pub const GAPS_PATH: &str = "/v1/admin/migrations/gaps";
/// `GET`: the [`Status`] of each of a partition's migrations, in order.
pub const STATUS_PATH: &str = "/v1/admin/migrations";
/// `POST`: a [`DryRun`] in a partition; the response is a [`DryRunPage`].
pub const DRY_RUN_PATH: &str = "/v1/admin/migrations/dry-run";

/// A declared migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// Its name. A partition runs each name once.
    pub name: String,
    /// The table whose rows it visits.
    pub table: String,
}

/// The stored progress of a migration in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Progress {
    /// The rows that are left have ids below this; `None` once it has finished.
    pub until: Option<String>,
    /// The id of the last row that it has migrated; empty before the first.
    pub after: String,
    /// The number of rows that it has migrated.
    pub rows: u64,
    /// The initial estimate of the number of rows.
    pub total: u64,
    /// The size of the next batch.
    pub batch: u64,
    /// When the next batch may run, in milliseconds since 1970.
    pub due_at: u64,
    /// Consecutive failures on the next row.
    pub attempts: u64,
    /// The last of those failures.
    pub error: Option<String>,
}

/// A migration of a partition's active bundle, or of the cluster's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The declaration.
    #[serde(flatten)]
    pub migration: Migration,
    /// Its progress.
    #[serde(flatten)]
    pub progress: Progress,
}

/// The migrations that cannot give a partition's older data the result that they gave the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gaps {
    /// Once it runs the cluster's bundle: those that its data needs, but that were removed.
    pub missing: Vec<String>,
    /// Before it does: those that it will start, but whose original order is not known.
    pub unordered: Vec<String>,
}

impl Gaps {
    /// Says that a partition's data needs migrations that the application lacks.
    pub fn explain_missing(names: &[impl AsRef<str>]) -> String {
        let names = Vec::from_iter(names.iter().map(AsRef::as_ref));
        let (noun, pronoun) = match names.len() {
            1 => ("migration", "it"),
            _ => ("migrations", "them"),
        };
        format!(
            "its data needs {noun} '{}', which the application does not declare. Deploy the application \
             with {pronoun}; to skip a migration, declare it with a function that returns nothing",
            names.join("', '")
        )
    }

    /// The warning for migrations whose order is not known, if there are any.
    pub fn explain_unordered(names: &[String]) -> Option<String> {
        (!names.is_empty()).then(|| {
            format!(
                "an earlier release deployed the migrations '{}', and they now run as if deployed \
                 together, so each skips the rows that another inserts; check the result",
                names.join("', '")
            )
        })
    }
}

/// Evaluates the migrations that a bundle would run, without writing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DryRun {
    /// The bundle.
    pub source: String,
    /// The `next` value of the previous response.
    pub from: Option<Position>,
}

/// The point at which a dry run continues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The migration.
    pub name: String,
    /// The last row that it has visited; empty before the first.
    pub after: String,
}

/// The results for some rows of one migration.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DryRunPage {
    /// The migration; `None` if the bundle would run none.
    pub name: Option<String>,
    /// Rows visited.
    pub rows: u64,
    /// Rows for which it wrote something.
    pub changed: u64,
    /// Rows for which it failed.
    pub failed: u64,
    /// The first rows that it changed, and the first for which it failed.
    pub samples: Vec<Sample>,
    /// Pass this as `from` to continue; `None` at the end.
    pub next: Option<Position>,
}

/// The effect of a migration on one row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The row's id.
    pub id: String,
    /// The stored row.
    #[serde(default, deserialize_with = "crate::plain::wrapped::field")]
    pub before: Option<Value>,
    /// The row afterwards; `None` if it would be deleted, or the migration failed.
    #[serde(default, deserialize_with = "crate::plain::wrapped::field")]
    pub after: Option<Value>,
    /// Why the migration failed.
    pub error: Option<String>,
}
