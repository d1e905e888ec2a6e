//! `flower export`: streams a database to a file, which appears only once it is complete.

pub(super) mod check;

use std::{
    fs::File,
    io::{BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::AdminError,
    export::{Counts, Header},
    wire::ReadClass,
};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::{Failure, Output, PartitionTarget, print, progress::with_spinner, table};
use check::{Check, VerifiedExport};

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// The file to write; `-` for standard output. With --tables, the directory to create.
    file: PathBuf,
    /// Export only the rows of this table, as CSV.
    #[arg(long, value_name = "NAME", conflicts_with = "cells")]
    table: Option<String>,
    /// Export only the rows of these tables, as one JSON Lines file each, for DuckDB or PostgreSQL.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        conflicts_with_all = ["table", "bom", "cells", "salvage"]
    )]
    tables: Vec<String>,
    /// Export the --tables of every partition.
    #[arg(long, requires = "tables", conflicts_with_all = ["table", "bom", "cells", "salvage"])]
    all_partitions: bool,
    /// Export tables although one is missing from a partition, or is being migrated or imported.
    #[arg(long, conflicts_with_all = ["cells", "salvage"])]
    accept_incomplete: bool,
    /// With --table or --tables, how long to retry a partition or group that is unavailable.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, conflicts_with_all = ["cells", "salvage"])]
    timeout: u64,
    /// Start the CSV with a byte order mark, which Excel needs to recognize UTF-8.
    #[arg(long, requires = "table")]
    bom: bool,
    /// Include materialized derived values for verification; an import ignores them.
    #[arg(long)]
    cells: bool,
    /// Export what is still readable from a damaged state file, and list what is not.
    #[arg(long, conflicts_with = "table")]
    salvage: bool,
    /// Read class: fresh, local, 'bounded; ms=AGE' or 'session; min=REVISION'. Use 'local' if the
    /// cluster has no leader.
    #[arg(long, value_name = "CLASS", default_value = "fresh")]
    read: ReadClass,
    #[command(flatten)]
    at: PartitionTarget,
}

/// The summary of an export or import.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary<'a> {
    file: &'a Path,
    #[serde(flatten)]
    header: &'a Header,
    #[serde(flatten)]
    counts: Counts,
    bytes: u64,
    sha256: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    skipped: &'a [String],
}

impl<'a> Summary<'a> {
    pub(super) fn new(file: &'a Path, whole: &'a VerifiedExport) -> Self {
        Self {
            file,
            header: &whole.header,
            counts: whole.end.counts,
            bytes: whole.bytes,
            sha256: &whole.end.sha256,
            skipped: &whole.end.skipped,
        }
    }

    /// Prints the summary. `done` starts the human-readable line.
    pub(super) fn show(&self, done: &str, output: Output) -> Result<(), Failure> {
        if output == Output::Json {
            return print::json(self);
        }
        let Counts {
            rows,
            receipts,
            roots,
            cells,
        } = self.counts;
        print::line(format_args!(
            "{done} {}: revision {}, {rows} rows, {receipts} receipts, {roots} roots, {cells} \
             cells, {}",
            self.file.display(),
            self.header.revision,
            print::bytes(self.bytes)
        ));
        Ok(())
    }
}

