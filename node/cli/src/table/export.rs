//! `flower export --table`: writes a snapshot of a table as CSV.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal, Write},
    path::Path,
    time::Duration,
};

use flower_api::{manifest::Table, plain, wire::ReadClass};
use indicatif::ProgressBar;
use serde_json::json;

use super::{
    Remote, cell, counted,
    dataset::{self, Decoder, SILENCE, Setback},
    remote::declared,
};
use crate::{Failure, Output, PartitionTarget, export::Target, print};

/// Extensions that promise another format than CSV.
const OTHER_FORMATS: [&str; 6] = ["json", "jsonl", "ndjson", "tsv", "xlsx", "gz"];

pub(crate) struct Export<'a> {
    pub table: &'a str,
    pub file: &'a Path,
    pub read: ReadClass,
    pub bom: bool,
    pub accept_incomplete: bool,
    pub timeout: Duration,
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
        let deployment = Remote::new(at)?.deployment().await?;
        let table = declared(&deployment, name)?;
        let stdout = self.file == Path::new("-");
        let mut out = Target::open(self.file, stdout)?;
        let rows = self
            .copy(at, (&deployment.hash, table), &mut out.file)
            .await?;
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
        target: &PartitionTarget,
        (bundle, table): (&str, &Table),
        out: &mut impl Write,
    ) -> Result<u64, Failure> {
        let terminal = self.file == Path::new("-") && io::stdout().is_terminal();
        let bar = match terminal {
            true => ProgressBar::hidden(),
            false => ProgressBar::new_spinner(),
        };
        let ((client, at), parameters) = (target.client()?, format!("tables={}", self.table));
        // Unlike a whole export, this one takes `_` by default.
        let client = client.in_partition(Some(target.chosen().cloned().unwrap_or_default()));
        let open = async || {
            client
                .export(&at, &parameters, self.read)
                .await
                .map_err(Setback::from)
        };
        let mut chunks = dataset::retrying(self.timeout, &bar, open).await?;
        let (partition, tables) = (target.partition(), BTreeSet::from([self.table.to_owned()]));
        let mut decoder = Decoder::new(&partition, &tables);
        let fields = table.fields.iter().map(|(name, _)| format!(",{name}"));
        let mut text = format!(
            "{}id{}\n",
            if self.bom { "\u{feff}" } else { "" },
            String::from_iter(fields)
        );
        loop {
            let next = tokio::time::timeout(SILENCE, chunks.next()).await;
            let next = next.map_err(|_| incomplete("the node has stopped sending"))?;
            let Some(chunk) = next.map_err(incomplete)? else {
                let rows = decoder.rows();
                return decoder.finish().map(|_| rows).map_err(incomplete);
            };
            let mut write = |id: &str, json: &str| {
                let line = line(table, id, json)?;
                text += &if terminal {
                    print::printable(&line)
                } else {
                    line
                };
                text.push('\n');
                Ok(0)
            };
            decoder.take_rows(&chunk, &mut write).map_err(incomplete)?;
            let Some(snapshot) = decoder.snapshot() else {
                continue;
            };
            if snapshot.bundle.as_deref() != Some(bundle) {
                return Err(Failure::here(
                    "the application was replaced as the export began; run it again",
                ));
            }
            dataset::check_complete(snapshot, self.accept_incomplete)?;
            out.write_all(std::mem::take(&mut text).as_bytes())
                .map_err(|e| self.unwritten(&e))?;
            bar.set_message(format!("exporting: {} rows", decoder.rows()));
        }
    }

    fn unwritten(&self, error: &io::Error) -> Failure {
        if error.kind() == io::ErrorKind::BrokenPipe {
            std::process::exit(print::READER_GONE);
        }
        Failure::here(format!("cannot write {}: {error}", self.file.display()))
    }
}

fn incomplete(why: impl std::fmt::Display) -> Failure {
    Failure::here(format!("the export is incomplete: {why}; run it again"))
}

fn line(table: &Table, id: &str, json: &str) -> Result<String, String> {
    let row = plain::object(json).map_err(|why| format!("row {id} is invalid: {why}"))?;
    let mut line = id.to_owned();
    for (name, ty) in &table.fields {
        line.push(',');
        line += &cell::quote(&cell::format(ty, row.get(name)));
    }
    Ok(line)
}
