//! `flower import`: verifies a whole export, then sends it in batches. Every step is safe to retry,
//! so a lost response or a leader change only delays the import.

mod application;
mod expired;
mod unchanged;

use std::{
    fs::File,
    io::{BufRead, Read, Seek},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    PartitionId, Revision,
    admin::{ActiveDeployment, Endpoint, Preconditions},
    export::{Import, Imported, PAGE_BYTES, Step},
    wire::code,
};
use flower_runtime::host::text;
use indicatif::ProgressBar;
use serde::Serialize;

use super::{
    Failure, Output, PartitionTarget,
    admin_client::AdminClient,
    expiry::ExpiryGuard,
    export::{
        Summary,
        check::{Check, VerifiedExport, kind},
        style,
    },
    print, progress, table,
};
pub(super) use unchanged::Unchanged;

/// The initial number of rows whose derived values are evaluated per step.
const BUILD_ROWS: u64 = 256;
/// How long to retry a node that was never reached.
const REACH: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// An export file or, with --table, a file of rows; optionally gzipped; - for standard input.
    file: PathBuf,
    /// Insert the rows of a CSV, TSV, JSON or JSON Lines file into this table.
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Timeout for each import step, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u64,
    /// Let an export that goes into the default partition replace the cluster's application, with
    /// its access rules.
    #[arg(long, conflicts_with = "table")]
    replace_application: bool,
    /// Import a salvage export although it lacks records.
    #[arg(long, conflicts_with = "table")]
    accept_incomplete: bool,
    #[command(flatten)]
    expiry: ExpiryGuard,
    #[command(flatten)]
    at: PartitionTarget,
    #[command(flatten)]
    write: table::import::WriteArgs,
    #[command(flatten)]
    read: table::read::Options,
}

pub(super) async fn import(args: ImportArgs, output: Output) -> Result<(), Failure> {
    if let Some(table) = &args.table {
        let import = table::import::Import {
            table,
            file: &args.file,
            read: &args.read,
            write: &args.write,
            expiry: args.expiry,
            timeout: Duration::from_secs(args.timeout),
        };
        return import.run(&args.at, output).await;
    }
    let mut file = opened(&args.file)?;
    let unchanged = Unchanged::since_now(&file).map_err(|why| bad(&args.file, why))?;
    let whole = look(&args.file, &mut file)?;
    if !whole.end.skipped.is_empty() && !args.accept_incomplete {
        let gaps = whole.end.skipped.join("; ");
        return Err(Failure::refused(format!(
            "nothing was changed: the file is a salvage export that lacks records of table {}. To \
             accept that, pass --accept-incomplete",
            print::printable(&gaps)
        )));
    }
    let (client, at) = args.at.client()?;
    let mut sender = Sender {
        replaces: None,
        client,
        at,
        import: whole.end.sha256.clone(),
        unchanged,
        retry_limit: Duration::from_secs(args.timeout),
        bar: ProgressBar::new_spinner().with_style(style()),
    };
    let partition = args.at.partition();
    let bundle = application::read_bundle(&file).map_err(|error| bad(&args.file, error))?;
    let mut before = None;
    if let Some(bundle) = bundle.as_ref().filter(|_| partition == PartitionId::ROOT) {
        before = application::replaced(&sender, bundle, args.replace_application).await?;
        sender.replaces = before.as_ref().map(|active| active.revision);
    }
    let (client, at) = (&sender.client, &sender.at);
    let expiry = check_expiry(&args, &sender, bundle, &file).await?;
    sender.send_all(&args.file, file, &whole).await?;
    let unordered = application::unordered_migrations(client, at).await;
    sender.step(&Step::Finish(whole.end.counts), "").await?;
    sender.bar.finish_and_clear();
    let warning = after_import(&sender, &partition, before, unordered).await;
    if let Some(warning) = &warning {
        print::error_line(format_args!("warning: {warning}"));
    }
    let warning = application::join(expiry, warning);
    let summary = Summary::new(&args.file, &whole);
    match output {
        Output::Json => print::json(&ImportReport { summary, warning }),
        Output::Text => summary.show("imported", output),
    }
}

