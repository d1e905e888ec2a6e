//! Runs the handlers of timers, cron schedules, migrations and expiry.

use std::sync::Arc;

use flower_api::{
    access::Caller,
    jobs::Changed,
    manifest::{Function, FunctionKind},
};

use super::Isolate;
use crate::{
    CallError, Deadline, PatchBuilder, Stamp, View,
    jobs::{
        Due, Executed, Store, expiry,
        migration::{self, Batch, Visited},
        rejected,
    },
    js::{calls, engine::JsOutcome},
    problem,
    txn::transaction::Transaction,
};

impl Isolate {
    /// Sets the clock for due times and leases. Without it, calls use the time of their stamp.
    pub fn set_wall_clock(&mut self, wall_ms: u64) {
        self.wall_ms = Some(wall_ms);
    }

    /// Removes a due timer and runs its handler in one transaction, so that the effects commit
    /// exactly once. The count in the result is 0 if there was nothing to run.
    ///
    /// # Errors
    /// If the handler fails. The error includes the exception, so it is not for clients.
    pub fn fire(
        &mut self,
        due: &Due,
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<Executed, CallError> {
        self.forget_failure();
        let mut tx = self.begin(view, Caller::Action, stamp, deadline, true)?;
        if migration::name_of(due).is_some() {
            let Some(batch) = Batch::open(&mut tx, due).map_err(rejected)? else {
                return Ok(Executed::new(tx, Changed::default()));
            };
            let (mut tx, visited) = self.migrate(tx, &due.name, &batch.arguments(), deadline)?;
            let changed = batch.finish(&mut tx, visited).map_err(rejected)?;
            return Ok(Executed::new(tx, changed));
        }
        if let Some(table) = expiry::table_of(&due.name) {
            return self.expire(tx, table, deadline);
        }
        // A deployment may have removed the declaration since the timer was found.
        let taken = Store::open(&mut tx, &due.name).map_or(Ok(None), |mut store| store.take(due));
        let Some(args) = taken.map_err(rejected)? else {
            return Ok(Executed::new(tx, Changed::default()));
        };
        let (tx, _) = self.run_handler(tx, &due.name, &args, deadline)?;
        Ok(Executed::new(
            tx,
            Changed {
                count: 1,
                next: None,
            },
        ))
    }

    /// Deletes a batch of expired rows. It runs as JavaScript, because derived values may change.
    fn expire(
        &mut self,
        mut tx: Transaction,
        table: &str,
        deadline: &Deadline,
    ) -> Result<Executed, CallError> {
        let Some(batch) = expiry::Batch::open(&mut tx, table).map_err(rejected)? else {
            return Ok(Executed::new(tx, Changed::default()));
        };
        let (mut tx, result) =
            self.run_handler(tx, expiry::HANDLER, &batch.arguments(), deadline)?;
        let errors = serde_json::from_str(&result).map_err(|why| failed(&why.to_string()))?;
        let changed = batch.finish(&mut tx, errors).map_err(rejected)?;
        Ok(Executed::new(tx, changed))
    }

    /// Evaluates a migration for the row after `after`, and returns its writes.
    pub(crate) fn try_migration(
        &mut self,
        (name, after): (&str, &str),
        view: Arc<dyn View>,
        stamp: Stamp,
        deadline: &Deadline,
    ) -> Result<PatchBuilder, CallError> {
        self.forget_failure();
        let tx = self.begin(view, Caller::Service, stamp, deadline, true)?;
        let name = format!("{}{name}", migration::PREFIX);
        let (tx, _) = self.migrate(tx, &name, &migration::arguments(after, None, 1), deadline)?;
        Ok(tx.finish().1)
    }

    fn migrate(
        &mut self,
        tx: Transaction,
        name: &str,
        args: &str,
        deadline: &Deadline,
    ) -> Result<(Transaction, Visited), CallError> {
        let (tx, result) = self.run_handler(tx, name, args, deadline)?;
        let visited = serde_json::from_str(&result).map_err(|why| failed(&why.to_string()))?;
        Ok((tx, visited))
    }

    fn run_handler(
        &mut self,
        tx: Transaction,
        name: &str,
        args: &str,
        deadline: &Deadline,
    ) -> Result<(Transaction, String), CallError> {
        let (handler, stamp) = (format!("__{name}"), tx.stamp);
        let (outcome, running) = self.run(tx, deadline, |engine| {
            engine.invoke(FunctionKind::Mutation, &handler, args, stamp)
        });
        let mut running = running.ok_or_else(|| failed("the timer lost its transaction"))?;
        match self
            .ended(&running)
            .and_then(|()| self.check(name, outcome))
        {
            Ok(result) => Ok((running.transaction, result)),
            Err(error) => {
                self.failed_reads = Some(std::mem::take(&mut running.transaction.reads).finish());
                Err(error)
            }
        }
    }

    fn check(&self, name: &str, outcome: JsOutcome) -> Result<String, CallError> {
        if let JsOutcome::Fault(fault) = outcome {
            return Err(failed(&format!(
                "the handler threw the fault {fault:.1000}"
            )));
        }
        let function = Function {
            kind: FunctionKind::Mutation,
            args: None,
            returns: None,
            errors: Default::default(),
            allow: None,
            internal: false,
            retention_ms: None,
        };
        calls::result(name, &function, outcome, false, &self.limits)
            .map_err(|failure| self.locate(failure))
            .map_err(|failure| failure.log.as_deref().map_or(failure.error, failed))
    }
}

fn failed(why: &str) -> CallError {
    CallError::Refused(problem::internal(why.trim_end()))
}
