//! Meters a script's gas, time, heap and stack, and decides when it must stop. The interrupt
//! handler, the allocator and the prelude's `charge` share it. It has no clock of its own.

use std::cell::{Cell, RefCell};

use flower_api::logs::Line;

use crate::{
    error::CallError,
    limits::{Deadline, Limits, setting},
    problem,
};

use super::{promises::Promises, source_map::Source, stack::Stack};

/// Operations per unit of gas, which is also QuickJS's interrupt polling interval.
pub(super) const OPERATIONS: u64 = 10_000;
/// Allocations of at least this size check the deadline. Native builtins never poll the interrupt
/// handler, but they grow their results in such steps.
const LARGE: usize = 4 << 10;
/// The number and maximum size of the allocations that an interrupt's exception may need.
const ERROR_BLOCKS: (u32, usize) = (50, 8 << 10);

/// Why a script was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Gas,
    Time,
    Heap,
    /// A derived function exceeded the gas limit for one cell.
    Cell,
}

/// An action's gas and console output so far.
#[derive(Default)]
pub(super) struct Account {
    operations: u64,
    console: Vec<Line>,
}

/// The resource usage and limits of an isolate.
#[derive(Debug)]
pub(super) struct Meter {
    operations: Cell<u64>,
    /// The limits of the running evaluation.
    limits: RefCell<Limits>,
    heap_limit: u64,
    /// The part of that limit which is for the runtime itself, and not in its setting.
    allowance: u64,
    /// The operations of each running derived function, excluding nested ones.
    cells: RefCell<Vec<u64>>,
    /// False during engine setup, when QuickJS cannot survive a failure and no application code has
    /// run.
    armed: Cell<bool>,
    heap: Cell<u64>,
    stopped: Cell<Option<Stop>>,
    /// The number of allocations that are still exempt from the limits.
    owed: Cell<u32>,
    deadline: RefCell<Deadline>,
    pub stack: Stack,
    pub promises: Promises,
    pub source: Source,
    /// The console output of the running evaluation.
    pub console: RefCell<Vec<Line>>,
    /// Whether that output is kept from the node's log for now.
    pub holds_console: Cell<bool>,
    /// Whether this isolate runs actions, and so has no transaction.
    pub in_action: Cell<bool>,
    /// For tests: the number of allocations until an injected failure, and its reason.
    failing_in: Cell<Option<(u64, Stop)>>,
}

impl Meter {
    pub fn new(limits: &Limits) -> Self {
        Self {
            operations: Cell::new(0),
            limits: RefCell::new(*limits),
            heap_limit: limits.heap_bytes,
            allowance: 0,
            cells: RefCell::default(),
            armed: Cell::new(false),
            heap: Cell::new(0),
            stopped: Cell::new(None),
            owed: Cell::new(0),
            deadline: RefCell::default(),
            stack: Stack::new(limits.stack_bytes),
            promises: Promises::default(),
            source: Source::default(),
            console: RefCell::default(),
            holds_console: Cell::default(),
            in_action: Cell::new(false),
            failing_in: Cell::new(None),
        }
    }

    /// Raises the heap limit.
    #[must_use]
    pub fn with_allowance(mut self, bytes: u64) -> Self {
        self.heap_limit += bytes;
        self.allowance += bytes;
        self
    }

    /// Starts enforcing the limits. Returns false if the heap already exceeds its limit.
    #[must_use]
    pub fn arm(&self) -> bool {
        self.armed.set(true);
        self.heap.get() <= self.heap_limit / 2
    }

    /// Starts an evaluation under `limits`. The heap limit stays that of the isolate.
    pub fn begin(&self, limits: &Limits, deadline: &Deadline) {
        *self.limits.borrow_mut() = *limits;
        self.operations.set(0);
        self.stopped.set(None);
        self.owed.set(0);
        self.cells.borrow_mut().clear();
        self.console.borrow_mut().clear();
        self.resume(deadline);
    }

    /// Continues an evaluation under a new deadline.
    pub fn resume(&self, deadline: &Deadline) {
        *self.deadline.borrow_mut() = deadline.clone();
    }

    /// Whether the evaluation has used half of its gas.
    pub fn is_half_spent(&self) -> bool {
        self.operations.get() / OPERATIONS > self.limits.borrow().gas / 2
    }

    /// Gives an evaluation its full gas again.
    pub fn renew_gas(&self) {
        self.operations.set(0);
    }

    /// Exchanges the gas and the console output of an action that waits for those of another.
    pub fn exchange(&self, other: Account) -> Account {
        Account {
            operations: self.operations.replace(other.operations),
            console: self.console.replace(other.console),
        }
    }

