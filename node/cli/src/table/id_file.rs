//! The file that `--save-ids` writes and `--map-ids` reads. Each line is a JSON array of a row's id
//! in the imported file and its new id. A later line replaces an earlier one.

use std::{
    collections::HashMap,
    fs::{File, OpenOptions},
    io::{BufReader, Write},
    path::{Path, PathBuf},
};

use serde_json::json;

use crate::Failure;

/// New ids by old id.
pub(super) type IdMap = HashMap<String, String>;

pub(super) fn read(path: &Path) -> Result<IdMap, String> {
    let name = path.display();
    let file = File::open(path).map_err(|why| format!("cannot read {name}: {why}"))?;
    let lines = serde_json::Deserializer::from_reader(BufReader::new(file));
    let pairs = lines
        .into_iter::<(String, String)>()
        .collect::<Result<IdMap, _>>();
    pairs.map_err(|why| {
        format!(
            "{name} is not a file that --save-ids wrote; see its line {}",
            why.line()
        )
    })
}

pub(super) struct IdWriter {
    file: File,
    path: PathBuf,
}

impl IdWriter {
    /// Appends, so that an import that continues with `--from-line` keeps the earlier ids.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        if path.exists() {
            read(path).map_err(Failure::here)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(path);
        Ok(Self {
            file: file.map_err(|why| unwritten(path, &why))?,
            path: path.to_owned(),
        })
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
