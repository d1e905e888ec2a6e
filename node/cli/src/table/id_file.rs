//! The file that `--save-ids` writes and `--map-ids` reads. Its first line names the partition and
//! the table. Each other line is a JSON array of a row's id in the imported file and its new id. A
//! later line replaces an earlier one.

use std::{
    collections::HashMap,
    fs::{File, OpenOptions},
    io::{BufReader, Write},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use serde_json::{Deserializer, de::IoRead, json};

use crate::Failure;

/// New ids by old id.
pub(super) type IdMap = HashMap<String, String>;

/// The table whose ids a file holds. In any other, they mean different rows.
#[derive(Serialize, Deserialize, PartialEq)]
pub(super) struct Origin {
    partition: String,
    table: String,
}

impl Origin {
    pub fn new(partition: &str, table: &str) -> Self {
        Self {
            partition: partition.to_owned(),
            table: table.to_owned(),
        }
    }

    /// Fails unless the file holds ids of this table.
    pub fn check(&self, path: &Path) -> Result<(), Failure> {
        match open(path).map_err(Failure::here)? {
            (found, _) if found == *self => Ok(()),
            (Self { partition, table }, _) => Err(Failure::here(format!(
                "{} holds the ids of table {table} in partition '{partition}', not of {} in '{}'; \
                 use a separate file for each, and check --partition",
                path.display(),
                self.table,
                self.partition
            ))),
        }
    }
}

type Lines = Deserializer<IoRead<BufReader<File>>>;

fn open(path: &Path) -> Result<(Origin, Lines), String> {
    let file = File::open(path).map_err(|why| format!("cannot read {}: {why}", path.display()))?;
    let mut lines = Deserializer::from_reader(BufReader::new(file));
    let origin = Origin::deserialize(&mut lines).map_err(|why| foreign(path, &why))?;
    Ok((origin, lines))
}

fn foreign(path: &Path, why: &serde_json::Error) -> String {
    format!(
        "{} is not a file that --save-ids wrote; see its line {}",
        path.display(),
        why.line()
    )
}

pub(super) fn read(path: &Path) -> Result<IdMap, String> {
    let pairs = open(path)?.1.into_iter::<(String, String)>();
    (pairs.collect::<Result<IdMap, _>>()).map_err(|why| foreign(path, &why))
}

pub(super) struct IdWriter {
    file: File,
    path: PathBuf,
}

impl IdWriter {
    /// Appends, so that an import that continues with `--from-line` keeps the earlier ids.
    pub fn open(path: &Path, origin: &Origin) -> Result<Self, Failure> {
        let is_new = !path.metadata().is_ok_and(|file| file.len() > 0);
        if !is_new {
            origin.check(path)?;
            read(path).map_err(Failure::here)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(path);
        let mut file = file.map_err(|why| unwritten(path, &why))?;
        if is_new {
            let line = format!("{}\n", json!(origin));
            (file.write_all(line.as_bytes())).map_err(|why| unwritten(path, &why))?;
        }
        let path = path.to_owned();
        Ok(Self { file, path })
    }

    pub fn write<'a>(
        &mut self,
        pairs: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> Result<(), Failure> {
        let mut lines = String::new();
        for pair in pairs {
            lines += &json!(pair).to_string();
            lines.push('\n');
        }
        let written = self.file.write_all(lines.as_bytes());
        written.map_err(|why| unwritten(&self.path, &why))
    }
}

fn unwritten(path: &Path, why: &std::io::Error) -> Failure {
    Failure::here(format!("cannot write {}: {why}", path.display()))
}
