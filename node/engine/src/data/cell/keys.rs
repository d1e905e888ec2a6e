//! The keys of other records that name a cell.

use flower_api::{limits, plain};

use super::{CellId, CellOutcome, Generation};
use crate::data::{codec, record};

/// The kind of change log entry for a cell that a suspended evaluation stored.
pub(crate) const KEPT: u8 = b'k';

/// The cell that a suspended evaluation stored, if this key of a change log names one.
pub(crate) fn suspended_cell(key: &[u8]) -> Option<CellId> {
    let entry = key.strip_prefix(&Generation::of_reader(key)?.log()[..])?;
    CellId::from_bytes(entry.strip_prefix(&[KEPT])?)
}

/// The key of a cell's entry in its value's index.
///
/// # Errors
/// A message for the application's author if the key is too large or the value is not sortable.
pub(crate) fn entry_key(
    of: Generation,
    id: &CellId,
    index: &str,
    outcome: &CellOutcome,
) -> Result<Vec<u8>, String> {
    let name = id.name();
    let physical = of.named(index);
    let mut key = record::index_prefix(name, &physical);
    let value = plain::value(&outcome.json).map_err(|e| e.to_string())?;
    if !codec::push(&mut key, &value) {
        return Err(format!("{name}: its value is not sortable"));
    }
    key.extend_from_slice(id.key());
    let bytes = record::counted_bytes(&key, &physical);
    let most = limits::KEY_BYTES;
    if bytes > most {
        return Err(format!(
            "{name}: index '{index}' would need a key of {bytes} bytes; the limit is {most}"
        ));
    }
    Ok(key)
}
