//! Admin API for explaining a cell's dependencies and a query's cost.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    ids::Revision,
    wire::{Problem, ReadClass},
};

/// The most readers or reads that a response lists.
pub const LISTED: usize = 200;

/// A request to explain a cell.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AskCell {
    /// The derived value.
    pub name: String,
    /// Its key: an object, or the one field's value alone.
    pub key: Value,
    /// The read class; `fresh` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read: Option<String>,
}

/// A request to explain a query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AskQuery {
    /// The query.
    pub name: String,
    /// Its arguments.
    pub args: Value,
    /// As in [`AskCell`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read: Option<String>,
}

/// Parses a request's read class.
///
/// # Errors
/// If it is invalid.
pub fn class(read: Option<&str>) -> Result<ReadClass, String> {
    read.map_or(Ok(ReadClass::Fresh), str::parse)
}

/// A cell, by name and key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CellName {
    /// The derived value.
    pub derived: String,
    /// Its key.
    pub key: Map<String, Value>,
}

/// One read of a cell or query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Read {
    /// A row, which need not exist.
    Row {
        /// Its table.
        table: String,
        /// Its id.
        id: String,
    },
    /// A cell.
    Cell(CellName),
    /// Rows of a table, by id.
    Rows {
        /// The table.
        table: String,
    },
    /// Entries of an index: those that have all of `equal`, from `from` up to `to`.
    Entries {
        /// The table, or the derived value.
        table: String,
        /// The index.
        index: String,
        /// Values that all entries share, by field.
        equal: Map<String, Value>,
        /// The lower bound on the following fields; empty if unbounded.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        from: Vec<Value>,
        /// Whether `from` is exclusive.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        after: bool,
        /// The upper bound on the following fields; empty if unbounded.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        to: Vec<Value>,
        /// Whether `to` is inclusive.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        through: bool,
    },
}

/// The explanation of a cell.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CellExplained {
    /// The revision that was read.
    pub revision: Revision,
    /// The cell.
    #[serde(flatten)]
    pub cell: CellName,
    /// Whether it is stored. If not, `content` is absent.
    pub stored: bool,
    /// Why it is stored, or is not.
    pub why: String,
    /// The stored record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<CellContent>,
}

/// The stored record of a cell.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CellContent {
    /// Its value, when it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::plain::wrapped::field")]
    pub value: Option<Value>,
    /// Its error, when it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::plain::wrapped::field")]
    pub error: Option<Value>,
    /// Whether it is stored even without a reader.
    pub root: bool,
    /// The number of cells on its longest dependency path, including itself.
    pub height: u8,
    /// The revision that last wrote its record, because its value or its dependencies changed. A
    /// backfill rewrites all records.
    pub changed: Revision,
    /// Its dependencies, in read order.
    pub reads: Vec<Read>,
    /// The stored cells that read it; at most [`LISTED`].
    pub readers: Vec<CellName>,
    /// There are more readers than are listed.
    pub more_readers: bool,
}

/// One budget of a call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Budget {
    /// The resource.
    pub what: String,
    /// The amount used.
    pub used: u64,
    /// The limit.
    pub limit: u64,
    /// The setting of the limit.
    pub setting: String,
}

/// The explanation of a query, which is evaluated without the cache.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryExplained {
    /// The revision at which it was evaluated.
    pub revision: Revision,
    /// Bytes of its result; absent when it was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_bytes: Option<u64>,
    /// Why it has no result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
    /// The evaluation time in microseconds, excluding the time to load the application.
    pub micros: u64,
    /// The resources used, up to any failure. Empty if the query was rejected before it started.
    pub budgets: Vec<Budget>,
    /// Whether its result depends on the time or on random numbers, and so is never cached.
    pub volatile: bool,
    /// Its reads; at most [`LISTED`].
    pub reads: Vec<Read>,
    /// Reads that are not listed.
    pub more_reads: u64,
}
