//! Runs derived functions for the call that reads or updates their cells.
//!
//! A cell's value must depend only on its inputs. Each function therefore starts from the heap of the
//! loaded bundle, while the heap of its reader is set aside. It sees no module state of the reader or
//! of an earlier cell, and leaves none behind.

use std::rc::Rc;

use rquickjs::{Ctx, Error, Exception, Function, IntoJs, Object, Persistent, Value};
use serde_json::json;

use super::{
    heap::{Blocks, Suspended},
    host::{DbResult, Slot, attempt, with},
    interrupt::PollCounter,
    meter::Meter,
    row::{Row, frozen},
};
use crate::txn::{
    derived::{FunctionResult, HostAction},
    transaction::{DbError, Transaction},
};

/// Adds `cell(derive, name, key)`, which reads a derived value, and `dirty(derive, last)`, which
/// updates the stored ones. Both call `derive(name, key)` to run a derived function.
pub(super) fn add_functions<'js>(
    host: &Object<'js>,
    slot: &Slot,
    meter: &Rc<Meter>,
    blocks: &Rc<Blocks>,
) -> Result<(), Error> {
    let evaluator = Evaluator {
        slot: Rc::clone(slot),
        meter: Rc::clone(meter),
        blocks: Rc::clone(blocks),
    };
    let reader = evaluator.clone();
    let cell = move |ctx: Ctx<'js>, derive: Function<'js>, name: String, key: String| {
        let (letter, text) = match reader.complete(&derive, |db| db.cell(&name, &key))? {
            HostAction::Value(json) => match frozen(&ctx, &json) {
                Some(value) => return Ok(value),
                None => ('v', json),
            },
            HostAction::Throw(json) => ('t', json),
            _ => ('u', String::new()),
        };
        format!("{letter}{text}").into_js(&ctx)
    };
    host.set("cell", Function::new(host.ctx().clone(), cell)?)?;
    let dirty = move |derive: Function<'js>, last: bool| {
        let next = |db: &mut Transaction| match db.building {
            Some(_) => db.next_built(),
            None => db.next_dirty(last),
        };
        evaluator.complete(&derive, next).map(drop)
    };
    host.set("dirty", Function::new(host.ctx().clone(), dirty)?)
}

#[derive(Clone)]
struct Evaluator {
    /// It is never borrowed while a derived function runs.
    slot: Slot,
    meter: Rc<Meter>,
    blocks: Rc<Blocks>,
}

impl Evaluator {
    /// Repeats `ask`, running each evaluation that it requests, until it returns another step. The
    /// loop is in Rust so that every started evaluation is finished, whichever resource the script
    /// exhausts.
    fn complete(
        &self,
        derive: &Function<'_>,
        ask: impl FnMut(&mut Transaction) -> DbResult<HostAction>,
    ) -> Result<HostAction, Error> {
        let step = self.evaluate_requested(derive, ask);
        // An exception belongs in the reader's heap, which is back only now.
        with(derive.ctx(), &self.slot, |_| step)
    }

    fn evaluate_requested(
        &self,
        derive: &Function<'_>,
        mut ask: impl FnMut(&mut Transaction) -> DbResult<HostAction>,
    ) -> DbResult<HostAction> {
        let mut reader = None;
        loop {
            let step = attempt(&self.slot, |db| {
                // A backfill batch needs the gas used to decide when to suspend a large cell.
                db.cost.gas = self.meter.gas();
                db.low_on_stack(self.meter.stack.is_low());
                ask(db)
            })?;
            let HostAction::Evaluate(name, key) = step else {
                return Ok(step);
            };
            match &reader {
                None => reader = Some(Reader::set_aside(self, derive.ctx())),
                Some(reader) => reader.reset_heap(),
            }
            let outcome = self.evaluate(derive, name, key)?;
            if attempt(&self.slot, |db| db.leave(function_result(&outcome)))? {
                return Ok(HostAction::Unwind);
            }
        }
    }