    /// Counts operations and returns whether the script must stop.
    pub fn spend(&self, operations: u64) -> bool {
        let spent = self.operations.get().saturating_add(operations);
        self.operations.set(spent);
        let limits = self.limits.borrow();
        if spent / OPERATIONS > limits.gas {
            self.stop(Stop::Gas);
        }
        if let Some(cell) = self.cells.borrow_mut().last_mut() {
            *cell = cell.saturating_add(operations);
            if *cell / OPERATIONS > limits.cell_gas() {
                self.stop(Stop::Cell);
            }
        }
        self.ask_time();
        self.stopped.get().is_some()
    }

    /// Starts metering a derived function.
    pub fn enter(&self) {
        self.cells.borrow_mut().push(0);
    }

    /// Stops metering the innermost derived function.
    pub fn leave(&self) {
        self.cells.borrow_mut().pop();
    }

    /// Clears a stop caused by the per-cell gas limit, so that the call continues. Returns whether
    /// there was one.
    pub fn clear_cell_stop(&self) -> bool {
        let cell = self.stopped.get() == Some(Stop::Cell);
        if cell {
            self.stopped.set(None);
            self.owed.set(0);
            if let Some(cell) = self.cells.borrow_mut().last_mut() {
                *cell = 0;
            }
            self.ask_time();
        }
        cell && self.stopped.get().is_none()
    }

    /// Handles QuickJS's poll and returns whether the script must stop. If so, it reserves memory
    /// for the exception. Without memory, QuickJS throws a catchable value instead, which aborts
    /// the process if it ends an async function.
    pub fn interrupt(&self) -> bool {
        let stop = self.stopped.get().is_some() || self.spend(OPERATIONS);
        if stop {
            self.owed.set(ERROR_BLOCKS.0);
        }
        stop
    }

    fn ask_time(&self) {
        if self.deadline.borrow().passed() {
            self.stop(Stop::Time);
        }
    }

    fn stop(&self, why: Stop) {
        if self.stopped.get().is_none() {
            self.stopped.set(Some(why));
        }
    }

    /// Whether `more` bytes may be allocated.
    pub fn admit(&self, more: usize) -> bool {
        if !self.armed.get() {
            return true;
        }
        let owed = self.owed.get();
        if owed > 0 && more <= ERROR_BLOCKS.1 {
            self.owed.set(owed - 1);
            return true;
        }
        if let Some((left, why)) = self.failing_in.get() {
            self.failing_in.set(Some((left.saturating_sub(1), why)));
            if left == 0 {
                self.stop(why);
                return false;
            }
        }
        if !self.fits(more) {
            self.stop(Stop::Heap);
            return false;
        }
        if more >= LARGE {
            self.ask_time();
            return !matches!(self.stopped.get(), Some(Stop::Time | Stop::Gas));
        }
        true
    }

    /// Stops the script for lack of memory. Returns false if it has already been stopped.
    pub fn exhaust_heap(&self) -> bool {
        let was_running = self.stopped.get().is_none();
        self.stop(Stop::Heap);
        was_running
    }

    /// Whether `more` bytes fit under the heap limit.
    pub fn fits(&self, more: usize) -> bool {
        self.heap.get().saturating_add(more as u64) <= self.heap_limit
    }

    pub fn allocated(&self, bytes: usize) {
        self.heap.set(self.heap.get() + bytes as u64);
    }

    pub fn freed(&self, bytes: usize) {
        self.heap.set(self.heap.get().saturating_sub(bytes as u64));
    }

    pub fn heap_limit(&self) -> u64 {
        self.heap_limit
    }

    pub fn heap(&self) -> u64 {
        self.heap.get()
    }

    /// Units of gas spent.
    pub fn gas(&self) -> u64 {
        self.operations.get() / OPERATIONS
    }

    pub fn stopped(&self) -> Option<Stop> {
        self.stopped.get()
    }

    /// The error for a call that was stopped.
    pub fn refusal(&self, why: Stop) -> CallError {
        let limits = self.limits.borrow();
        let (what, limit, setting) = match why {
            Stop::Gas | Stop::Cell => (
                "gas, possibly in an infinite loop",
                limits.gas,
                setting::GAS,
            ),
            Stop::Time => ("time in ms", limits.wall_ms, setting::WALL_MS),
            Stop::Heap => (
                "heap in bytes",
                self.heap_limit - self.allowance,
                setting::HEAP,
            ),
        };
        problem::budget(&limits, what, limit, setting)
    }

    /// Fails all allocations from the `n`th on with the given reason. `None` turns this off.
    #[cfg(test)]
    pub fn fail_from(&self, n: Option<(u64, Stop)>) {
        self.failing_in.set(n);
    }
}
