//! Timers, cron schedules and queues.
//!
//! Each timer or queue keeps its jobs in a hidden table, indexed by due time and by key, so jobs
//! are committed, replicated and exported like any other rows. Due times follow the leader's wall
//! clock and not `tx.now`, which stands still after that clock has been set back.

mod admin;
pub(crate) mod counts;
mod cron;
mod declarations;
pub mod expiry;
mod methods;
pub mod migration;
mod queue;
pub(crate) mod schema;
mod steps;
mod store;
mod timer;

use std::sync::Arc;

use flower_api::backup::hold::JobHold;
use flower_api::{
    errors,
    jobs::{Changed, Selection},
};

pub use crate::data::jobs::is_hidden;
use crate::{
    CallError, Deadline, Deployment, Limits, PatchBuilder, ReadSet, Space, Stamp, View,
    data::key::meta,
    problem,
    txn::{
        cursor::BAD_CURSOR,
        transaction::{DbError, Transaction},
    },
};
pub use admin::{list, summaries};
pub use declarations::Declarations;
pub use steps::supports_steps;
pub(crate) use store::Store;
pub use timer::{Due, upcoming};

/// A change to jobs that the node makes without running application code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Record that a timer's handler failed with this error.
    Fail(Due, String),
    /// Delete jobs.
    Cancel(Selection),
    /// Make jobs due now, with a full set of attempts.
    Retry(Selection),
}

/// The outcome of a command, or of firing a timer.
#[derive(Debug)]
pub struct Executed {
    /// The jobs affected.
    pub changed: Changed,
    /// The writes.
    pub patch: PatchBuilder,
    /// The reads that the outcome depends on.
    pub reads: ReadSet,
    /// The rows written, including the job's own.
    pub rows_written: u64,
}

impl Executed {
    pub(crate) fn new(mut tx: Transaction, changed: Changed) -> Self {
        Self {
            changed,
            rows_written: tx.cost.rows_written,
            reads: std::mem::take(&mut tx.reads).finish(),
            patch: tx.finish().1,
        }
    }
}

/// Evaluates a command. `stamp.now_ms` must be the wall clock.
///
/// # Errors
/// If the selection is invalid or the state cannot be read.
pub fn execute(
    view: Arc<dyn View>,
    deployment: Arc<Deployment>,
    command: &Command,
    stamp: Stamp,
) -> Result<Executed, CallError> {
    let mut tx = transaction(view, deployment, stamp);
    let changed = match command {
        Command::Fail(due, error) if migration::name_of(due).is_some() => {
            migration::fail(&mut tx, due, error)
        }
        Command::Fail(due, error) => match expiry::table_of(&due.name) {
            Some(table) => expiry::fail(&mut tx, table, due, error),
            None => Store::open(&mut tx, &due.name).and_then(|mut store| store.fail(due, error)),
        },
        Command::Cancel(selection) => admin::cancel(&mut tx, selection),
        Command::Retry(selection) => admin::retry(&mut tx, selection),
    };
    Ok(Executed::new(tx, changed.map_err(rejected)?))
}

/// Reads the record of a hold. A reason that this release does not know holds the jobs too.
pub fn decode_hold(record: &[u8]) -> JobHold {
    serde_json::from_slice(record).unwrap_or(JobHold::SourceRuns)
}

/// Refuses to run a job, other than a migration, while jobs are held or its partition catches up with
/// the cluster.
///
/// # Errors
/// `jobs-held`, or if the state cannot be read.
pub fn check_may_run(view: &dyn View) -> Result<(), CallError> {
    if let Some(record) = view.get(Space::Meta, meta::JOBS_HELD)? {
        let hold = decode_hold(&record);
        let problem = errors::JOBS_HELD.problem(hold.to_string());
        return Err(CallError::Refused(problem.retryable()));
    }
    if !crate::deploy::is_catching_up(view)? {
        return Ok(());
    }
    let detail = format!(
        "the jobs of partition '{}' wait until it runs the cluster's application; check `flower partition list`",
        view.partition()
    );
    let problem = errors::JOBS_HELD.problem(detail);
    Err(CallError::Refused(problem.retryable()))
}

/// A transaction for the node's own work, which bounds itself and ignores the configured limits.
fn transaction(view: Arc<dyn View>, deployment: Arc<Deployment>, stamp: Stamp) -> Transaction {
    let limits = Limits::default();
    Transaction::new(view, deployment, limits, stamp, Deadline::never(), true)
}

pub(crate) fn rejected(error: DbError) -> CallError {
    CallError::Refused(problem::invalid_args(match error {
        DbError::Stop(error) => return *error,
        DbError::Wrong(why)
        | DbError::Duplicate(why)
        | DbError::Referenced(why)
        | DbError::TooLarge(why)
        | DbError::Missing(why) => why,
        DbError::BadCursor => BAD_CURSOR.to_owned(),
    }))
}
