//! Runs the handlers of timers and cron schedules.

use std::sync::Arc;

use flower_api::{
    access::Caller,
    jobs::Changed,
    manifest::{Function, FunctionKind},
};

use super::Isolate;
use crate::{
    CallError, Deadline, Stamp, View,
    jobs::{Due, Executed, Store, rejected},
    js::{calls, engine::Outcome},
    problem,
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
        let mut tx = self.begin(view, Caller::Service, stamp, deadline, true)?;
        // A deployment may have removed the declaration since the timer was found.
        let taken = Store::open(&mut tx, &due.name).map_or(Ok(None), |mut store| store.take(due));
        let Some(args) = taken.map_err(rejected)? else {
            return Ok(Executed::new(tx, Changed::default()));
        };
        let handler = format!("__{}", due.name);
        let (outcome, running) = self.run(tx, deadline, |engine| {
            engine.invoke(FunctionKind::Mutation, &handler, &args, stamp)
        });
        let mut running = running.ok_or_else(|| failed("the timer lost its transaction"))?;
        if let Err(error) = self
            .ended(&running)
            .and_then(|()| self.check(&due.name, outcome))
        {
            self.failed_reads = Some(std::mem::take(&mut running.transaction.reads).finish());
            return Err(error);
        }
        Ok(Executed::new(
            running.transaction,
            Changed {
                count: 1,
                next: None,
            },
        ))
    }

    fn check(&self, name: &str, outcome: Outcome) -> Result<(), CallError> {
        if let Outcome::Fault(fault) = outcome {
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
            .map(drop)
            .map_err(|failure| self.locate(failure))
            .map_err(|failure| failure.log.as_deref().map_or(failure.error, failed))
    }
}

fn failed(why: &str) -> CallError {
    CallError::Refused(problem::internal(why.trim_end()))
}
