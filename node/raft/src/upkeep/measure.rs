//! Measures the stored bytes of the partitions and tables in the background, if the file lacks them.

use std::time::Duration;

use flower_runtime::env::{Env, Fatal};

use crate::storage::state::StateStore;

/// Each step is followed by a pause this many times as long, which leaves the disk to other work.
const PAUSE_FACTOR: u32 = 3;
const MIN_PAUSE: Duration = Duration::from_millis(1);

fn is_complete(view: &flower_store::StateView) -> bool {
    view.is_measured() && view.part_sizes().is_some()
}

/// Runs until the node stops.
pub(crate) async fn run(env: Env, state: StateStore) -> Result<(), Fatal> {
    let measure = async {
        loop {
            while is_complete(&state.view()) {
                state.replaced().await;
            }
            match state.measure().await {
                Ok(took) => env.sleep(MIN_PAUSE.max(took * PAUSE_FACTOR)).await,
                Err(_) if state.view().damage().is_some() => state.replaced().await,
                Err(error) => {
                    return Fatal::new(format!("cannot measure the stored data: {error}"));
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = env.tasks.stopping() => Ok(()),
        fatal = measure => Err(fatal),
    }
}
