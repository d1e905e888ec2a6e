//! `flower export --table`: writes a table as CSV, page by page.

use std::{
    io::{self, IsTerminal, Write},
    path::Path,
};

use flower_api::{manifest::Table, wire::ReadClass};
use indicatif::ProgressBar;
use serde_json::{Map, Value, json};

use super::{Remote, cell, counted, remote::PageRequest};
use crate::{Failure, Output, PartitionTarget, export::Target, print};

const PAGE_ROWS: u64 = 1_000;
/// Extensions that promise another format than CSV.
const OTHER_FORMATS: [&str; 6] = ["json", "jsonl", "ndjson", "tsv", "xlsx", "gz"];

pub(crate) struct Export<'a> {
    pub table: &'a str,
    pub file: &'a Path,
    pub read: ReadClass,
    pub bom: bool,
}

impl Export<'_> {
    pub async fn run(&self, at: &PartitionTarget, output: Output) -> Result<(), Failure> {
        let (name, file) = (self.table, self.file.display());
        let extension = self.file.extension().unwrap_or_default();
        if OTHER_FORMATS
            .iter()
            .any(|other| extension.eq_ignore_ascii_case(other))
        {
            let why = format!("cannot write {file}: a table is exported as CSV; use a .csv file");
            return Err(Failure::here(why));
        }
        let remote = Remote::new(at)?;
        let table = remote.table(name).await?;
        let stdout = self.file == Path::new("-");
        let mut out = Target::open(self.file, stdout)?;
        let rows = self.copy(&remote, &table, &mut out.file).await?;
        out.keep().map_err(|e| self.unwritten(&e))?;
        match output {
            _ if stdout => {}
            Output::Json => print::json(&json!({
                "table": name, "file": file.to_string(), "rows": rows,
            }))?,
            Output::Text => {
                let rows = counted(rows, "row");
                print::line(format!("exported {rows} of {name} to {file}"));
            }
        }
        Ok(())
    }

    async fn copy(
        &self,
        remote: &Remote,
        table: &Table,
        out: &mut impl Write,
    ) -> Result<u64, Failure> {
        let terminal = self.file == Path::new("-") && io::stdout().is_terminal();
        let mut write = |line: &str| {
            let written = match terminal {
                true => writeln!(out, "{}", print::printable(line)),
                false => writeln!(out, "{line}"),
            };
            written.map_err(|e| self.unwritten(&e))
        };
        let start = if self.bom { "\u{feff}id" } else { "id" };
        let fields = table.fields.iter().map(|(name, _)| name.as_str());
        write(
            &[start]
                .into_iter()
                .chain(fields)
                .collect::<Vec<_>>()
                .join(","),
        )?;
        let mut request = PageRequest {
            table: self.table,
            cursor: None,
            size: PAGE_ROWS,
            desc: false,
        };
        let bar = match terminal {
            true => ProgressBar::hidden(),
            false => ProgressBar::new_spinner(),
        };
        let mut rows = 0;
        loop {
            let page = remote.page(&mut request, self.read).await?;
            for row in &page.rows {
                write(&line(table, row)?)?;
            }
            rows += page.rows.len() as u64;
            bar.set_message(format!("exporting: {rows} rows"));
            request.cursor = page.cursor;
            if request.cursor.is_none() {
                return Ok(rows);
            }
        }
    }

    fn unwritten(&self, error: &io::Error) -> Failure {
        if error.kind() == io::ErrorKind::BrokenPipe {
            std::process::exit(print::READER_GONE);
        }
        Failure::here(format!("cannot write {}: {error}", self.file.display()))
    }
}

fn line(table: &Table, row: &Map<String, Value>) -> Result<String, Failure> {
    if let Some(new) = row
        .keys()
        .find(|key| *key != "id" && table.field(key).is_none())
    {
        return Err(Failure::here(format!(
            "a deployment added the field '{new}' during the export; run it again"
        )));
    }
    let id = row.get("id").and_then(Value::as_str).unwrap_or_default();
    let mut line = id.to_owned();
    for (name, ty) in &table.fields {
        line.push(',');
        line += &cell::quote(&cell::format(ty, row.get(name)));
    }
    Ok(line)
}
