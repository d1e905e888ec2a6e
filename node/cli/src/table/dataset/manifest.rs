//! `manifest.json`: the partitions of an export, and the reasons why their rows may differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use flower_engine::partition::Partition;
use flower_group::group::TableSnapshot;
use serde::Serialize;

use super::decode::Decoded;
use crate::{Failure, Output, print, table::counted};

/// A warning names at most this many partitions.
const NAMES_SHOWN: usize = 5;

#[derive(Serialize)]
pub(super) struct Manifest {
    /// The active bundle when the export began.
    bundle: String,
    /// The number of rows in each table.
    rows: BTreeMap<String, u64>,
    warnings: Vec<String>,
    /// Partitions that were listed, but deleted before their turn.
    deleted: BTreeSet<String>,
    partitions: BTreeMap<String, Exported>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Exported {
    #[serde(flatten)]
    snapshot: TableSnapshot,
    rows: BTreeMap<String, u64>,
    rows_with_nul: u64,
}

/// The reasons for which a snapshot's rows are not those of the application.
pub(super) fn gaps(snapshot: &TableSnapshot) -> Vec<String> {
    let (tables, migrations) = (
        snapshot.missing_tables.iter(),
        snapshot.unfinished_migrations.iter(),
    );
    let import = "an import has not finished, so rows may be missing";
    (tables.map(|table| format!("table {table} is not declared")))
        .chain(migrations.map(|name| format!("migration {name} has not finished")))
        .chain(snapshot.importing.then(|| import.to_owned()))
        .collect()
}

impl Exported {
    fn warnings(&self, bundle: &str) -> Vec<String> {
        let snapshot = &self.snapshot;
        let mut warnings = Vec::new();
        if snapshot.bundle.as_ref().is_some_and(|own| own != bundle) {
            warnings.push("another bundle is active, so fields may differ".to_owned());
        }
        warnings.extend(gaps(snapshot));
        if self.rows_with_nul > 0 {
            warnings.push("U+0000 became U+FFFD, because PostgreSQL cannot store it".to_owned());
        }
        warnings
    }
}

impl Manifest {
    pub fn new(tables: &BTreeSet<String>, bundle: String) -> Self {
        Self {
            bundle,
            rows: tables.iter().map(|table| (table.clone(), 0)).collect(),
            warnings: Vec::new(),
            deleted: BTreeSet::new(),
            partitions: BTreeMap::new(),
        }
    }

    pub fn contains(&self, partition: &Partition) -> bool {
        self.partitions.contains_key(partition.name())
    }

    pub fn add(&mut self, partition: &Partition, decoded: Decoded) {
        let mut rows = BTreeMap::from_iter(self.rows.keys().map(|table| (table.clone(), 0)));
        for section in decoded.sections {
            *self.rows.entry(section.table.clone()).or_default() += section.rows;
            *rows.entry(section.table).or_default() += section.rows;
        }
        let exported = Exported {
            snapshot: decoded.snapshot,
            rows,
            rows_with_nul: decoded.rows_with_nul,
        };
        // The name may have been created again.
        self.deleted.remove(partition.name());
        self.partitions.insert(partition.to_string(), exported);
    }

    pub fn add_deleted(&mut self, partition: &Partition) {
        self.deleted.insert(partition.to_string());
    }

    /// Sums up the warnings of all partitions.
    pub fn finish(mut self) -> Self {
        let mut affected = BTreeMap::<String, Vec<&str>>::new();
        for (name, exported) in &self.partitions {
            for warning in exported.warnings(&self.bundle) {
                affected.entry(warning).or_default().push(name);
            }
        }
        for name in &self.deleted {
            let warning = "deleted, and therefore left out".to_owned();
            affected.entry(warning).or_default().push(name);
        }
        for (warning, names) in affected {
            let count = counted(names.len() as u64, "partition");
            let shown = names[..names.len().min(NAMES_SHOWN)].join(", ");
            let more = if names.len() > NAMES_SHOWN {
                ", …"
            } else {
                ""
            };
            (self.warnings).push(format!("{count} ({shown}{more}): {warning}"));
        }
        self
    }

    pub fn show(&self, directory: &Path, output: Output) -> Result<(), Failure> {
        if output == Output::Json {
            return print::json(self);
        }
        for warning in &self.warnings {
            print::error_line(format_args!("warning: {warning}"));
        }
        print::line(format_args!(
            "exported {} of {} to {}",
            counted(self.rows.values().sum(), "row"),
            counted(self.partitions.len() as u64, "partition"),
            directory.display()
        ));
        Ok(())
    }
}