    /// Runs a derived function, and returns what `derive` does, or `g` if the cell ran out of gas.
    fn evaluate(&self, derive: &Function<'_>, name: String, key: String) -> DbResult<String> {
        let (ctx, meter) = (derive.ctx(), &*self.meter);
        meter.enter();
        PollCounter::FULL.set(ctx);
        let call = || derive.call::<_, String>((name, Row(key)));
        let track = || meter.promises.track(ctx, call);
        let (result, unfinished) = meter.stack.with_fresh_allowance(ctx, track);
        let result = result.unwrap_or_else(|_| uncaught(ctx));
        let counter = PollCounter::FULL.set(ctx);
        if meter.stopped().is_none() {
            meter.spend(counter.elapsed());
        }
        let outcome = if meter.clear_cell_stop() {
            "g".to_owned()
        } else if let Some(stop) = meter.stopped() {
            // The cell stays on the stack of evaluations, so that the error names it.
            return Err(DbError::Stop(Box::new(meter.refusal(stop))));
        } else {
            match (result, unfinished) {
                (result, Some(error)) if result.starts_with(['v', 'u']) => format!("e{error}"),
                (result, _) => result,
            }
        };
        meter.leave();
        Ok(outcome)
    }
}

/// The state of the script that needs derived values. Dropping it puts the state back, also when a
/// panic ends the call, because the script's frames are still on the stack.
struct Reader<'a, 'js> {
    evaluator: &'a Evaluator,
    ctx: &'a Ctx<'js>,
    /// `None` for a bundle that is too large for a snapshot. It has to share its heap.
    heap: Option<Suspended>,
    counter: PollCounter,
    rejection: Option<Persistent<Value<'static>>>,
}

impl<'a, 'js> Reader<'a, 'js> {
    fn set_aside(evaluator: &'a Evaluator, ctx: &'a Ctx<'js>) -> Self {
        Self {
            evaluator,
            ctx,
            counter: PollCounter::FULL.set(ctx),
            rejection: evaluator.meter.promises.exchange_rejection(None),
            // SAFETY: the reader waits in a host function until `drop`. Meanwhile, Rust uses only the
            // context and `derive`, which are in the snapshot and immortal.
            heap: unsafe { evaluator.blocks.set_aside() },
        }
    }

    /// Discards what the last derived function has left in the heap.
    fn reset_heap(&self) {
        self.evaluator.meter.promises.release();
        // SAFETY: that function has returned, and Rust has kept none of its values.
        unsafe { self.evaluator.blocks.restore_snapshot() };
    }
}

impl Drop for Reader<'_, '_> {
    fn drop(&mut self) {
        let Evaluator { meter, blocks, .. } = self.evaluator;
        meter.promises.exchange_rejection(self.rejection.take());
        if let Some(heap) = self.heap.take() {
            // SAFETY: as in `reset_heap`, and `heap` came from these blocks.
            let is_back = unsafe { blocks.put_back(heap) };
            assert!(is_back, "a bundle with derived values keeps its snapshot");
        }
        match meter.stopped() {
            Some(_) => PollCounter::NEXT_STEP.set(self.ctx),
            None => self.counter.set(self.ctx),
        };
    }
}

/// Takes an exception that `derive` could not catch, and describes it as `derive` would.
fn uncaught(ctx: &Ctx<'_>) -> String {
    let message = ctx.catch().as_exception().and_then(Exception::message);
    let error = json!({ "name": "InternalError", "message": message.unwrap_or_default() });
    format!("e{error}")
}

fn function_result(outcome: &str) -> FunctionResult<'_> {
    let body = outcome.get(1..).unwrap_or_default();
    match outcome.as_bytes().first() {
        Some(b'v') => FunctionResult::Value(body),
        Some(b'u') => FunctionResult::Undefined,
        Some(b'g') => FunctionResult::Gas,
        Some(b's') => FunctionResult::Stack,
        _ => FunctionResult::Thrown(body),
    }
}
