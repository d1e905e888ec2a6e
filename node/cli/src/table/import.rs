//! `flower import --table`: validates a whole file, then inserts its rows.

use std::{collections::HashMap, fs::File, hash::BuildHasher, path::Path, time::Duration};

use clap::Args;
use flower_api::{expiry::ExpiredRows, limits, manifest::Table};
use flower_engine::admin::expired::ExpiryRule;
use flower_runtime::env::{Clock, RealClock};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    Remote, counted,
    id_file::{IdWriter, Origin},
    read::{Invalid, Options, Row, Rows, Source},
    resume::Batch,
    upload::{Report, Upload, Validated},
};
use crate::{
    Failure, Output, PartitionTarget,
    expiry::ExpiryGuard,
    import::{Unchanged, opened},
    print, progress,
};

/// Further invalid rows are only counted.
const ERRORS_SHOWN: usize = 10;
/// Bounds the memory for finding duplicates within the file. The node finds any others.
const UNIQUE_VALUES: usize = 500_000;
/// The deepest value that a node stores in a field.
const MAX_DEPTH: usize = 126;

#[derive(Debug, Args)]
#[group(requires = "table", multiple = true)]
#[command(next_help_heading = "Table import")]
pub(crate) struct WriteArgs {
    /// Validate the file and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Import the file although some of its values may be meant differently.
    #[arg(long)]
    accept_guesses: bool,
    /// Add to a table that has rows.
    #[arg(long)]
    append: bool,
    /// Insert the rows even if they were imported before, instead of resuming.
    #[arg(long)]
    again: bool,
    /// Resume after this batch, which a stopped import names along with its line or item.
    #[arg(long, value_name = "BATCH", overrides_with = "after_batch")]
    after_batch: Option<Batch>,
    /// The node's FLOWER_LIMIT_RECORD, if it is not the default of 256Ki.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    max_row_size: Option<u64>,
}

fn bytes(text: &str) -> Result<u64, &'static str> {
    limits::parse_bytes(text).ok_or("expected an integer with an optional Ki or Mi suffix")
}

pub(crate) struct Import<'a> {
    pub table: &'a str,
    pub file: &'a Path,
    pub read: &'a Options,
    pub write: &'a WriteArgs,
    pub expiry: ExpiryGuard,
    pub timeout: Duration,
}

/// The rows of a valid file.
struct Counts {
    rows: u64,
    expired: ExpiredRows,
}

