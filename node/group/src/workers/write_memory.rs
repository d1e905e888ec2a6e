//! The reservation of a large mutation, which grows with its writes.

use flower_api::limits::MIB;
use flower_engine::txn::memory::WriteMemory;
use flower_runtime::memory::{Account, Owner, Reservation, WRITE_COPIES};
use parking_lot::Mutex;

/// The writes that one step of a reservation covers.
const STEP_BYTES: u64 = MIB / 2;

/// How a mutation gets the memory for its writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Nothing that is ahead of it could free memory, so it is evaluated to its end.
    First,
    /// It gets only what is free.
    Later,
}

/// What a mutation has got.
#[derive(Default)]
pub(crate) enum Grant {
    /// Its writes are small.
    #[default]
    Nothing,
    Reserved(Reservation),
    /// It was stopped, and its outcome means nothing.
    Denied,
}

/// The memory of the mutation that one worker runs.
pub(super) struct Writes {
    account: Account,
    /// Absent during other work. That runs alone, and is counted when it is proposed.
    running: Mutex<Option<(Turn, Grant)>>,
}

impl Writes {
    pub fn new(account: Account) -> Self {
        let running = Mutex::default();
        Self { account, running }
    }

    pub fn begin(&self, turn: Turn, reserved: Option<Reservation>) {
        *self.running.lock() = Some((turn, reserved.map_or(Grant::Nothing, Grant::Reserved)));
    }

    pub fn end(&self) -> Grant {
        let running = self.running.lock().take();
        running.map(|(_, grant)| grant).unwrap_or_default()
    }
}

impl WriteMemory for Writes {
    fn allows(&self, bytes: u64) -> bool {
        let Some((turn, grant)) = &mut *self.running.lock() else {
            return true;
        };
        let mut memory = match std::mem::replace(grant, Grant::Denied) {
            Grant::Nothing => self.account.open(Owner::LargeWrites, None),
            Grant::Reserved(memory) => memory,
            Grant::Denied => return false,
        };
        let needed = WRITE_COPIES * bytes.next_multiple_of(STEP_BYTES);
        match turn {
            Turn::First => memory.set(needed.max(memory.bytes())),
            Turn::Later if memory.try_grow_to(needed) => {}
            Turn::Later => return false,
        }
        *grant = Grant::Reserved(memory);
        true
    }
}
