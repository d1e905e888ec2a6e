//! The checkpoint schedule.
//!
//! A checkpoint writes every page changed since the previous one, so under steady load fewer of
//! them mean much less I/O. But replaced pages are not reused until then, so checkpoints are spread
//! out only while the volume has room.

use flower_runtime::env::{Env, Fatal};

use crate::{
    settings::ConsensusSettings,
    storage::{space::Space, state::StateStore},
};

/// Free space that allows spreading, as a multiple of the checkpoint size.
const AMPLE_FACTOR: u64 = 256;
/// The factors by which the checkpoint size and interval then grow.
const SPREAD: (u64, u32) = (4, 10);

/// Runs until the node stops.
pub(crate) async fn run(
    env: Env,
    state: StateStore,
    space: Space,
    settings: ConsensusSettings,
) -> Result<(), Fatal> {
    loop {
        let due = tokio::select! {
            due = wait(&env, &state, &space, &settings) => due,
            () = env.tasks.stopping() => return Ok(()),
        };
        if due
            && let Err(error) = state.checkpoint().await
            && !env.tasks.is_stopping()
        {
            return Err(Fatal::new(format!("a checkpoint failed: {error}")));
        }
    }
}

/// Waits until a checkpoint is due; false if a log purge made one meanwhile.
async fn wait(env: &Env, state: &StateStore, space: &Space, settings: &ConsensusSettings) -> bool {
    while !state.is_dirty() {
        state.dirtied().await;
    }
    let previous = state.checkpoint_position();
    let is_ample = space.disk().free_bytes / AMPLE_FACTOR > settings.checkpoint_bytes;
    let (sizes, intervals) = if is_ample { SPREAD } else { (1, 1) };
    for _ in 0..intervals {
        let before = state.view().applied();
        let filled = async {
            while state.dirty_bytes() < sizes * settings.checkpoint_bytes {
                state.dirtied().await;
            }
        };
        let full = env
            .within(settings.checkpoint_every, filled)
            .await
            .is_some();
        if full || state.view().applied() == before {
            return true;
        }
        if state.checkpoint_position() != previous {
            return false;
        }
    }
    true
}
