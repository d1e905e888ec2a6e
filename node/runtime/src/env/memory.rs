//! The ways to wait for the node's memory account.

use std::time::Duration;

use flower_api::wire::Problem;
use flower_engine::partition::Partition;

use super::Env;
use crate::memory::{Account, Owner, Reservation};

/// How long new work waits for memory before it is refused.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// How long work that cannot be refused waits for other work to make room.
const ROOM_WAIT: Duration = Duration::from_secs(2);
const ROOM_POLL: Duration = Duration::from_millis(50);

impl Env {
    /// The node's memory account.
    pub fn memory(&self) -> &Account {
        &self.tasks.memory
    }

    /// Reserves memory for new work, or refuses it after a short wait.
    pub async fn reserve_memory(
        &self,
        owner: Owner,
        partition: Option<&Partition>,
        bytes: u64,
    ) -> Result<Reservation, Box<Problem>> {
        let account = self.memory();
        let reserved = self.within(MAX_WAIT, account.reserve(owner, partition, bytes));
        (reserved.await).ok_or_else(|| account.refuse(owner, partition, bytes))
    }

    /// Reserves memory for work that must make progress, such as a backup. If the account is
    /// exhausted, other work first gets a moment to end.
    pub async fn claim_memory(&self, owner: Owner, bytes: u64) -> Reservation {
        let reservation = self.memory().charge(owner, bytes);
        let deadline = self.clock.mono() + ROOM_WAIT;
        while self.memory().balance().excess() > 0 && self.clock.mono() < deadline {
            self.sleep(ROOM_POLL).await;
        }
        reservation
    }
}
