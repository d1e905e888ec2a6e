//! Reads what consensus needs for its start, so that damage there makes the member broken instead of
//! ending the process at every start.

use flower_store::{FileName, LogPosition, OpenDir, OpenError, Payload};

use super::copy::for_each_unapplied;
use crate::types::{WireVote, decode, stored_membership};

/// The damage in the vote, the commit position or a record that is not applied yet. Any other error
/// is left to the start itself.
pub(super) fn damage(open: &OpenDir) -> Option<OpenError> {
    let log = open.log.reader();
    let vote = log
        .vote()
        .and_then(|bytes| decode::<WireVote>(&bytes).err());
    let committed = (log.committed()).and_then(|bytes| decode::<LogPosition>(&bytes).err());
    let mut found = vec![("the vote", vote), ("the commit position", committed)];
    let _ = for_each_unapplied(open, |payload| {
        if let Payload::Membership(bytes) = payload {
            found.push(("a configuration", stored_membership(Some(bytes)).err()));
        }
    });
    let mut found = found.into_iter();
    let why = found.find_map(|(what, error)| Some(format!("{what}: {}", error?)));
    let file = FileName::Log;
    (why.map(|why| OpenError::Damaged { file, why })).or_else(|| log.damage())
}
