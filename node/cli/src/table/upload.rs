//! Inserts rows in batches, and resumes from the receipts of an earlier run.
//!
//! The idempotency keys form a chain: the first derives from the table and the first row, and each
//! later one from the key and revision of the batch before it. A receipt lists the ids of its
//! batch, which gives the batch's size. Sending the same rows under its key then replays the
//! receipt, while different rows fail with `key-reused`. So no local state is needed, and the file
//! may be edited from the line where the import stopped.
//!
//! Rejected batches leave receipts too, so each link of the chain has numbered attempts. The node
//! also reports a batch as rejected once a restore has rolled it back.
//!
//! A changed flag or an edit near the start of the file starts a new chain. To notice that, an
//! import also leaves the receipt of an empty write under a key that derives from the file's path.
//!
//! Receipts expire. A stopped import therefore prints its position and its last batch as flags.

use std::{cell::Cell, cmp::Reverse, collections::VecDeque, path::Path, time::Duration};

use bytes::Bytes;
use flower_api::{
    admin::AdminError,
    wire::{Outcome, ReadClass, code},
};
use indicatif::ProgressBar;
use sha2::{Digest, Sha256};

use super::{
    Remote, counted,
    id_file::IdWriter,
    read::{Position, Rows},
    remote::{Inserted, PageRequest, Receipt, error_code, insertion},
    resume::{self, Batch, KEY_PREFIX},
};
use crate::{Failure, import::Unchanged};

/// Few enough that a receipt keeps all their ids.
const BATCH_ROWS: usize = 1_000;
/// No more rows are added to a batch of this size.
const BATCH_BYTES: usize = 256 << 10;
const MIN_BATCH_BYTES: usize = 16 << 10;
/// How long an interrupted import waits for the outcome of its last batch.
const GRACE: Duration = Duration::from_secs(3);
const ROLLED_BACK: &str = "a restore of the partition has rolled back some of these rows";
const INVALID_ROW: &str = "fault:invalid-row";
/// Errors that depend on the rows of a batch. Halving it avoids them or finds the row.
const BATCH_ERRORS: [&str; 9] = [
    INVALID_ROW,
    code::TOO_LARGE,
    code::BUDGET,
    code::INVALID_ARGS,
    code::MALFORMED,
    code::INTERNAL,
    code::DERIVED_REJECTED,
    code::DERIVED_CYCLE,
    code::DERIVED_DEPTH,
];

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Report {
    pub inserted: u64,
    pub already_imported: u64,
}

/// The rows of a file, as they are read for the second time.
pub(super) struct Validated<'a> {
    pub rows: Rows<'a>,
    pub unread: u64,
    pub file: Unchanged,
}

struct Pending {
    position: Position,
    json: String,
    /// Its id in the file, if ids are saved.
    id: Option<String>,
}

pub(super) struct Upload<'a> {
    remote: &'a Remote,
    table: &'a str,
    input: Validated<'a>,
    bar: ProgressBar,
    /// Whether to disregard earlier imports of the same rows.
    again: bool,
    /// The key that marks the file as imported, until this run has used it.
    file_key: Option<String>,
    pending: VecDeque<Pending>,
    /// The current link of the chain of keys.
    link: String,
    /// The last batch that was written.
    previous: Option<Batch>,
    /// The position after its last row.
    next: Option<Position>,
    /// Whether rows before that position have disappeared.
    has_gap: bool,
    /// Whether the receipts of an earlier run may have expired, until that has been checked.
    may_repeat: bool,
    /// Whether the user accepts that.
    appends: bool,
    /// Whether it has stopped because they do not.
    needs_append: bool,
    batch_rows: usize,
    /// Lowered when the node finds a batch too large.
    batch_bytes: usize,
    /// Whether the next batch may have been written, by this run or an earlier one.
    in_doubt: bool,
    report: Report,
    id_writer: Option<IdWriter>,
}

impl<'a> Upload<'a> {
    pub fn new(
        remote: &'a Remote,
        table: &'a str,
        input: Validated<'a>,
        again: bool,
        bar: ProgressBar,
    ) -> Self {
        Self {
            remote,
            table,
            input,
            bar,
            again,
            file_key: None,
            pending: VecDeque::new(),
            link: String::new(),
            previous: None,
            next: None,
            has_gap: false,
            may_repeat: !again,
            appends: again,
            needs_append: false,
            batch_rows: BATCH_ROWS,
            batch_bytes: BATCH_BYTES,
            in_doubt: false,
            report: Report::default(),
            id_writer: None,
        }
    }

    /// Refuses to start over if rows from this file have been imported before.
    pub fn guard_file(&mut self, path: &Path) {
        let name = digest(self.table, &path.to_string_lossy());
        self.file_key = Some(format!("import-file-{name}"));
    }

