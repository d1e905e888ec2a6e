//! Exports chosen tables of a partition: their rows as handlers see them, and no other records.

use std::{
    collections::{BTreeSet, VecDeque},
    io::Write,
    sync::Arc,
};

use bytes::Bytes;
use flower_api::{GroupId, Revision, export::GivenUp};
use flower_engine::{
    View, ViewError,
    admin::{
        export::{Source, table::TableScan},
        import::Mark,
    },
    deploy,
    partition::{Partition, catch_up},
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// One line of an export of tables.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TableLine<'a> {
    /// The first line.
    Snapshot(TableSnapshot),
    /// A row. Those of a table are adjacent, and in id order.
    Row {
        /// Its table.
        table: &'a str,
        /// Its id.
        id: &'a str,
        /// Its fields.
        #[serde(borrow)]
        value: &'a RawValue,
    },
    /// The last line.
    End {
        /// The number of rows.
        rows: u64,
    },
    /// Replaces the last line if the node could not complete the export.
    GivenUp(GivenUp),
}

/// The state of the partition whose rows follow.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableSnapshot {
    /// Its group.
    pub group: GroupId,
    /// The revision of all rows.
    pub revision: Revision,
    /// The hash of its active bundle.
    pub bundle: Option<String>,
    /// The chosen tables that this bundle does not declare.
    pub missing_tables: Vec<String>,
    /// The migrations that some of its rows still need.
    pub unfinished_migrations: Vec<String>,
    /// Whether it holds only part of an import.
    pub importing: bool,
}

/// Produces the lines in order.
pub(super) struct TableExporter {
    group: Arc<dyn View>,
    partition: Partition,
    source: Source,
    /// The chosen tables, until the first page.
    chosen: Option<BTreeSet<String>>,
    scans: VecDeque<(String, TableScan)>,
    rows: u64,
}

impl TableExporter {
    pub fn new(
        group: Arc<dyn View>,
        partition: Partition,
        source: Source,
        tables: BTreeSet<String>,
    ) -> Self {
        Self {
            group,
            partition,
            source,
            chosen: Some(tables),
            scans: VecDeque::new(),
            rows: 0,
        }
    }

    /// The next page of about `bytes` bytes; `None` after the last.
    pub fn page(&mut self, bytes: usize) -> Result<Option<Bytes>, ViewError> {
        let mut out = Vec::new();
        match self.chosen.take() {
            Some(tables) => push(&mut out, &TableLine::Snapshot(self.begin(tables)?))?,
            None if self.scans.is_empty() => return Ok(None),
            None => {}
        }
        if let Some((table, scan)) = self.scans.front_mut() {
            let view = self.partition.within(&*self.group);
            let has_more = scan.page(&view, bytes, &mut |id, value| {
                self.rows += 1;
                // Names and ids need no escapes, and writing to a vector cannot fail.
                let _ = writeln!(
                    out,
                    r#"{{"row":{{"table":"{table}","id":"{id}","value":{value}}}}}"#
                );
            })?;
            if !has_more {
                self.scans.pop_front();
            }
        }
        if self.scans.is_empty() {
            push(&mut out, &TableLine::End { rows: self.rows })?;
        }
        Ok(Some(out.into()))
    }

    fn begin(&mut self, tables: BTreeSet<String>) -> Result<TableSnapshot, ViewError> {
        let view = self.partition.within(&*self.group);
        let deployment = deploy::current(&view)?;
        let mut missing_tables = Vec::new();
        for name in tables {
            match (deployment.as_ref()).and_then(|active| active.manifest.tables.get(&name)) {
                Some(declared) => {
                    let scan = TableScan::new(&name, declared.clone());
                    self.scans.push_back((name, scan));
                }
                None => missing_tables.push(name),
            }
        }
        let unfinished_migrations = catch_up::statuses(&*self.group, &self.partition)?
            .into_iter()
            .filter(|status| status.progress.until.is_some())
            .map(|status| status.migration.name)
            .chain(catch_up::missing_migrations(&*self.group, &self.partition)?)
            .collect();
        Ok(TableSnapshot {
            group: self.source.group,
            revision: self.source.revision,
            bundle: deployment.map(|active| active.hash.clone()),
            missing_tables,
            unfinished_migrations,
            importing: Mark::read(&view)?.is_some(),
        })
    }
}

fn push(out: &mut Vec<u8>, line: &TableLine<'_>) -> Result<(), ViewError> {
    serde_json::to_writer(&mut *out, line).map_err(|why| ViewError(why.to_string()))?;
    out.push(b'\n');
    Ok(())
}
