//! The export format, and the steps of an import.
//!
//! An export is NDJSON: a header, the bundle, rows by table, receipts, roots, optionally cells, and
//! a trailer with the counts and a checksum of all earlier lines.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{
    admin::Preconditions,
    ids::{ClusterId, GroupId, Revision},
    manifest::Manifest,
    migrations::Progress,
    wire::Problem,
};

/// The format version of exports. Other versions are rejected.
pub const FORMAT: u32 = 1;

/// The approximate size of an import page. Even with the maximum number of indexes, its writes fit
/// in one log entry.
pub const PAGE_BYTES: usize = 256 << 10;

/// The error for an export with the bundle `exported`, which would take the place of `active`.
pub fn replaces_application(active: &str, exported: &str) -> Problem {
    crate::errors::REPLACES_APPLICATION.problem(format!(
        "the export has another application ({exported:.12}) than the cluster ({active:.12}), and \
         would bring back its code and access rules for all partitions; nothing was written. To \
         accept that, add --replace-application, and deploy yours again afterwards"
    ))
}

/// One line.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Line {
    /// The first line.
    Header(Header),
    /// The application.
    Bundle(Bundle),
    /// A row.
    Row(Row),
    /// A receipt.
    Receipt(Receipt),
    /// A cell that a mutation made a root by reading it.
    Root(Root),
    /// A stored cell. Exported only on request, and ignored by imports.
    Cell(Cell),
    /// The last line.
    End(End),
    /// Replaces the last line if the node could not complete the export.
    GivenUp(GivenUp),
}

/// The format and origin of an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// See [`FORMAT`].
    pub format: u32,
    /// Version of the program that wrote it.
    pub program: String,
    /// The cluster.
    pub cluster: Option<ClusterId>,
    /// The group.
    pub group: GroupId,
    /// The revision of all exported data.
    pub revision: Revision,
    /// The latest key time whose receipt may have been trimmed, in ms since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trimmed_ms: Option<u64>,
    /// Whether it holds the stored cells.
    #[serde(default)]
    pub cells: bool,
    /// The progress of the migrations that have started, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: BTreeMap<String, Progress>,
}

/// The active application; there is none without rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bundle {
    /// SHA-256 of the source, hex.
    pub hash: String,
    /// The manifest, with the versions that the text indexes have. An import derives its own from the
    /// source.
    pub manifest: Manifest,
    /// One ES module.
    pub source: String,
}

/// A row.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Row {
    /// Its table.
    pub table: String,
    /// Its id.
    pub id: String,
    /// The revision that wrote it.
    pub version: Revision,
    /// Its fields without the id.
    pub value: Box<RawValue>,
}

/// A receipt.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Receipt {
    /// Subject of the token.
    pub subject: String,
    /// The idempotency key.
    pub key: String,
    /// The mutation.
    pub mutation: String,
    /// The fingerprint of the request, in hex.
    pub fingerprint: String,
    /// Revision of the mutation.
    pub revision: Revision,
    /// Its time, ms since 1970.
    pub created_ms: u64,
    /// Kept until then, ms since 1970.
    pub until_ms: u64,
    /// The outcome.
    pub ended: Ended,
}

/// The outcome of a mutation.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Ended {
    /// It returned this result.
    Result(Box<RawValue>),
    /// It returned a result that was too large to store.
    ResultNotKept,
    /// It threw a declared fault.
    Fault(Box<Problem>),
}

/// A root cell of a derived value with `materialize: "always"`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Root {
    /// The derived value.
    pub derived: String,
    /// Its key, an object.
    pub key: Box<RawValue>,
}

/// A stored cell.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cell {
    /// The derived value.
    pub derived: String,
    /// Its key, an object.
    pub key: Box<RawValue>,
    /// Whether it is stored even without a reader.
    pub root: bool,
    /// The number of cells on its longest dependency path, including itself.
    pub height: u8,
    /// Its value, when it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
    /// Its error, when it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Box<RawValue>>,
}

/// The number of lines of each kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// Rows.
    pub rows: u64,
    /// Receipts.
    pub receipts: u64,
    /// Roots.
    pub roots: u64,
    /// Cells.
    #[serde(default)]
    pub cells: u64,
}

impl Counts {
    /// Lines that an import writes.
    pub fn imported(&self) -> u64 {
        self.rows + self.receipts + self.roots
    }
}

/// The last line. An export without it is truncated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct End {
    /// The counts of the preceding lines.
    #[serde(flatten)]
    pub counts: Counts,
    /// SHA-256 of all bytes before this line, hex.
    pub sha256: String,
    /// The ranges of keys that a salvage left out because they are unreadable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

/// Reports that an export was aborted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GivenUp {
    /// A human-readable reason.
    pub why: String,
}

/// An import request. It is the first line of the body, followed by unchanged lines of the export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Import {
    /// Preconditions.
    pub fence: Preconditions,
    /// The export's checksum, which identifies the import.
    pub import: String,
    /// The step to perform.
    pub step: Step,
}

/// One step of an import. Every step is idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Step {
    /// Starts the import or returns its progress. The export's bundle follows, if it has one.
    Begin(Header),
    /// Imports the following lines: rows and receipts, or roots, which come last. If the count of
    /// written lines does not advance, the roots were only partly evaluated; resend the step to
    /// continue.
    Page {
        /// The number of lines written before this page.
        at: u64,
    },
    /// Evaluates the derived values of the next rows. Repeat it until all rows are done.
    Build {
        /// The most rows to process.
        most: u64,
    },
    /// Completes the import once all lines are written.
    Finish(Counts),
}

/// The progress of an import.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Imported {
    /// Lines written.
    pub written: Counts,
    /// Rows whose derived values are evaluated.
    pub built: u64,
    /// Whether the derived values of all rows are evaluated.
    pub all_built: bool,
    /// Whether the import is complete.
    pub finished: bool,
}
