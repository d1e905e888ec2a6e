//! Sends the next batches while one commits. The leader derives their keys, and runs each only once
//! the one before it has succeeded.
//!
//! Errors are left to [`Upload::write`]. It repeats the same batch under the same key, which replays
//! its outcome if it has one.

use std::{cell::Cell, time::Duration};

use flower_api::wire::code;
use futures::{FutureExt, StreamExt, stream::FuturesOrdered};

use super::{BATCH_ROWS, Receipt, Upload, error_code, insertion};
use crate::Failure;

const IN_FLIGHT: usize = 3;

/// The batches to write one at a time after a pipeline has failed. Each failure doubles them, since
/// a slow link or a quota would make every pipeline fail.
#[derive(Default)]
pub(super) struct Backoff {
    total: usize,
    left: usize,
}

impl Backoff {
    pub fn count_batch(&mut self) {
        self.left = self.left.saturating_sub(1);
    }

    fn fail(&mut self, code: &str) {
        self.total = match code {
            // An older node.
            code::UNKNOWN_FUNCTION => usize::MAX,
            _ => self.total.saturating_mul(2).max(IN_FLIGHT),
        };
        self.left = self.total;
    }
}

impl Upload<'_> {
    /// Whether the import is under way, and the sizes of its next batches are settled.
    pub(super) fn can_pipeline(&self) -> bool {
        self.done() > 0
            && self.sent_ahead == 0
            && self.backoff.left == 0
            && self.batch_rows == BATCH_ROWS
            && self.next_full_batch().is_some()
    }

    /// The number of rows in the first unsent batch, unless reading on could add to it.
    fn next_full_batch(&self) -> Option<usize> {
        let (count, bytes) = self.batch_at(self.sent_ahead);
        (count == BATCH_ROWS || bytes >= self.batch_bytes).then_some(count)
    }

    /// Writes full batches until none is left, one fails, or `stop` is set.
    pub(super) async fn write_pipelined(&mut self, stop: &Cell<bool>) -> Result<(), Failure> {
        let remote = self.remote;
        let pipeline = format!("{}.{:x}", self.key(0), rand::random::<u128>());
        let mut in_flight = FuturesOrdered::new();
        let mut number = 0;
        let mut read = Ok(());
        loop {
            while in_flight.len() < IN_FLIGHT
                && read.is_ok()
                && !stop.get()
                && let Some(count) = self.next_full_batch()
            {
                let rows = self.pending.range(self.sent_ahead..).take(count);
                let body = insertion(self.table, rows.map(|row| row.json.as_str()));
                let sending = remote.append(body, &pipeline, number);
                in_flight.push_back(sending.map(move |sent| (count, sent)));
                self.sent_ahead += count;
                number += 1;
            }
            let (oldest, ()) = tokio::join!(in_flight.next(), async {
                // Lets the requests go out first.
                tokio::time::sleep(Duration::from_millis(1)).await;
                if read.is_ok() {
                    read = self.fill(IN_FLIGHT + 2);
                }
            });
            match oldest {
                None => return read,
                Some((count, Ok(inserted))) => {
                    self.report.inserted += count as u64;
                    self.advance(&self.key(0), &inserted, count)?;
                }
                Some((_, Err(error))) => {
                    drop(in_flight);
                    self.backoff.fail(error_code(&error));
                    read?;
                    return self.check_not_rolled_back().await;
                }
            }
        }
    }

    /// If a restore has interrupted the pipeline, continuing would leave a gap in the rows.
    async fn check_not_rolled_back(&self) -> Result<(), Failure> {
        match self.remote.receipt(&self.last_key).await? {
            Some(Receipt { result: None, .. }) => Err(Failure::refused(
                "a restore of the partition has rolled back some of these rows",
            )),
            _ => Ok(()),
        }
    }
}