/// Fails if rows would expire under a new rule, unless that is accepted. Returns the printed warnings.
async fn check_expiry(
    args: &ImportArgs,
    sender: &Sender,
    bundle: Option<flower_api::export::Bundle>,
    file: &File,
) -> Result<Option<String>, Failure> {
    let expired = expired::count(sender, &args.at.partition(), bundle, &args.file, file).await?;
    let [newly, due] =
        [expired.newly, expired.due].map(|rows| rows.warning("the import has finished"));
    args.expiry.check(newly.as_deref())?;
    if let Some(due) = &due {
        print::error_line(format_args!("warning: {due}"));
    }
    Ok(application::join(newly, due))
}

/// Waits for a named partition to catch up, and returns the warnings about the result.
async fn after_import(
    sender: &Sender,
    partition: &str,
    replaced: Option<ActiveDeployment>,
    unordered: Option<String>,
) -> Option<String> {
    let (client, at) = (&sender.client, &sender.at);
    let imported = requests::GetDeployment.send(client, at, &()).await;
    let files = match imported
        .ok()
        .flatten()
        .is_none_or(|active| active.manifest.files.is_empty())
    {
        true => None,
        false => crate::files::after_import(client, at, partition).await,
    };
    let warning = if partition == PartitionId::ROOT {
        application::after_root_import(client, at, replaced.map(|active| active.hash)).await
    } else {
        let switch = application::after_named_import(client, at, partition, sender.retry_limit);
        let warning = progress::with_spinner("deploying the cluster's application", switch).await;
        application::join(warning, unordered)
    };
    application::join(warning, files)
}

#[derive(Serialize)]
struct ImportReport<'a> {
    #[serde(flatten)]
    summary: Summary<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

fn bad(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::here(format!("cannot import {}: {why}", path.display()))
}

/// Opens a file for repeated reading. Standard input and pipes are copied to a temporary file.
pub(super) fn opened(path: &Path) -> Result<File, Failure> {
    if path == Path::new("-") {
        return spooled(path, std::io::stdin().lock());
    }
    let mut file = File::open(path).map_err(|e| bad(path, e))?;
    match file.rewind() {
        Ok(()) => Ok(file),
        Err(_) => spooled(path, file),
    }
}

fn spooled(path: &Path, mut input: impl Read) -> Result<File, Failure> {
    let folder = std::env::temp_dir();
    let kept = tempfile::tempfile_in(&folder).and_then(|mut file| {
        std::io::copy(&mut input, &mut file)?;
        file.rewind()?;
        Ok(file)
    });
    let why = |e| {
        format!(
            "cannot make a temporary copy in {}: {e}; set TMPDIR to a directory with enough space",
            folder.display()
        )
    };
    kept.map_err(|e| bad(path, why(e)))
}

/// Verifies the whole file before sending anything, so that a damaged export is not partly
/// imported.
fn look(path: &Path, file: &mut File) -> Result<VerifiedExport, Failure> {
    let bad = |why: String| bad(path, why);
    let mut check = Check::default();
    let mut piece = vec![0; 1 << 20];
    let mut decoded = text::stream(&*file).map_err(|e| bad(e.to_string()))?;
    loop {
        match decoded.read(&mut piece).map_err(|e| bad(e.to_string()))? {
            0 => break,
            n => check.take(&piece[..n]).map_err(bad)?,
        }
    }
    drop(decoded);
    file.rewind().map_err(|e| bad(e.to_string()))?;
    check.finish().map_err(bad)
}

struct Sender {
    client: AdminClient,
    at: Endpoint,
    import: String,
    /// The deployment that the user lets it replace.
    replaces: Option<Revision>,
    unchanged: Unchanged,
    retry_limit: Duration,
    bar: ProgressBar,
}

/// Lines that are sent together.
#[derive(Default)]
struct LineBatch {
    lines: Vec<String>,
    bytes: usize,
}

