//! Counts of the rows that a deployment, an import or a restore lets expire at once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// POST [`CountExpired`]: [`ExpiredRows`]. Repeat the request while it fails with `building`.
pub const PATH: &str = "/v1/admin/deployments/expiry";

/// Asks how many rows of all partitions a bundle would delete. Changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CountExpired {
    /// Identifies the request. A new id never gets an earlier result.
    pub id: String,
    /// The bundle.
    pub bundle: Candidate,
}

/// A bundle that may be deployed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Candidate {
    /// One ES module.
    Source(String),
    /// The hash of a stored bundle.
    Hash(String),
}

/// Rows whose time has passed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExpiredRows {
    /// Their number in each table that has any.
    pub tables: BTreeMap<String, u64>,
    /// The reasons why there may be more.
    pub uncounted: Vec<String>,
}

impl ExpiredRows {
    /// Counts more rows of a table.
    pub fn add(&mut self, table: &str, rows: u64) {
        if rows > 0 {
            *self.tables.entry(table.to_owned()).or_default() += rows;
        }
    }

    /// Adds another count.
    pub fn merge(&mut self, other: Self) {
        for (table, rows) in other.tables {
            self.add(&table, rows);
        }
        self.uncounted.extend(other.uncounted);
    }

    /// `None` if no row can be affected. `moment` continues "as soon as".
    pub fn warning(&self, moment: &str) -> Option<String> {
        let counts = self.tables.iter().map(|(table, rows)| match rows {
            1 => format!("1 row of {table}"),
            _ => format!("{rows} rows of {table}"),
        });
        let counted = (!self.tables.is_empty()).then(|| {
            format!(
                "expiry deletes {} as soon as {moment}, and applies the onDelete rules",
                Vec::from_iter(counts).join(", ")
            )
        });
        let uncounted = self.uncounted.iter();
        let uncounted = uncounted.map(|why| format!("cannot count the rows that expire: {why}"));
        let parts = Vec::from_iter(counted.into_iter().chain(uncounted));
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// The warning for a deployment.
    pub fn deployment_warning(&self) -> Option<String> {
        self.warning("the bundle is active")
    }
}
