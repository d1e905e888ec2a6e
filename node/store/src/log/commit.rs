//! Writes the log's pending changes to `raft.redb`.

use std::ops::Bound;

use redb::{Durability, WriteTransaction};

use super::tail::{self, Changes};
use crate::{
    backend::OpenFile,
    record::LogRecord,
    sabotage::{Bug, has_bug},
    tables::{FORMAT, JOURNALED_FORMAT, LOG, OWN, own},
};

/// After a crash, redb scans the file unless the last commit has saved its free lists. From this
/// size of the log on, that would take long enough to justify slower commits.
const QUICK_REPAIR_BYTES: u64 = 256 << 20;
/// The largest record that is appended through a cursor.
const CURSOR_BYTES: u64 = 64 << 10;

/// Writes `changes` in one durable commit, and returns the new size of the records in the file.
/// `epoch` is the journal's new epoch, if it changes. `is_first` says that it has had none, so that
/// its frames could not show the loss of this commit. A second sync then lets redb notice that.
pub(super) fn write(
    open: &OpenFile,
    changes: &Changes,
    epoch: Option<u64>,
    is_first: bool,
) -> Result<u64, redb::Error> {
    let mut bytes = changes.disk_bytes;
    let mut txn = open.db.begin_write()?;
    txn.set_durability(match has_bug(Bug::NoFlush) {
        false => Durability::Immediate,
        true => Durability::None,
    })?;
    txn.set_two_phase_commit(is_first);
    txn.set_quick_repair(bytes >= QUICK_REPAIR_BYTES);
    write_records(&txn, changes, &mut bytes)?;
    write_own(&txn, changes, bytes)?;
    if let Some(epoch) = epoch {
        let format = if epoch == 0 { FORMAT } else { JOURNALED_FORMAT };
        let mut own = txn.open_table(OWN)?;
        own.insert(own::JOURNAL, &epoch.to_be_bytes()[..])?;
        own.insert(own::FORMAT, &format.to_be_bytes()[..])?;
    }
    txn.commit()?;
    Ok(bytes)
}

fn write_records(
    txn: &WriteTransaction,
    changes: &Changes,
    bytes: &mut u64,
) -> Result<(), redb::Error> {
    let mut log = txn.open_table(LOG)?;
    if let Some(purged) = changes.bounds.purged.filter(|_| changes.pending.purged) {
        log.retain_in(..=purged.index, |_, raw| forget(bytes, raw))?;
    }
    if let Some(from) = changes
        .pending
        .rewrite_from
        .filter(|_| changes.pending.truncated)
    {
        log.retain_in(from.., |_, raw| forget(bytes, raw))?;
    }
    let mut encode = |record: &LogRecord| {
        let raw = record.encode();
        *bytes += raw.len() as u64;
        raw
    };
    // A cursor appends faster, but copies each record and the last leaf twice more. So it gets no
    // large record, and none whose predecessor may be large.
    let is_small = |record: &LogRecord| record.size() <= CURSOR_BYTES;
    for run in (changes.records).chunk_by(|left, right| is_small(left) && is_small(right)) {
        log.insert(run[0].position.index, &encode(&run[0])[..])?;
        if run.len() > 1 {
            let mut end = log.upper_bound_mut(Bound::<u64>::Unbounded)?;
            for record in &run[1..] {
                end.insert_before(record.position.index, &encode(record)[..])?;
            }
            end.close()?;
        }
    }
    Ok(())
}

/// A `retain_in` callback that drops a record and subtracts its size.
fn forget(bytes: &mut u64, raw: &[u8]) -> bool {
    *bytes = bytes.saturating_sub(raw.len() as u64);
    false
}

fn write_own(txn: &WriteTransaction, changes: &Changes, bytes: u64) -> Result<(), redb::Error> {
    let mut own = txn.open_table(OWN)?;
    own.insert(own::BYTES, &bytes.to_be_bytes()[..])?;
    if let Some(purged) = changes.bounds.purged.filter(|_| changes.pending.purged) {
        own.insert(own::PURGED, &tail::encode_position(purged)[..])?;
    }
    if let Some(vote) = changes.vote.as_ref().filter(|_| changes.pending.vote) {
        own.insert(own::VOTE, &vote[..])?;
    }
    if changes.pending.committed {
        match &changes.committed {
            Some(committed) => own.insert(own::COMMITTED, &committed[..])?,
            None => own.remove(own::COMMITTED)?,
        };
    }
    Ok(())
}