    /// Lets it add to a table that has rows.
    pub fn append(&mut self) {
        self.appends = true;
    }

    /// Continues the chain of keys after a batch that was written.
    pub fn continue_after(&mut self, batch: Batch) {
        self.link = digest(&batch.key, &batch.revision.to_string());
        self.previous = Some(batch);
    }

    /// Saves the new id of every row, including those that an earlier run has written.
    pub fn save_ids(&mut self, writer: IdWriter) {
        self.id_writer = Some(writer);
    }

    /// Writes all rows, or stops after the current batch once `interrupt` completes.
    pub async fn run(&mut self, interrupt: impl Future<Output = ()>) -> Result<Report, Failure> {
        let stop = Cell::new(false);
        let deadline = async {
            interrupt.await;
            stop.set(true);
            tokio::time::sleep(GRACE).await;
        };
        let result = tokio::select! {
            result = self.write_all(&stop) => result,
            () = deadline => Err(Failure::here("interrupted")),
        };
        result
            .map(|()| self.report)
            .map_err(|failure| self.stopped(failure))
    }

    async fn write_all(&mut self, stop: &Cell<bool>) -> Result<(), Failure> {
        self.fill(1)?;
        let Some(first) = self.pending.front() else {
            return Ok(());
        };
        match self.previous.clone() {
            Some(batch) => self.check_still_written(&batch).await?,
            None => self.link = digest(self.table, &first.json),
        }
        let mut free_attempt = None;
        while !self.pending.is_empty() {
            if stop.get() {
                return Err(Failure::here("interrupted"));
            }
            free_attempt = match free_attempt {
                None => self.resume().await?,
                Some(attempt) => self.write(attempt).await?.then_some(0),
            };
            if self.done() == 0 {
                self.check_new_file().await?;
                self.check_repeats().await?;
            } else if let Some(key) = self.file_key.take() {
                let (key, _) = self.file_mark(&key).await?;
                self.remote.insert(self.insertion(0), &key).await?;
            }
            self.fill(1)?;
        }
        Ok(())
    }

    /// Fails if the rows up to the batch of `--after-batch` are known to be gone.
    async fn check_still_written(&mut self, batch: &Batch) -> Result<(), Failure> {
        let receipt = self.remote.receipt(&batch.key).await?;
        self.may_repeat = receipt.is_none();
        let why = if receipt.is_some_and(|receipt| receipt.result.is_none()) {
            ROLLED_BACK
        } else if self.table_is_empty().await? {
            "the table is empty, so it lacks the earlier rows"
        } else {
            return Ok(());
        };
        self.has_gap = true;
        Err(Failure::refused(why))
    }

    /// Without receipts, a first import cannot be told from a late repetition.
    async fn check_repeats(&mut self) -> Result<(), Failure> {
        if !std::mem::take(&mut self.may_repeat) || self.appends || self.table_is_empty().await? {
            return Ok(());
        }
        let why = match self.previous {
            Some(_) => "the receipts of the stopped import have expired, so this run would repeat any rows that were written after that batch".to_owned(),
            None => format!(
                "{} already has rows. If an import of this file wrote some, and its receipts have \
                 expired (after 24 hours by default), this run would repeat them",
                self.table
            ),
        };
        self.needs_append = true;
        Err(Failure::refused(format!(
            "nothing was written: {why}. To add the rows, pass --append"
        )))
    }

    /// The first key for the file's mark that no restore has rolled back, and whether it is used.
    async fn file_mark(&self, file_key: &str) -> Result<(String, bool), AdminError> {
        let mut key = file_key.to_owned();
        let mut attempt = 0;
        loop {
            match self.remote.receipt(&key).await? {
                Some(Receipt { result: None, .. }) => attempt += 1,
                receipt => return Ok((key, receipt.is_some())),
            }
            key = format!("{file_key}-{attempt}");
        }
    }

    async fn check_new_file(&self) -> Result<(), Failure> {
        let Some(key) = self.file_key.as_ref().filter(|_| !self.again) else {
            return Ok(());
        };
        let (_, is_marked) = self.file_mark(key).await?;
        if !is_marked || self.table_is_empty().await? {
            return Ok(());
        }
        Err(Failure::here(
            "an earlier import of this file wrote different rows, because the file or the flags \
             have changed; pass --from-line LINE to insert the rows from a line on, or --again for all",
        ))
    }