impl Sender {
    /// Runs all steps but the last.
    async fn send_all(
        &self,
        path: &Path,
        file: File,
        whole: &VerifiedExport,
    ) -> Result<(), Failure> {
        let unread =
            |e: std::io::Error| Failure::here(format!("cannot read {}: {e}", path.display()));
        // The same lines that `Check` verified: trimmed, and without blank ones.
        let mut lines = text::stream(file)
            .map_err(unread)?
            .lines()
            .map(|line| line.map(|line| line.trim_ascii().to_owned()))
            .filter(|line| !line.as_ref().is_ok_and(String::is_empty));
        let mut next = || lines.next().transpose().map_err(unread);
        let second = next().and_then(|_| next());
        if !self.unchanged.holds() {
            return Err(bad(
                path,
                "the file changed after it was validated; nothing was written",
            ));
        }
        let second = second?.unwrap_or_default();
        let bundle = if kind(second.as_bytes()) == "bundle" {
            second.as_str()
        } else {
            ""
        };
        let begin = Step::Begin(whole.header.clone());
        let mut done = self.step(&begin, bundle).await?;
        let (mut page, mut seen) = (LineBatch::default(), 0);
        let mut first = bundle.is_empty().then(|| second.clone());
        while let Some(line) = first.take().map(Ok).or_else(|| next().transpose()) {
            let line = line.or_else(|failure| self.check_file(&done).and(Err(failure)))?;
            let kind = kind(line.as_bytes());
            if kind == "root" && !done.all_built {
                done = self.flush(&mut page, done).await?;
                done = self.build(done).await?;
            }
            if !["row", "receipt", "root"].contains(&kind) {
                continue;
            }
            seen += 1;
            if seen <= done.written.imported() {
                continue;
            }
            page.bytes += line.len() + 1;
            page.lines.push(line);
            if page.bytes >= PAGE_BYTES {
                done = self.flush(&mut page, done).await?;
            }
        }
        done = self.flush(&mut page, done).await?;
        self.build(done).await?;
        Ok(())
    }

    /// Fails unless the lines that were read are those that were verified.
    fn check_file(&self, done: &Imported) -> Result<(), Failure> {
        if self.unchanged.holds() {
            return Ok(());
        }
        Err(Failure::here(format!(
            "the file changed after it was validated; {} of its original lines were written, and the \
             import is unfinished. To resume it, put the original back and run the same command",
            done.written.imported()
        )))
    }

    /// Sends a batch, and halves it if evaluating it exceeds the budget of one step.
    async fn flush(&self, page: &mut LineBatch, mut done: Imported) -> Result<Imported, Failure> {
        self.check_file(&done)?;
        let page = std::mem::take(page);
        let mut waiting = vec![&page.lines[..]];
        while let Some(lines) = waiting.pop() {
            if lines.is_empty() {
                continue;
            }
            let at = done.written.imported();
            let sent = self.step(&Step::Page { at }, &lines.join("\n")).await;
            match sent {
                Err(failure) if failure.is(code::BUDGET) && lines.len() > 1 => {
                    let (left, right) = lines.split_at(lines.len() / 2);
                    waiting.extend([right, left]);
                    continue;
                }
                other => done = other?,
            }
            let written = done.written.imported();
            self.bar.set_message(format!("importing: {written} lines"));
            self.bar.tick();
            if written == at && !done.finished {
                // Some of their roots are not evaluated yet, so repeat the step.
                waiting.push(lines);
            } else if written != at + lines.len() as u64 {
                return Err(Failure::here(
                    "another client is importing into this database; retry when it has finished",
                ));
            }
        }
        Ok(done)
    }

    /// Runs steps until the derived values of all rows are evaluated.
    async fn build(&self, mut done: Imported) -> Result<Imported, Failure> {
        let mut most = BUILD_ROWS;
        while !done.all_built {
            match self.step(&Step::Build { most }, "").await {
                Err(failure) if failure.is(code::BUDGET) && most > 1 => most /= 2,
                other => done = other?,
            }
            let built = done.built;
            self.bar
                .set_message(format!("evaluating derived values: {built}"));
            self.bar.tick();
        }
        Ok(done)
    }

    /// Runs one step, retrying transient errors.
    async fn step(&self, step: &Step, lines: &str) -> Result<Imported, Failure> {
        let call = Import {
            fence: Preconditions {
                deployment: self.replaces,
                ..Preconditions::default()
            },
            import: self.import.clone(),
            step: step.clone(),
        };
        // Report a wrong address soon.
        let reach = match step {
            Step::Begin(_) => REACH,
            _ => self.retry_limit,
        };
        let send = || self.client.import(&self.at, &call, lines);
        Ok(crate::poll::retrying(reach, self.retry_limit, send).await?)
    }
}
