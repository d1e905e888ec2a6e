//! Makes room on a follower for a large entry, which is in memory several times until it is applied.
//!
//! A follower must take every entry, but it can take it later. If other work holds its memory, it
//! reserves what it needs, which admits no more of that work, and lets the leader try again.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use flower_engine::txn::memory::ORDINARY_WRITE_BYTES;
use flower_runtime::{
    env::{Env, Mono},
    memory::{Owner, Reservation, WRITE_COPIES},
};
use flower_store::LogRecord;
use parking_lot::Mutex;

use crate::storage::state::StateStore;

/// How long an append waits for memory; less than its sender waits. The reservation then stays as
/// long again, for the next attempt.
const WAIT: Duration = Duration::from_secs(2);
/// After this long, the entry is taken in any case, because the group may need it to commit.
const MAX_DELAY: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct LargeEntries {
    /// The claim of an append that was turned away.
    waiting: Mutex<Weak<Claim>>,
}

struct Claim {
    since: Mono,
    memory: Mutex<Reservation>,
}

impl Claim {
    fn is_granted(&self, bytes: u64) -> bool {
        let mut memory = self.memory.lock();
        let reserved = memory.account().balance().reserved[Owner::LargeWrites];
        match reserved.saturating_sub(memory.bytes()) {
            0 => {
                memory.set(bytes);
                memory.account().balance().has_memory_for_writes()
            }
            // One entry is logged while another is applied. Any others wait on the disk.
            earlier => earlier >= 2 * bytes || memory.try_grow_to(bytes),
        }
    }
}

impl LargeEntries {
    /// Reserves memory for these records until they are applied. False if there is none yet.
    pub(crate) async fn admit(&self, env: &Env, state: &StateStore, records: &[LogRecord]) -> bool {
        let largest = records.iter().max_by_key(|record| record.size());
        let Some(record) = largest.filter(|record| record.size() > ORDINARY_WRITE_BYTES) else {
            return true;
        };
        let start = env.clock.mono();
        let claim = std::mem::take(&mut *self.waiting.lock()).upgrade();
        let claim = claim.unwrap_or_else(|| {
            Arc::new(Claim {
                since: start,
                memory: env.memory().open(Owner::LargeWrites, None).into(),
            })
        });
        while !claim.is_granted(WRITE_COPIES * record.size())
            && env.clock.mono() < claim.since + MAX_DELAY
        {
            if env.clock.mono() >= start + WAIT {
                *self.waiting.lock() = Arc::downgrade(&claim);
                hold(env, claim, WAIT, std::future::pending());
                return false;
            }
            env.sleep(POLL).await;
        }
        let (mut applied, index) = (state.applied(), record.position.index);
        hold(env, claim, MAX_DELAY, async move {
            let is_applied = applied.wait_for(|at| at.position.is_some_and(|at| at.index >= index));
            let _ = is_applied.await;
        });
        true
    }
}

/// Keeps a claim until `end`, but for at most `limit`.
fn hold(
    env: &Env,
    claim: Arc<Claim>,
    limit: Duration,
    end: impl Future<Output = ()> + Send + 'static,
) {
    let timer = env.clone();
    env.tasks.spawn_brief("large entry", async move {
        timer.within(limit, end).await;
        drop(claim);
    });
}