    /// Adds the position and the way to resume to a failure.
    fn stopped(&self, failure: Failure) -> Failure {
        if self.needs_append {
            return failure;
        }
        let done = counted(self.done(), "row");
        let Some(position) = self.pending.front().map(|row| row.position).or(self.next) else {
            return failure.reworded(|why| format!("the import stopped after {done}: {why}"));
        };
        let resume = match &self.previous {
            _ if self.has_gap => {
                "run the command that began the import, without --again".to_owned()
            }
            Some(batch) => format!(
                "run the same command with {}",
                resume::flags(position, batch)
            ),
            None => "run the same command".to_owned(),
        };
        let advice = if self.in_doubt {
            format!(
                "Rows from there on may have been written. If you resume after their receipts have \
                 expired (24 hours by default), first look for them with `flower data {} --desc`.\n  ",
                self.table
            )
        } else if !BATCH_ERRORS.iter().any(|code| failure.is(code)) {
            String::new()
        } else if position.item.is_some() {
            "Correct or remove this row. ".to_owned()
        } else {
            format!("Correct this row, or add --skip-line {}. ", position.line)
        };
        failure.reworded(|why| {
            format!(
                "the import stopped at {position}, after {done}: {why}\n  \
                 {advice}To resume without duplicates, {resume}."
            )
        })
    }

    fn done(&self) -> u64 {
        self.report.inserted + self.report.already_imported
    }

    /// Reads ahead until this many batches are pending. Keeps no row of a file that has changed.
    fn fill(&mut self, batches: usize) -> Result<(), Failure> {
        if self.input.unread == 0 {
            return Ok(());
        }
        let before = self.pending.len();
        let why = match self.read_ahead(batches) {
            _ if !self.input.file.holds() => "the file changed after it was validated".to_owned(),
            Ok(()) => return Ok(()),
            Err(why) => format!("the file no longer reads as it was validated: {why}"),
        };
        self.pending.truncate(before);
        Err(Failure::here(format!(
            "{why}. The written rows are those of the original; put it back before you resume"
        )))
    }

    fn read_ahead(&mut self, batches: usize) -> Result<(), String> {
        let Validated { rows, unread, .. } = &mut self.input;
        let mut bytes: usize = self.pending.iter().map(|row| row.json.len()).sum();
        while *unread > 0
            && self.pending.len() < batches * BATCH_ROWS
            && bytes < batches * BATCH_BYTES
        {
            let row = rows.next().ok_or("it ends early")?;
            let row = row.map_err(|error| error.to_string())?;
            let json = row.json();
            bytes += json.len();
            *unread -= 1;
            self.pending.push_back(Pending {
                position: row.position,
                json,
                id: rows.take_id(),
            });
        }
        Ok(())
    }

    async fn table_is_empty(&self) -> Result<bool, AdminError> {
        let mut request = PageRequest {
            table: self.table,
            cursor: None,
            size: 1,
            desc: false,
            conditions: Vec::new(),
        };
        let page = self.remote.page(&mut request, ReadClass::Fresh).await?;
        Ok(page.rows.is_empty())
    }

    /// Skips the next batch if it is already written. Otherwise returns the first unused attempt.
    async fn resume(&mut self) -> Result<Option<usize>, Failure> {
        let mut receipts: Vec<(String, Receipt)> = Vec::new();
        loop {
            let key = self.key(receipts.len());
            match self.remote.receipt(&key).await? {
                Some(receipt) => receipts.push((key, receipt)),
                None => break,
            }
        }
        let free_attempt = receipts.len();
        let at_start = self.previous.is_none();
        receipts.retain(|(_, receipt)| receipt.result.is_some());
        // If the table is empty, the rows of the earlier import have been deleted.
        if receipts.is_empty() || (at_start && (self.again || self.table_is_empty().await?)) {
            self.in_doubt = false;
            return Ok(Some(free_attempt));
        }
        receipts.sort_by_key(|(_, receipt)| Reverse(receipt.revision));
        for (key, receipt) in &receipts {
            let count = receipt.result.as_ref().map_or(0, Vec::len);
            match self.remote.insert(self.insertion(count), key).await {
                Ok(inserted) => {
                    self.in_doubt = true;
                    self.report.already_imported += count as u64;
                    self.advance(key, &inserted, count)?;
                    return Ok(None);
                }
                Err(error) if error_code(&error) == code::KEY_REUSED => {}
                Err(error) => return Err(error.into()),
            }
        }
        // At the start, a mismatch only means that another file has the same first row.
        if at_start {
            return Ok(Some(free_attempt));
        }
        Err(Failure::here(
            "the file starts like an earlier import, but differs from it within the next 1000 \
             rows; pass --from-line LINE to insert the rows from a line on, or --again for all",
        ))
    }

