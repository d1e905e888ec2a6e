//! Makes room for a large write that is first in line, on a node whose memory other work holds.
//!
//! Its copies would kill the node, and waiting in the sequencer would hold up all other writes. So
//! it gives up its patch and its place, and keeps only a reservation, which admits no other work.

use std::time::Duration;

use flower_api::wire::Problem;
use tokio::sync::Mutex;

use crate::{
    env::{Env, Mono},
    memory::{Balance, Owner, Reservation},
};

const POLL: Duration = Duration::from_millis(50);

/// Whether the large writes that have reserved memory can proceed. They also do if other work holds
/// so little that waiting for it would not help.
pub(super) fn has_room(balance: &Balance) -> bool {
    let reserved = &balance.reserved;
    let others = reserved.total() - reserved[Owner::Heaps] - reserved[Owner::LargeWrites];
    balance.excess() == 0 || others <= 2 * balance.limits.allowance
}

/// The writes that wait, in the order of their arrival.
#[derive(Default)]
pub(super) struct Line(Mutex<()>);

impl Line {
    /// Reserves `bytes`, and waits until the node has them.
    pub async fn wait(
        &self,
        env: &Env,
        bytes: u64,
        deadline: Mono,
    ) -> Result<Reservation, Box<Problem>> {
        let account = env.memory();
        let wait = async {
            let _turn = self.0.lock().await;
            // An earlier write will leave its room, so nothing more must be freed.
            while account.balance().reserved[Owner::LargeWrites] > 0 {
                env.sleep(POLL).await;
            }
            let memory = account.charge(Owner::LargeWrites, bytes);
            while !has_room(&account.balance()) {
                env.sleep(POLL).await;
            }
            memory
        };
        let memory = env.until(deadline, wait).await;
        memory.ok_or_else(|| account.refuse(Owner::LargeWrites, None, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Limits;

    #[test]
    fn a_write_waits_only_for_memory_that_other_work_will_free() {
        for (heaps, requests, expected) in [(50, 70, true), (50, 71, false), (150, 8, true)] {
            let limits = Limits {
                budget: 170,
                maximum: 200,
                allowance: 4,
            };
            let mut balance = Balance {
                limits,
                ..Balance::default()
            };
            balance.reserved[Owner::LargeWrites] = 80;
            balance.reserved[Owner::Heaps] = heaps;
            balance.reserved[Owner::LargeRequests] = requests;
            assert_eq!(has_room(&balance), expected, "{heaps} {requests}");
        }
    }
}
