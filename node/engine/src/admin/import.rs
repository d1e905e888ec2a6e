//! Builds the patch for each step of an import, without running JavaScript.
//!
//! Rows, their index entries and receipts come first. Derived values follow once all rows are
//! present, so that none is evaluated over partial data, and the exported roots come last. A
//! progress record makes every step safe to resend.

use std::ops::Bound;

use flower_api::{
    Revision,
    export::{Counts, Header, Imported, Line, Receipt as ReceiptLine, Root, Row as RowLine},
    limits,
    manifest::Materialize,
};
use serde::{Deserialize, Serialize};

use crate::{
    data::{
        cell::CellId,
        codec,
        files::{FileUsage, decode_quota},
        key::{Space, meta},
        range::{KeyRange, ROW_TAIL},
        record,
        view::{Direction, PatchBuilder, View},
    },
    deploy::{
        Deployment,
        fill::{FillError, Filler},
        migrations,
    },
    error::ViewError,
    jobs::{counts, is_hidden},
    txn::receipt::{self, Ended, IdempotencyKey, Receipt, Scope},
};

pub use crate::txn::derived::Roots;

/// The highest revision that JavaScript can represent exactly.
pub const LAST_REVISION: Revision = Revision(1 << 53);

/// Why a step failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ImportError {
    /// The lines are invalid or do not match the application; the message says which.
    #[error("{0}")]
    Bad(String),
    /// The state cannot be read.
    #[error(transparent)]
    Storage(#[from] ViewError),
}

/// The progress of an import, stored under `meta::IMPORTING`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mark {
    /// Checksum of the export.
    pub import: String,
    /// Revision of the export.
    pub revision: Revision,
    /// Lines written.
    pub written: Counts,
    /// Rows whose derived values are evaluated.
    pub built: u64,
    /// The derived value and row evaluated last; `None` before the first.
    pub last_built: Option<(String, String)>,
    /// Whether the derived values of all rows are evaluated.
    pub all_built: bool,
}

impl Mark {
    /// The progress of a new import.
    pub fn begin(import: &str, header: &Header) -> Self {
        Self {
            import: import.to_owned(),
            revision: header.revision,
            written: Counts::default(),
            built: 0,
            last_built: None,
            all_built: false,
        }
    }

    /// The import in progress, if any.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn read(view: &dyn View) -> Result<Option<Self>, ViewError> {
        let mark = view.get(Space::Meta, meta::IMPORTING)?;
        let parsed = mark.map(|bytes| serde_json::from_slice(&bytes));
        parsed
            .transpose()
            .map_err(|e| ViewError(format!("the import progress record is corrupt: {e}")))
    }

    /// Writes the progress record.
    pub fn put(&self, patch: &mut PatchBuilder) {
        // Serializing these types cannot fail.
        let json = serde_json::to_vec(self).unwrap_or_default();
        patch.put(Space::Meta, meta::IMPORTING, json);
    }

    /// Deletes the progress record, which completes the import.
    pub fn finish(&self, patch: &mut PatchBuilder) {
        patch.delete(Space::Meta, meta::IMPORTING);
        let import = self.import.clone().into_bytes();
        patch.put(Space::Meta, meta::IMPORTED, import);
    }

    /// The progress to report to the client.
    pub fn progress(&self, finished: bool) -> Imported {
        Imported {
            written: self.written,
            built: self.built,
            all_built: self.all_built,
            finished,
        }
    }
}