    /// Writes the next batch. Returns false if it must be tried again with fewer rows.
    async fn write(&mut self, attempt: usize) -> Result<bool, Failure> {
        let key = self.key(attempt);
        let (count, bytes) = self.next_batch();
        self.in_doubt = true;
        let sending = self.remote.insert(self.insertion(count), &key);
        let (sent, read) = tokio::join!(sending, async {
            // Lets the request go out first.
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.fill(2)
        });
        self.in_doubt = match &sent {
            Ok(_) => false,
            Err(AdminError::Refused(problem)) => {
                problem.outcome == Outcome::Unknown || problem.retryable
            }
            Err(_) => true,
        };
        let error = match sent {
            Ok(inserted) => {
                self.check_no_gap(&key, &inserted).await?;
                self.report.inserted += count as u64;
                self.advance(&key, &inserted, count)?;
                self.batch_rows = BATCH_ROWS.min(self.batch_rows + self.batch_rows.div_ceil(8));
                return read.map(|()| true);
            }
            Err(error) => error,
        };
        if error_code(&error) == code::TOO_LARGE {
            self.batch_bytes = (bytes / 8 * 7).clamp(MIN_BATCH_BYTES, self.batch_bytes);
        }
        match (error_code(&error), invalid_row(&error)) {
            // An interrupted run's last batch arrived late; its receipt is now there.
            (code::KEY_REUSED, _) => {}
            // Write the rows before the invalid one, so that the import stops exactly there.
            (_, Some(index)) if (1..count).contains(&index) => self.batch_rows = index,
            (code, None) if count > 1 && BATCH_ERRORS.contains(&code) => {
                self.batch_rows = count / 2;
            }
            _ => return Err(without_batch_index(error).into()),
        }
        read.map(|()| false)
    }

    /// Fails if a restore has rolled back the previous batch. The new batch is then deleted, because
    /// a rerun would write it again under another key.
    async fn check_no_gap(&mut self, key: &str, inserted: &Inserted) -> Result<(), Failure> {
        let remote = self.remote;
        let is_rolled_back = async |key: &str| {
            let receipt = remote.receipt(key).await?;
            Ok::<_, AdminError>(receipt.is_some_and(|receipt| receipt.result.is_none()))
        };
        let Some(previous) = &self.previous else {
            return Ok(());
        };
        if inserted.revision == previous.revision.saturating_add(1)
            || !is_rolled_back(&previous.key).await?
        {
            return Ok(());
        }
        self.has_gap = true;
        let undo = async {
            match is_rolled_back(key).await? {
                true => Ok(()),
                false => {
                    (self.remote)
                        .delete(self.table, &inserted.ids, &format!("{key}-undo"))
                        .await
                }
            }
        };
        Err(
            match (undo.await, inserted.ids.first(), inserted.ids.last()) {
                (Err(error), Some(first), Some(last)) => Failure::from(error).reworded(|error| {
                    format!("{ROLLED_BACK}. Delete the rows {first} to {last} first, which failed: {error}")
                }),
                _ => Failure::refused(ROLLED_BACK),
            },
        )
    }

    /// The number of rows in the next batch, and their size.
    fn next_batch(&self) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        while count < self.batch_rows.min(self.pending.len()) && bytes < self.batch_bytes {
            bytes += self.pending[count].json.len();
            count += 1;
        }
        (count, bytes)
    }

    fn insertion(&self, count: usize) -> Bytes {
        let rows = self.pending.iter().take(count).map(|row| row.json.as_str());
        insertion(self.table, rows)
    }

    fn advance(&mut self, key: &str, inserted: &Inserted, count: usize) -> Result<(), Failure> {
        let rows = Vec::from_iter(self.pending.drain(..count.min(self.pending.len())));
        self.continue_after(Batch {
            key: key.to_owned(),
            revision: inserted.revision,
        });
        self.next = rows.last().map(|Pending { position, .. }| Position {
            line: position.line + u64::from(position.item.is_none()),
            item: position.item.map(|item| item + 1),
        });
        self.bar.set_position(self.done());
        let pairs = rows
            .iter()
            .filter_map(|row| row.id.as_ref())
            .zip(&inserted.ids);
        self.id_writer
            .as_mut()
            .map_or(Ok(()), |writer| writer.write(pairs))
    }

    fn key(&self, attempt: usize) -> String {
        format!("{KEY_PREFIX}{}-{attempt}", self.link)
    }
}

fn digest(first: &str, second: &str) -> String {
    hex::encode(&Sha256::digest(format!("{first}\n{second}"))[..16])
}

/// The position in the batch of the row that the node rejected.
fn invalid_row(error: &AdminError) -> Option<usize> {
    match error {
        AdminError::Refused(problem) if problem.code == INVALID_ROW => {
            Some(problem.data.as_ref()?["index"].as_u64()? as usize)
        }
        _ => None,
    }
}

/// The report names the line, so the position in the batch would only confuse.
fn without_batch_index(mut error: AdminError) -> AdminError {
    if let AdminError::Refused(problem) = &mut error
        && problem.code == INVALID_ROW
    {
        problem.data = None;
    }
    error
}
