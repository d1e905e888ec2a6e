//! Extends a migration to the rows that one of an earlier deployment inserts after its start.
//!
//! Those rows are in the old form, unlike the ones that the application inserts in between. A batch's
//! rows have the ids of its revision, so each such batch adds a range of ids. The ranges are stored
//! like the progress of migrations, and thus move and are exported with it.

use std::ops::Bound;

use flower_api::{
    Revision,
    migrations::{Migration, Progress},
};

use super::{progress_of, write};
use crate::{
    Direction, Space,
    data::{codec, range::KeyRange, record},
    deploy::migrations::{BATCH, MigrationHistory, RANGE, decode, encode, key},
    txn::transaction::{Result, Transaction},
};

/// Gives the rows that a batch of migration `name` has inserted to the later migrations.
pub(super) fn share(tx: &mut Transaction, name: &str) -> Result<()> {
    let Revision(revision) = tx.stamp.revision;
    let id = |revision, counter| codec::mint_id(Revision(revision), counter).unwrap_or_default();
    let first = id(revision, 0);
    let range = Progress {
        after: id(revision.saturating_sub(1), codec::IDS_PER_REVISION - 1),
        until: Some(id(revision + 1, 0)),
        ..Progress::default()
    };
    let has_new_rows = |one: &&Migration| {
        let [from, to] = [&first, &id(revision + 1, 0)].map(|id| record::row_key(&one.table, id));
        let (from, to) = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        one.name != name && tx.patch.range(Space::Data, from, to).next().is_some()
    };
    let declared = tx.deployment.manifest.migrations.iter();
    let affected = Vec::from_iter(declared.filter(has_new_rows).map(|one| one.name.clone()));
    if affected.is_empty() {
        return Ok(());
    }
    let history = MigrationHistory::stored(&*tx.view)?;
    for later in affected
        .iter()
        .filter(|other| history.precedes(name, other))
    {
        let mut progress = progress_of(tx, later)?.unwrap_or_default();
        if progress.until.is_none() {
            cover(&mut progress, range.clone());
            write(tx, later, &progress)?;
            continue;
        }
        let (key, stored) = match end_of_queue(tx, later, Direction::Backward)? {
            Some((key, last)) if last.until.as_ref() == Some(&first) => {
                let until = range.until.clone();
                (key, Progress { until, ..last })
            }
            _ => (key(&format!("{later}{RANGE}{first}")), range.clone()),
        };
        tx.put(Space::Meta, key, Some(encode(&stored)))?;
    }
    Ok(())
}

/// Continues a migration that has finished a range with its next one, if it has any.
pub(super) fn take_next(tx: &mut Transaction, name: &str, progress: &mut Progress) -> Result<()> {
    if let Some((key, range)) = end_of_queue(tx, name, Direction::Forward)? {
        cover(progress, range);
        tx.put(Space::Meta, key, None)?;
    }
    Ok(())
}

fn cover(progress: &mut Progress, range: Progress) {
    progress.after = range.after;
    progress.until = range.until;
    progress.batch = BATCH;
}

/// The first or the last of a migration's further ranges, with its key.
fn end_of_queue(
    tx: &mut Transaction,
    name: &str,
    direction: Direction,
) -> Result<Option<(Vec<u8>, Progress)>> {
    let all = KeyRange::of_prefix(&key(&format!("{name}{RANGE}")));
    let mut found = None;
    tx.scan(Space::Meta, &all, direction, 1, &mut |key, value| {
        found = Some(decode(value).map(|range| (key.to_vec(), range)));
        false
    })?;
    Ok(found.transpose()?)
}
