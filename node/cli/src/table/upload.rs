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
};
use crate::Failure;

/// Few enough that a receipt keeps all their ids.
const BATCH_ROWS: usize = 1_000;
/// No more rows are added to a batch of this size.
const BATCH_BYTES: usize = 256 << 10;
const MIN_BATCH_BYTES: usize = 16 << 10;
/// How long an interrupted import waits for the outcome of its last batch.
const GRACE: Duration = Duration::from_secs(3);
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

struct Pending {
    position: Position,
    json: String,
    /// Its id in the file, if ids are saved.
    id: Option<String>,
}

pub(super) struct Upload<'a> {
    remote: &'a Remote,
    table: &'a str,
    rows: Rows<'a>,
    bar: ProgressBar,
    /// Whether to disregard earlier imports of the same rows.
    again: bool,
    /// The key that marks the file as imported, until this run has used it.
    file_key: Option<String>,
    pending: VecDeque<Pending>,
    /// The current link of the chain of keys.
    link: String,
    /// The key and revision of the last batch that was written.
    previous: Option<(String, u64)>,
    batch_rows: usize,
    /// Lowered when the node finds a batch too large.
    batch_bytes: usize,
    /// Whether the outcome of the last batch is unknown.
    in_doubt: bool,
    report: Report,
    id_writer: Option<IdWriter>,
}

impl<'a> Upload<'a> {
    pub fn new(
        remote: &'a Remote,
        table: &'a str,
        rows: Rows<'a>,
        again: bool,
        bar: ProgressBar,
    ) -> Self {
        Self {
            remote,
            table,
            rows,
            bar,
            again,
            file_key: None,
            pending: VecDeque::new(),
            link: String::new(),
            previous: None,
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
        self.link = digest(self.table, &first.json);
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
            } else if let Some(key) = self.file_key.take() {
                let (key, _) = self.file_mark(&key).await?;
                self.remote.insert(self.insertion(0), &key).await?;
            }
            self.fill(1)?;
        }
        Ok(())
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
        let Some(Pending { position, .. }) = self.pending.front() else {
            return failure;
        };
        let done = counted(self.done(), "row");
        let resume = match self.again && self.done() > 0 {
            true => "run the command without --again",
            false => "run the same command",
        };
        let advice = if self.in_doubt {
            "The batch that starts there may have been written. ".to_owned()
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

    /// Reads ahead until this many batches are pending.
    fn fill(&mut self, batches: usize) -> Result<(), Failure> {
        let mut bytes: usize = self.pending.iter().map(|row| row.json.len()).sum();
        while self.pending.len() < batches * BATCH_ROWS && bytes < batches * BATCH_BYTES {
            let Some(row) = self.rows.next() else { break };
            let row = row.map_err(|error| {
                Failure::here(format!("the file changed after it was validated: {error}"))
            })?;
            let (position, json) = (row.position, row.json());
            bytes += json.len();
            let id = self.rows.take_id();
            self.pending.push_back(Pending { position, json, id });
        }
        Ok(())
    }

    async fn table_is_empty(&self) -> Result<bool, AdminError> {
        let mut request = PageRequest {
            table: self.table,
            cursor: None,
            size: 1,
            desc: false,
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
        let at_start = self.done() == 0;
        receipts.retain(|(_, receipt)| receipt.result.is_some());
        // If the table is empty, the rows of the earlier import have been deleted.
        if receipts.is_empty() || (at_start && (self.again || self.table_is_empty().await?)) {
            return Ok(Some(free_attempt));
        }
        receipts.sort_by_key(|(_, receipt)| Reverse(receipt.revision));
        for (key, receipt) in &receipts {
            let count = receipt.result.as_ref().map_or(0, Vec::len);
            match self.remote.insert(self.insertion(count), key).await {
                Ok(inserted) => {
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
    async fn check_no_gap(&self, key: &str, inserted: &Inserted) -> Result<(), Failure> {
        const WHY: &str = "a restore of the partition has rolled back some of these rows";
        let is_rolled_back = async |key: &str| {
            let receipt = self.remote.receipt(key).await?;
            Ok::<_, AdminError>(receipt.is_some_and(|receipt| receipt.result.is_none()))
        };
        let Some((previous, revision)) = &self.previous else {
            return Ok(());
        };
        if inserted.revision == revision + 1 || !is_rolled_back(previous).await? {
            return Ok(());
        }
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
                    format!("{WHY}. Delete the rows {first} to {last} first, which failed: {error}")
                }),
                _ => Failure::refused(WHY),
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
        self.link = digest(key, &inserted.revision.to_string());
        self.previous = Some((key.to_owned(), inserted.revision));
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
        format!("import-{}-{attempt}", self.link)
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
