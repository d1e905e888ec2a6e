//! Makes room for a large write that is first in line, on a node whose memory other work holds.
//!
//! Its copies would kill the node, and waiting in the sequencer would hold up all other writes. So
//! it gives up its patch and its place, and keeps only a reservation, which admits no other work.

use std::time::Duration;

use flower_api::wire::Problem;
use flower_runtime::{
    env::{Env, Mono},
    memory::{Owner, Reservation},
};
use tokio::sync::Mutex;

const POLL: Duration = Duration::from_millis(50);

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
            while !account.balance().has_memory_for_writes() {
                env.sleep(POLL).await;
            }
            memory
        };
        let memory = env.until(deadline, wait).await;
        memory.ok_or_else(|| account.refuse(Owner::LargeWrites, None, bytes))
    }
}
