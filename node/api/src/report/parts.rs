//! The parts of the stored data: what each table, index and derived value takes.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::{Deserialize, Serialize};

/// GET: the [`Parts`] of the addressed node's group, or null while it measures them.
pub const PATH: &str = "/v1/admin/footprint";
/// POST [`MeasurePartition`]: a [`PartitionPage`].
pub const PARTITION_PATH: &str = "/v1/admin/footprint/partition";
/// The parts that a report and the metrics name.
const LISTED: usize = 20;

/// The kind of records in a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartKind {
    /// The rows of a table.
    Table,
    /// An index of a table or of a derived value, with its maintained totals.
    Index,
    /// The cells of a derived value, with the records of what they have read.
    Derived,
    /// A timer's or a queue's jobs, with their indexes.
    Jobs,
    /// The outcomes of mutations, which are kept for retries.
    Receipts,
    /// Bundles, and the records of deployments, partitions and restores.
    Metadata,
    /// The sum of the parts that are not listed.
    #[serde(other)]
    Other,
}

impl PartKind {
    /// Its name in metrics and tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Index => "index",
            Self::Derived => "derived",
            Self::Jobs => "jobs",
            Self::Receipts => "receipts",
            Self::Metadata => "metadata",
            Self::Other => "other",
        }
    }
}

/// The size of one part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// What it holds.
    pub kind: PartKind,
    /// Such as `orders`, `orders.byCustomer` or `queue emails`. Empty if the kind has one part.
    pub name: String,
    /// Its rows, index entries, cells, jobs or receipts.
    pub rows: u64,
    /// The bytes of its keys and values, before the dense encoding.
    pub bytes: u64,
}

/// Parts that are not empty, the largest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parts(pub Vec<Part>);

/// Adds up the parts of the same name.
impl FromIterator<Part> for Parts {
    fn from_iter<I: IntoIterator<Item = Part>>(parts: I) -> Self {
        let mut sums = BTreeMap::<_, (u64, u64)>::new();
        for part in parts.into_iter().filter(|part| part.bytes > 0) {
            let sum = sums.entry((part.kind, part.name)).or_default();
            *sum = (sum.0 + part.rows, sum.1 + part.bytes);
        }
        let mut parts =
            Vec::from_iter(sums.into_iter().map(|((kind, name), (rows, bytes))| Part {
                kind,
                name,
                rows,
                bytes,
            }));
        parts.sort_by_key(|part| Reverse(part.bytes));
        Self(parts)
    }
}

impl Parts {
    /// The stored bytes of all parts.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|part| part.bytes).sum()
    }

    /// The twenty largest, and the sum of the others.
    #[must_use]
    pub fn largest(mut self) -> Self {
        let rest = self.0.split_off(LISTED.min(self.0.len()));
        let others = rest.into_iter().map(|part| Part {
            kind: PartKind::Other,
            name: String::new(),
            ..part
        });
        self.0.extend(Self::from_iter(others).0);
        self
    }
}

/// The part of a node's report that says what fills its disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageUse {
    /// The blocks that the file system has allocated to `state.redb`.
    pub state_disk_bytes: u64,
    /// The same for `raft.redb`.
    pub log_disk_bytes: u64,
    /// The [largest](Parts::largest) parts; absent while the node measures them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Parts>,
}

/// Asks for the sizes of a further range of one partition's records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MeasurePartition {
    /// The `next` of the previous page.
    pub from: Option<String>,
}

/// The sizes of a range of a partition's records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionPage {
    /// The sizes in this page.
    pub parts: Parts,
    /// Absent on the last page.
    pub next: Option<String>,
    /// The bytes of all its pages, if the node has measured the partition.
    pub stored_bytes: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_parts_are_listed_as_the_largest_and_a_sum() {
        let table = |number: u64| Part {
            kind: PartKind::Table,
            name: format!("t{}", number % 500),
            rows: 1,
            bytes: number % 500,
        };
        let all = Parts::from_iter((0..1_000).map(table));
        assert_eq!((all.0.len(), all.bytes()), (499, 499 * 500));
        let listed = all.largest();
        assert_eq!((listed.0.len(), listed.bytes()), (21, 499 * 500));
        let shown = |at: usize| (listed.0[at].kind, &*listed.0[at].name, listed.0[at].rows);
        assert_eq!(shown(0), (PartKind::Table, "t499", 2));
        assert_eq!(shown(20), (PartKind::Other, "", 2 * 479));
    }
}