impl Import<'_> {
    pub async fn run(&self, at: &PartitionTarget, output: Output) -> Result<(), Failure> {
        if self.write.after_batch.is_some() && !self.read.skips_start() {
            return Err(self.rejected(
                "--after-batch needs the --from-line or --from-item that was printed with it",
            ));
        }
        let file = opened(self.file)?;
        let unchanged =
            Unchanged::since_now(&file).map_err(|why| self.rejected(&why.to_string()))?;
        let remote = Remote::new(at)?.with_timeout(self.timeout);
        let table = remote.table(self.table).await?;
        let validated = self.validate(&file, &table);
        if !unchanged.holds() {
            return Err(
                self.rejected("the file changed while it was read; import it once it is complete")
            );
        }
        let (source, Counts { rows, expired }) = validated?;
        for (table, path) in &self.read.map_ids {
            Origin::new(remote.partition(), table).check(path)?;
        }
        let notes = self.notes(&source, output)?;
        let warning = expired.warning("they are imported");
        self.expiry.check(warning.as_deref())?;
        let mut report = Report::default();
        if !self.write.dry_run {
            let bar = progress::rows("importing", rows);
            let rows = Validated {
                rows: source.rows().map_err(|e| self.rejected(&e.to_string()))?,
                unread: rows,
                file: unchanged,
            };
            let mut upload = Upload::new(&remote, self.table, rows, self.write.again, bar);
            if let Some(batch) = &self.write.after_batch {
                upload.continue_after(batch.clone());
            }
            if self.appends() {
                upload.append();
            }
            if self.file != Path::new("-") && !self.read.skips_start() {
                upload.guard_file(&self.file.canonicalize().unwrap_or(self.file.into()));
            }
            if let Some(path) = &self.read.save_ids {
                let origin = Origin::new(remote.partition(), self.table);
                upload.save_ids(IdWriter::open(path, &origin)?);
            }
            report = upload.run(interrupt()).await?;
        }
        match output {
            Output::Text => print::line(self.summary(rows, report)),
            Output::Json => {
                let mut result = json!({
                    "table": self.table,
                    "file": self.file.to_string_lossy(),
                    "rows": rows,
                    "inserted": report.inserted,
                    "alreadyImported": report.already_imported,
                    "notes": notes,
                });
                if let Some(warning) = warning {
                    result["warning"] = warning.into();
                }
                print::json(&result)?;
            }
        }
        Ok(())
    }

    /// A line to start from, which no stopped import has named, is a decision to add rows too.
    fn appends(&self) -> bool {
        self.write.append || self.read.skips_start() && self.write.after_batch.is_none()
    }

    /// Says how the file was read. Fails if that took guesses which the user has not accepted.
    fn notes(&self, source: &Source, output: Output) -> Result<Vec<String>, Failure> {
        let guesses = source.guesses();
        if !guesses.is_empty() && !self.write.accept_guesses {
            let advice = "If these readings are right, pass --accept-guesses.";
            return Err(self.rejected(&format!("{}\n  {advice}", guesses.join("\n  "))));
        }
        let warnings = guesses.iter().map(|guess| format!("warning: {guess}"));
        let notes = Vec::from_iter(source.notes().iter().cloned().chain(warnings));
        if output == Output::Text {
            notes.iter().for_each(print::error_line);
        }
        Ok(notes)
    }

    /// Checks and counts the rows.
    fn validate<'a>(
        &'a self,
        file: &'a File,
        table: &'a Table,
    ) -> Result<(Source<'a>, Counts), Failure> {
        let bar = progress::bytes("reading", file.metadata().map_or(0, |meta| meta.len()));
        let fatal = |error: Invalid| self.rejected(&error.to_string());
        let check = |rows: &mut Rows| self.check(table, rows);
        let opened = Source::open_with(file, self.file, table, self.read, &bar, check);
        let (source, checked) = opened.map_err(fatal)?;
        bar.set_message("validating");
        let checked = match checked {
            Some(checked) => checked,
            None => check(&mut source.rows().map_err(fatal)?),
        };
        bar.finish_and_clear();
        Ok((source, checked?))
    }

    fn check(&self, table: &Table, reader: &mut Rows) -> Result<Counts, Failure> {
        let mut unique = UniqueValues::default();
        let (mut rows, mut invalid, mut errors) = (0, 0, Vec::new());
        let mut ids = HashMap::new();
        let rule = ExpiryRule::of(table);
        let now_ms = RealClock::new().wall_ms();
        let mut expired = ExpiredRows::default();
        while let Some(row) = reader.next() {
            rows += 1;
            let checked = row.and_then(|row| {
                if self.read.save_ids.is_some() {
                    check_id(reader.take_id(), &row, &mut ids)?;
                }
                self.check_size(&row)?;
                if let Some((rule, fields)) = rule.as_ref().zip(row.value.as_object()) {
                    expired.add(self.table, rule.has_expired(fields, now_ms).into());
                }
                unique.add(table, &row)
            });
            if let Err(error) = checked {
                invalid += 1;
                if errors.len() < ERRORS_SHOWN {
                    errors.push(error.to_string());
                }
            }
        }
        if invalid == 0 {
            return Ok(Counts { rows, expired });
        }
        if invalid > errors.len() {
            errors.push(format!("and {} more", invalid - errors.len()));
        }
        if !reader.is_broken() {
            errors.push("Correct the file, or leave a row out with --skip-line LINE.".to_owned());
        }
        Err(self.rejected(&errors.join("\n  ")))
    }

    fn check_size(&self, row: &Row) -> Result<(), Invalid> {
        let limit = self.write.max_row_size.unwrap_or(limits::RECORD_BYTES);
        let size = row.json().len() as u64;
        if depth(&row.value) > MAX_DEPTH + 1 {
            let why = format!("a value is nested more than {MAX_DEPTH} levels deep");
            return Err(Invalid::at(row.position, why));
        }
        if size <= limit {
            return Ok(());
        }
        let why = format!(
            "the row has {size} bytes and the limit is {limit}; if the node has a higher \
             FLOWER_LIMIT_RECORD, pass it as --max-row-size"
        );
        Err(Invalid::at(row.position, why))
    }

    fn rejected(&self, why: &str) -> Failure {
        let file = self.file.display();
        Failure::here(format!(
            "cannot import {file}; nothing was written\n  {why}"
        ))
    }

    fn summary(&self, rows: u64, report: Report) -> String {
        let (table, inserted) = (self.table, counted(report.inserted, "row"));
        match report.already_imported {
            _ if self.write.dry_run => {
                format!(
                    "validated {} for {table}; nothing was written",
                    counted(rows, "row")
                )
            }
            0 => format!("imported {inserted} into {table}"),
            earlier => format!(
                "imported {inserted} into {table}, and skipped {earlier} that an earlier run \
                 imported; --again inserts all rows a second time"
            ),
        }
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// `--save-ids` needs a distinct id in every row. `seen` has the line of each so far.
fn check_id(id: Option<String>, row: &Row, seen: &mut HashMap<String, u64>) -> Result<(), Invalid> {
    let why = match id.map(|id| seen.insert(id, row.position.line)) {
        Some(None) => return Ok(()),
        Some(Some(line)) => {
            format!("has the same id as line {line}, so --save-ids cannot tell them apart")
        }
        None => "--save-ids needs a value in a column named id".to_owned(),
    };
    Err(Invalid::at(row.position, why))
}

/// Completes on SIGINT or SIGTERM.
pub(super) async fn interrupt() {
    let signals = (
        signal(SignalKind::interrupt()),
        signal(SignalKind::terminate()),
    );
    let (Ok(mut interrupt), Ok(mut terminate)) = signals else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}

/// The line of each unique index entry seen so far, by hash.
#[derive(Default)]
struct UniqueValues(HashMap<u64, u64>);

impl UniqueValues {
    fn add(&mut self, table: &Table, row: &Row) -> Result<(), Invalid> {
        for (name, index) in table.indexes.iter().filter(|(_, index)| index.unique) {
            let value = |field: &String| {
                let default = || table.field(field)?.default_value();
                row.value
                    .get(field)
                    .or_else(default)
                    .filter(|value| !value.is_null())
            };
            // Absent values never conflict, and lists are indexed by item.
            let values: Option<Vec<&Value>> = index.on.iter().map(value).collect();
            let Some(values) = values.filter(|values| !values.iter().any(|v| v.is_array())) else {
                continue;
            };
            let hash = self.0.hasher().hash_one((name, values));
            if let Some(first) = self.0.get(&hash) {
                let fields = index.on.join(" and ");
                let why = format!("has the same {fields} as line {first}, but {name} is unique");
                return Err(Invalid::at(row.position, why));
            }
            if self.0.len() < UNIQUE_VALUES {
                self.0.insert(hash, row.position.line);
            }
        }
        Ok(())
    }
}
