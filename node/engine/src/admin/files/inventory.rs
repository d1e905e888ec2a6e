//! Lists all files of a partition with their hashes: the live ones, and then those in the data that
//! it keeps for a restore or its undo.

use flower_api::plain;
use serde::{Deserialize, Serialize};

use super::{FileRow, PAGE_ROWS, Page, file_row, page};
use crate::{
    Space, View, ViewError,
    data::{range::ROW_TAIL, record},
    deploy::walk,
    partition::{
        Partition,
        restore::{Record, swap::spare_row_prefixes},
    },
};

const PAGE_BYTES: usize = 1 << 20;

/// The key after which a listing continues. Groups exchange these as postcard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilePosition {
    /// Among the live rows; empty at the start.
    Live(Vec<u8>),
    /// Among the staged and the replaced rows.
    Spare(Vec<u8>),
}

/// A file in an inventory.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedFile {
    /// Its row.
    pub row: FileRow,
    /// The hash of its bytes, if known.
    pub sha256: Option<String>,
}

/// Some of a partition's files.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct FileInventory {
    /// The files. There may be none before the last page.
    pub files: Vec<ListedFile>,
    /// `None` after the last page.
    pub next: Option<FilePosition>,
}

impl From<Page> for FileInventory {
    fn from(page: Page) -> Self {
        let rows = page.rows.into_iter();
        Self {
            files: rows.map(|row| ListedFile { row, sha256: None }).collect(),
            next: page.next.map(FilePosition::Live),
        }
    }
}

impl FileInventory {
    /// The files after a position.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn read(
        group: &dyn View,
        partition: &Partition,
        position: &FilePosition,
    ) -> Result<Self, ViewError> {
        let prefixes = match partition.is_root() {
            true => Vec::new(),
            false => spare_row_prefixes(&Record::of(group, partition)?, partition),
        };
        let after = match position {
            FilePosition::Live(after) => after,
            FilePosition::Spare(after) => return Self::spare(group, &prefixes, after),
        };
        let view = partition.within(group);
        let mut inventory = Self::from(page(&view, after)?);
        for ListedFile { row, sha256 } in &mut inventory.files {
            let value = view.get(Space::Data, &record::row_key(&row.table, &row.id))?;
            *sha256 = value.and_then(|value| hash_of(&value));
        }
        if inventory.next.is_none() && !prefixes.is_empty() {
            inventory.next = Some(FilePosition::Spare(Vec::new()));
        }
        Ok(inventory)
    }

    fn spare(group: &dyn View, prefixes: &[Vec<u8>], after: &[u8]) -> Result<Self, ViewError> {
        let mut inventory = Self::default();
        for prefix in prefixes {
            let from: &[u8] = match after {
                _ if after.starts_with(prefix) => after,
                _ if after > &prefix[..] => continue,
                _ => &[],
            };
            let is_row = |key: &[u8]| key.ends_with(ROW_TAIL);
            let limits = (PAGE_ROWS, PAGE_BYTES);
            let chunk = walk::scan_chunk(group, Space::Meta, prefix, from, limits, &is_row)?;
            let mut last = chunk.last;
            for (key, value) in &chunk.found {
                let mut parts = key[prefix.len()..].split(|byte| *byte == 0);
                let table = parts.next().unwrap_or_default();
                match file_row(&String::from_utf8_lossy(table), key, value) {
                    Some(row) => inventory.files.push(ListedFile {
                        row,
                        sha256: hash_of(value),
                    }),
                    // The table holds no files, so the next page starts after it.
                    None => last = last.max(Some([prefix, table, b"\x01"].concat())),
                }
            }
            if !chunk.end {
                inventory.next = last.map(FilePosition::Spare);
                break;
            }
        }
        Ok(inventory)
    }
}

fn hash_of(value: &[u8]) -> Option<String> {
    let row = plain::object(record::body(value)?).ok()?;
    Some(row.get("sha256")?.as_str()?.to_owned())
}
