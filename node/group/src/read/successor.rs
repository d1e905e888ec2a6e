//! Tells the paths that read no state, such as that of a cached result, that a standby has taken
//! this cluster's place.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use flower_api::wire::Problem;
use flower_engine::partition::Successor;
use flower_raft::Consensus;
use flower_runtime::env::{Env, Fatal, ThreadId};

/// The least time between two looks at the state.
const PAUSE: Duration = Duration::from_millis(250);

/// The group's successor, as of a moment ago. Cheap to clone.
#[derive(Clone, Default)]
pub struct KnownSuccessor(Arc<ArcSwapOption<Successor>>);

impl KnownSuccessor {
    pub(super) fn start(env: &Env, consensus: &Consensus) -> Self {
        let known = Self::default();
        let follow = known.clone().follow(env.clone(), consensus.clone());
        env.tasks.spawn("successor", follow);
        known
    }

    /// The error for a client's read, once the standby may have newer data.
    pub fn refusal(&self) -> Option<Box<Problem>> {
        let successor = self.0.load();
        Some(Box::new(successor.as_ref()?.refusal()))
    }

    async fn follow(self, env: Env, consensus: Consensus) -> Result<(), Fatal> {
        let mut applied = consensus.applied();
        applied.mark_changed();
        let follow = async {
            while applied.changed().await.is_ok() {
                let view = consensus.view();
                let read = env.run_on(ThreadId::Archive, move || Successor::of(&*view));
                // Those who serve calls report a state that cannot be read.
                if let Ok(Ok(successor)) = read.await {
                    self.0.store(successor.map(Arc::new));
                }
                env.tick(PAUSE).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => Ok(()),
            ended = follow => ended,
        }
    }
}
