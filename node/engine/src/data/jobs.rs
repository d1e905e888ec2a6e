//! The stored names of jobs: hidden tables, counters and cron records.

use flower_api::{Revision, jobs::Kind};
use serde_json::{Map, Value};

use super::key::meta;

/// The number of records that a table's job count is split into.
pub(crate) const COUNT_SHARDS: u64 = 16;

/// The hidden index on the time field of a table whose rows expire.
pub(crate) const EXPIRY_INDEX: &str = "__expires";

/// The field of a job's row that maps the names of its steps to the JSON text of their results.
/// No manifest declares it, so that a bundle from an earlier release has the same tables.
pub(crate) const STEPS: &str = "steps";

/// Whether a row is a job with well-formed steps.
pub(crate) fn has_steps(table: &str, row: &Map<String, Value>) -> bool {
    let steps = || row.get(STEPS).and_then(Value::as_object);
    is_hidden(table) && steps().is_some_and(|steps| steps.values().all(Value::is_string))
}

pub(crate) fn table_name(kind: Kind, name: &str) -> String {
    format!("__{kind}_{name}")
}

/// The kind and name of the declaration that owns a hidden table.
pub(crate) fn owner(table: &str) -> Option<(&str, &str)> {
    table.strip_prefix("__")?.split_once('_')
}

/// Whether a table belongs to a timer or a queue.
pub fn is_hidden(table: &str) -> bool {
    owner(table).is_some()
}

/// Names a table in a message: "table orders" or "queue emails".
pub(crate) fn label(table: &str) -> String {
    let (kind, name) = owner(table).unwrap_or(("table", table));
    format!("{kind} {name}")
}

/// The cron schedule with which `@flower/auth` copies an organization's members into its partition.
/// It also runs when it is first deployed, and after an import or a restore has brought older rows.
pub(crate) const MEMBER_COPY: &str = "authMemberCopy";

/// The key of the next run of a cron schedule.
pub(crate) fn cron_key(name: &str) -> Vec<u8> {
    [meta::CRON, name.as_bytes()].concat()
}

/// The key of the record of a table's expired rows that could not be deleted.
pub(crate) fn expiry_key(table: &str) -> Vec<u8> {
    [meta::EXPIRY, table.as_bytes()].concat()
}

/// The retry time in the record of an expiry that a restore holds: the start of the year 9999.
pub(crate) const HELD_UNTIL_MS: u64 = 253_370_764_800_000;

/// Whether the record at an [`expiry_key`] is a hold.
pub(crate) fn is_expiry_hold(record: &[u8]) -> bool {
    let record = serde_json::from_slice::<Value>(record);
    record.is_ok_and(|record| record["skipped"]["retryAt"] == HELD_UNTIL_MS)
}

/// The key of the shard of a table's job count that a revision writes.
pub(crate) fn count_key(table: &str, revision: Revision) -> Vec<u8> {
    let shard = (revision.0 % COUNT_SHARDS) as u8;
    [meta::JOB_COUNTS, table.as_bytes(), &[0, shard]].concat()
}