/// Checksum of the export that was imported last.
///
/// # Errors
/// When the state cannot be read.
pub fn imported(view: &dyn View) -> Result<Option<String>, ViewError> {
    let found = view.get(Space::Meta, meta::IMPORTED)?;
    Ok(found.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Whether a database holds neither rows nor receipts. A named partition may hold receipts, because
/// searching its shard for one would hold up the group's writes.
///
/// # Errors
/// When the state cannot be read.
pub fn is_empty(view: &dyn View) -> Result<bool, ViewError> {
    let receipts = (!view.is_named_partition()).then_some(Space::Receipts);
    for space in [Space::Data].into_iter().chain(receipts) {
        let all = KeyRange::of_prefix(b"");
        let mut found = false;
        let (from, to) = (all.from.as_ref(), all.to.as_ref());
        let (from, to) = (from.map(Vec::as_slice), to.map(Vec::as_slice));
        view.scan(space, from, to, Direction::Forward, &mut |_, _| {
            found = true;
            false
        })?;
        if found {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Carries over the export's receipt trim watermark.
///
/// # Errors
/// When the state cannot be read.
pub fn trimmed(view: &dyn View, header: &Header, out: &mut PatchBuilder) -> Result<(), ViewError> {
    let theirs = header.trimmed_ms;
    if let Some(ms) = theirs.max(receipt::trimmed_ms(view)?) {
        out.put(Space::Meta, meta::TRIMMED, ms.to_be_bytes().to_vec());
    }
    Ok(())
}

/// Replaces the progress of all migrations with the export's, including any that `out` starts.
///
/// # Errors
/// When the state cannot be read.
pub fn migrated(view: &dyn View, header: &Header, out: &mut PatchBuilder) -> Result<(), ViewError> {
    let written = out.range(Space::Meta, Bound::Unbounded, Bound::Unbounded);
    let written = written.map(|((_, key), _)| key.to_vec());
    let mut stale: Vec<_> = written
        .filter(|key| key.starts_with(meta::MIGRATION))
        .collect();
    stale.extend(
        migrations::all(view)?
            .keys()
            .map(|name| migrations::key(name)),
    );
    for key in stale {
        out.delete(Space::Meta, key);
    }
    for (name, progress) in &header.migrations {
        out.put(
            Space::Meta,
            migrations::key(name),
            migrations::encode(progress),
        );
    }
    Ok(())
}

/// Parses the lines of a page.
///
/// # Errors
/// If a line is malformed.
pub fn parse(text: &str) -> Result<Vec<Line>, String> {
    let lines = text.lines().enumerate();
    let parsed = lines.map(|(at, line)| {
        serde_json::from_str(line).map_err(|e| format!("line {} of the batch: {e}", at + 1))
    });
    parsed.collect()
}

/// The roots of a page that contains only roots; otherwise `None`.
pub fn only_roots(lines: &[Line]) -> Option<Vec<&Root>> {
    let roots = lines.iter().map(|line| match line {
        Line::Root(root) => Some(root),
        _ => None,
    });
    roots.collect::<Option<Vec<_>>>().filter(|r| !r.is_empty())
}

/// Writes rows and receipts, and updates the progress record.
///
/// # Errors
/// `Bad` for a line that does not match the application or is a duplicate.
pub fn write(
    view: &dyn View,
    deployment: &Deployment,
    mark: &mut Mark,
    lines: &[Line],
) -> Result<PatchBuilder, ImportError> {
    let mut patch = PatchBuilder::new();
    for line in lines {
        match line {
            Line::Row(row) => {
                let bad = |why| ImportError::Bad(format!("row {} of {}: {why}", row.id, row.table));
                write_row(view, deployment, mark.revision, row, &mut patch)?.map_err(bad)?;
                if is_hidden(&row.table) {
                    let job = serde_json::from_str(row.value.get());
                    let job = job.map_err(|why| bad(why.to_string()))?;
                    counts::import(view, row, &job, &mut patch)?;
                }
                mark.written.rows += 1;
            }
            Line::Receipt(line) => {
                let bad = |why| ImportError::Bad(format!("receipt {}: {why}", line.key));
                write_receipt(line, &mut patch).map_err(bad)?;
                mark.written.receipts += 1;
            }
            _ => {
                let why = "a batch must contain either rows and receipts, or only roots";
                return Err(ImportError::Bad(why.into()));
            }
        }
    }
    let (bytes, most) = (patch.size(), limits::PATCH_BYTES);
    if bytes > most {
        return Err(ImportError::Bad(format!(
            "the batch needs {bytes} bytes including index entries; the limit is {most}, so send fewer lines"
        )));
    }
    Ok(patch)
}

/// The inner error is a message for the user.
fn write_row(
    view: &dyn View,
    deployment: &Deployment,
    last: Revision,
    line: &RowLine,
    patch: &mut PatchBuilder,
) -> Result<Result<(), String>, ViewError> {
    if !codec::is_id(&line.id) {
        return Ok(Err("invalid id".into()));
    }
    let key = record::row_key(&line.table, &line.id);
    if view.get(Space::Data, &key)?.is_some() || patch.get(Space::Data, &key).is_some() {
        return Ok(Err("it already exists".into()));
    }
    match put_row(view, deployment, last, line, key, patch) {
        Ok(()) => Ok(Ok(())),
        Err(FillError::Misfit(why)) => Ok(Err(why)),
        Err(FillError::Storage(error)) => Err(error),
    }
}

fn put_row(
    view: &dyn View,
    deployment: &Deployment,
    last: Revision,
    line: &RowLine,
    key: Vec<u8>,
    patch: &mut PatchBuilder,
) -> Result<(), FillError> {
    let RowLine { table, id, .. } = line;
    // Ids are derived from revisions, so an id from a later revision would be generated again.
    let next = codec::mint_id(Revision(last.0 + 1), 0).unwrap_or_default();
    if line.version > last || *id >= next {
        return Err(format!("its revision is later than the export's revision {last}").into());
    }
    let declared = deployment.manifest.tables.get(table);
    let declared =
        declared.ok_or_else(|| "the application does not declare this table".to_owned())?;
    let mut row = record::parse(table, line.value.get())?;
    record::rename(&declared.renamed, &mut row);
    let as_stored = deployment.table_as_stored(table);
    let body = record::canonical(table, as_stored.as_ref().unwrap_or(declared), &mut row)?;
    let mut filler = Filler::new(view, patch, None, line.version);
    for index in deployment.indexes(table, declared) {
        filler.row(index, id, None, Some(&row))?;
    }
    patch.put(Space::Data, key, record::value(line.version, &body));
    if deployment.manifest.files.contains_key(table) {
        count_file(view, &row, patch).map_err(FillError::Storage)??;
    }
    Ok(())
}

/// Adds a file to the partition's totals. The inner error is a message for the user.
fn count_file(
    view: &dyn View,
    row: &record::Row,
    patch: &mut PatchBuilder,
) -> Result<Result<(), String>, ViewError> {
    let stored = match patch.get(Space::Meta, meta::FILE_USAGE) {
        Some(written) => written.cloned(),
        None => view.get(Space::Meta, meta::FILE_USAGE)?,
    };
    let usage = FileUsage::decode(stored)?.plus(row);
    let quota = decode_quota(view.get(Space::Meta, meta::FILE_QUOTA)?)?;
    if let Some(quota) = quota.filter(|quota| usage.bytes > *quota) {
        return Ok(Err(format!(
            "the files exceed the partition's quota of {quota} bytes; raise it and run the import again"
        )));
    }
    let value = usage.encode().unwrap_or_default();
    patch.put(Space::Meta, meta::FILE_USAGE, value);
    Ok(Ok(()))
}

fn write_receipt(line: &ReceiptLine, patch: &mut PatchBuilder) -> Result<(), String> {
    let key: IdempotencyKey = line.key.parse().map_err(|_| "invalid key")?;
    if line.subject.contains('\0') {
        return Err("invalid subject".into());
    }
    let scope = Scope {
        partition: flower_api::PartitionId::ROOT.to_string(),
        subject: line.subject.clone(),
    };
    use flower_api::export::Ended as Wire;
    let receipt = Receipt {
        revision: line.revision,
        mutation: line.mutation.clone(),
        fingerprint: line
            .fingerprint
            .parse()
            .map_err(|_| "invalid fingerprint")?,
        ended: match &line.ended {
            Wire::Result(json) => Ended::Result(json.get().to_owned()),
            Wire::ResultNotKept => Ended::ResultNotKept,
            Wire::Fault(problem) => Ended::Fault(problem.clone()),
        },
        created_ms: line.created_ms,
        until_ms: line.until_ms,
    };
    receipt::record(patch, &scope, &key, &receipt);
    Ok(())
}

impl Roots {
    /// The roots listed in a page.
    ///
    /// # Errors
    /// If one of them is invalid.
    pub fn of_lines(deployment: &Deployment, lines: &[&Root]) -> Result<Self, String> {
        let cells = lines.iter().map(|line| {
            let name = &line.derived;
            let declared = deployment.manifest.derived.get(name);
            match declared.filter(|d| d.materialize == Materialize::Always) {
                Some(declared) => Ok(CellId::new(name, declared, line.key.get())?),
                None => Err(format!(
                    "the application does not declare '{name}' with materialize: \"always\""
                )),
            }
        });
        Ok(Self(cells.collect::<Result<_, _>>()?))
    }

    /// The roots of up to `most` further rows. Advances the progress record past them.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn of_next_rows(
        view: &dyn View,
        deployment: &Deployment,
        mark: &mut Mark,
        most: usize,
    ) -> Result<Self, ViewError> {
        let mut cells = Vec::new();
        let last = mark.last_built.clone();
        for (name, declared) in &deployment.manifest.derived {
            let Materialize::Each(table) = &declared.materialize else {
                continue;
            };
            let after = match &last {
                Some((at, _)) if name < at => continue,
                Some((at, id)) if name == at => Some(id.as_str()),
                _ => None,
            };
            for id in rows_after(view, table, after, most - cells.len())? {
                cells.push(CellId::of_row(name, &id));
                mark.last_built = Some((name.clone(), id));
            }
            if cells.len() >= most {
                break;
            }
        }
        mark.built += cells.len() as u64;
        mark.all_built = cells.len() < most;
        Ok(Self(cells))
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The ids of a table's rows after a given id, in order.
fn rows_after(
    view: &dyn View,
    table: &str,
    after: Option<&str>,
    most: usize,
) -> Result<Vec<String>, ViewError> {
    let range = KeyRange::of_prefix(&record::table_prefix(table));
    let after = after.map(|id| record::row_key(table, id));
    let from = match &after {
        Some(key) => Bound::Excluded(&key[..]),
        None => range.from.as_ref().map(Vec::as_slice),
    };
    let to = range.to.as_ref().map(Vec::as_slice);
    let mut found = Vec::new();
    if most == 0 {
        return Ok(found);
    }
    view.scan(Space::Data, from, to, Direction::Forward, &mut |key, _| {
        if key.ends_with(ROW_TAIL) {
            found.extend(record::id_of_row_key(key).map(str::to_owned));
        }
        found.len() < most
    })?;
    Ok(found)
}
