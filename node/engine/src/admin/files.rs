//! Reads what the upkeep of the file store needs to know of a partition: the objects that its rows
//! refer to, and those that none does.

pub mod inventory;
pub mod sweep;

use flower_api::{files::OBJECT, plain};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    Space, View, ViewError,
    data::{
        codec,
        files::{FileUsage, size_of_file},
        key::meta,
        record,
    },
    deploy::{self, walk},
    partition::{Partition, catalog::State, restore},
};

const PAGE_ROWS: usize = 200;

/// The row of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    /// Its table.
    pub table: String,
    /// Its id.
    pub id: String,
    /// The key of its object.
    pub object: String,
    /// The size of that.
    pub size: u64,
}

/// Some of a partition's files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The files.
    pub rows: Vec<FileRow>,
    /// Where the next page starts; `None` after the last.
    pub next: Option<Vec<u8>>,
}

/// Objects that no row refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unused {
    /// Changes with everything that can bring a deleted row back, such as a restore or an import.
    /// While it stays the same, only an upload that is still running can give these objects a row.
    pub generation: String,
    /// Their keys.
    pub objects: Vec<String>,
}

/// The sizes of a partition's files; `None` if it has none.
///
/// # Errors
/// If the state cannot be read.
pub fn stored_bytes(view: &dyn View) -> Result<Option<u64>, ViewError> {
    let usage = FileUsage::decode(view.get(Space::Meta, meta::FILE_USAGE)?)?;
    Ok((usage.files > 0).then_some(usage.bytes))
}

/// The next files of a partition. `after` is empty for the first page.
///
/// # Errors
/// If the state cannot be read.
pub fn page(view: &dyn View, after: &[u8]) -> Result<Page, ViewError> {
    let mut page = Page::default();
    if stored_bytes(view)?.is_none() {
        return Ok(page);
    }
    let deployment = deploy::current(view)?;
    for table in deployment.iter().flat_map(|one| one.manifest.files.keys()) {
        let prefix = record::table_prefix(table);
        let from: &[u8] = match after {
            _ if after.starts_with(&prefix) => after,
            _ if after > &prefix[..] => continue,
            _ => &[],
        };
        let chunk = walk::rows(view, table, from, PAGE_ROWS - page.rows.len())?;
        for (key, value) in &chunk.found {
            let row = file_row(table, key, value);
            let damaged = || ViewError(format!("a row of table {table} is corrupt"));
            page.rows.push(row.ok_or_else(damaged)?);
        }
        if !chunk.end {
            page.next = Some(chunk.last.unwrap_or(prefix));
            break;
        }
    }
    Ok(page)
}

fn file_row(table: &str, key: &[u8], value: &[u8]) -> Option<FileRow> {
    let row = plain::object(record::body(value)?).ok()?;
    Some(FileRow {
        table: table.to_owned(),
        id: record::id_of_row_key(key)?.to_owned(),
        object: row.get(OBJECT)?.as_str()?.to_owned(),
        size: size_of_file(&row),
    })
}

/// Those of `objects` that no row of a partition refers to. The inner error says why its rows do
/// not tell that at present.
///
/// # Errors
/// If the state cannot be read.
pub fn unused(
    group: &dyn View,
    partition: &Partition,
    objects: &[String],
) -> Result<Result<Unused, &'static str>, ViewError> {
    let view = partition.within(group);
    let mut generation = Sha256::new();
    if !partition.is_root() {
        let tenancy = partition.tenancy(group)?;
        let Some(tenancy) = tenancy.filter(|one| matches!(one.state, State::Active(_))) else {
            return Ok(Err("it is being moved, restored or deleted"));
        };
        let restores = restore::Record::of(group, partition)?;
        if restores.staged.is_some() || restores.kept.is_some() {
            return Ok(Err("it holds data for a restore or its undo"));
        }
        generation.update(tenancy.epoch.to_be_bytes());
        generation.update(tenancy.revision.0.to_be_bytes());
    }
    if view.get(Space::Meta, meta::IMPORTING)?.is_some() {
        return Ok(Err("an import is in progress"));
    }
    for record in [
        view.get(Space::Meta, meta::RESTORE)?,
        view.get(Space::Meta, meta::IMPORTED)?,
        group.get(Space::Meta, meta::REJOINED)?,
    ] {
        generation.update(Sha256::digest(record.unwrap_or_default()));
    }
    let mut objects = objects.to_vec();
    let deployment = deploy::current(&view)?;
    for deployment in deployment.iter() {
        for table in deployment.manifest.files.keys() {
            let index = record::index_prefix(table, deployment.stored_index(table, OBJECT));
            objects = not_in_index(&view, &index, objects)?;
        }
    }
    Ok(Ok(Unused {
        generation: hex::encode(&generation.finalize()[..16]),
        objects,
    }))
}

fn not_in_index(
    view: &dyn View,
    index: &[u8],
    objects: Vec<String>,
) -> Result<Vec<String>, ViewError> {
    let mut absent = Vec::new();
    for object in objects {
        let mut prefix = index.to_vec();
        codec::push_text(&mut prefix, &object);
        let entries = walk::scan_chunk(view, Space::Index, &prefix, &[], (1, 1), &|_| true)?;
        if entries.found.is_empty() {
            absent.push(object);
        }
    }
    Ok(absent)
}