pub(super) async fn export(args: ExportArgs, output: Output) -> Result<(), Failure> {
    if !args.tables.is_empty() {
        let export = table::dataset::Export {
            tables: (args.tables.iter().map(|name| name.trim().to_owned())).collect(),
            directory: &args.file,
            all_partitions: args.all_partitions,
            accept_incomplete: args.accept_incomplete,
            read: args.read,
            timeout: Duration::from_secs(args.timeout),
        };
        return export.run(&args.at, output).await;
    }
    if let Some(table) = &args.table {
        let export = table::export::Export {
            table,
            file: &args.file,
            read: args.read,
            bom: args.bom,
            accept_incomplete: args.accept_incomplete,
            timeout: Duration::from_secs(args.timeout),
        };
        export.run(&args.at, output).await?;
        warn_of_unchecked_damage(&args.at).await;
        return Ok(());
    }
    let (client, at) = args.at.client()?;
    let stdout = args.file == Path::new("-");
    let mut out = Target::open(&args.file, stdout)?;
    let parameters = format!("cells={}&salvage={}", args.cells, args.salvage);
    let opening = client.export(&at, &parameters, args.read);
    let mut chunks = with_spinner("requesting the export", opening).await?;
    let mut check = Check::default();
    let bar = ProgressBar::new_spinner().with_style(style());
    let unwritten =
        |e: std::io::Error| Failure::here(format!("cannot write {}: {e}", args.file.display()));
    loop {
        let next = chunks.next().await.map_err(|why| AdminError::Unreachable {
            endpoint: at.0.clone(),
            why: format!("the export was interrupted: {why}"),
        })?;
        let Some(bytes) = next else { break };
        check.take(&bytes).map_err(|why| broken(&why))?;
        out.file.write_all(&bytes).map_err(unwritten)?;
        let (rows, bytes) = (check.rows(), print::bytes(check.bytes()));
        bar.set_message(format!("exporting: {rows} rows, {bytes}"));
        bar.tick();
    }
    bar.finish_and_clear();
    let whole = check.finish().map_err(|why| broken(&why))?;
    out.keep().map_err(unwritten)?;
    for gap in &whole.end.skipped {
        eprintln!("warning: left out unreadable records of table {gap}");
    }
    if args.salvage {
        warn_of_unchecked_damage(&args.at).await;
    }
    match stdout {
        // Standard output holds the export itself.
        true => Ok(()),
        false => Summary::new(&args.file, &whole).show("exported to", output),
    }
}

/// The export is complete by now, so a failure to ask is ignored.
async fn warn_of_unchecked_damage(target: &PartitionTarget) {
    let Ok((client, at)) = target.client() else {
        return;
    };
    let report = requests::GetReport
        .send(&client.in_partition(None), &at, &())
        .await;
    let integrity = report.ok().and_then(|report| report.integrity);
    if integrity.is_some_and(|one| one.damage.is_some() && !one.checksums) {
        eprintln!(
            "warning: the node's state file is damaged and has no page checksums, so any exported \
             value may be wrong"
        );
    }
}

/// The style of a progress spinner with a counter.
pub(super) fn style() -> ProgressStyle {
    ProgressStyle::default_spinner()
}

fn broken(why: &str) -> Failure {
    let advice = if why.contains("--salvage") {
        ""
    } else {
        "; try again"
    };
    Failure::here(format!("the export is incomplete: {why}{advice}"))
}

/// An export's destination. A file is written under a temporary name until it is complete.
pub(super) struct Target {
    pub file: BufWriter<Box<dyn Write>>,
    /// The temporary and final paths; `None` for standard output.
    names: Option<(PathBuf, PathBuf)>,
}

impl Target {
    pub fn open(file: &Path, stdout: bool) -> Result<Self, Failure> {
        if stdout {
            return Ok(Self {
                file: BufWriter::new(Box::new(std::io::stdout())),
                names: None,
            });
        }
        let mut part = file.as_os_str().to_owned();
        part.push(".part");
        let part = PathBuf::from(part);
        let opened = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o660)
            .open(&part)
            // Replacing a private file must not make it readable by others.
            .and_then(|new| match std::fs::metadata(file) {
                Ok(old) => new.set_permissions(old.permissions()).map(|()| new),
                Err(_) => Ok(new),
            })
            .map_err(|e| Failure::here(format!("cannot write {}: {e}", part.display())))?;
        Ok(Self {
            file: BufWriter::new(Box::new(opened)),
            names: Some((part, file.to_owned())),
        })
    }

    pub fn keep(mut self) -> std::io::Result<()> {
        self.file.flush()?;
        let Some((part, file)) = self.names.take() else {
            return Ok(());
        };
        File::open(&part)?.sync_all()?;
        std::fs::rename(part, file)
    }
}

impl Drop for Target {
    /// Removes an incomplete file.
    fn drop(&mut self) {
        if let Some((part, _)) = self.names.take() {
            let _ = std::fs::remove_file(part);
        }
    }
}
