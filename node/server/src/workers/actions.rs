//! The worker that runs actions, and the heaps that it keeps between their steps.

use std::sync::Arc;

use flower_engine::{
    Deadline, Deployment, Isolate, Limits,
    js::action::{Run, Step},
};

use super::{Isolates, Workers};
use crate::env::{Env, Job, LaneGone, LaneId, Lanes};

/// The number of the action worker's thread, which is above that of any other worker.
const THREAD: u32 = 100;
const MAX_HEAPS: usize = 32;

/// Gives a second pool threads of its own.
struct OwnThreads(Arc<dyn Lanes>);

fn renumbered(lane: LaneId) -> LaneId {
    match lane {
        LaneId::Worker(number) => LaneId::Worker(THREAD + number),
        lane => lane,
    }
}

impl Lanes for OwnThreads {
    fn submit(&self, lane: LaneId, job: Job) -> Result<(), LaneGone> {
        self.0.submit(renumbered(lane), job)
    }

    fn replace(&self, stuck: LaneId) {
        self.0.replace(renumbered(stuck));
    }

    fn abandoned(&self) -> usize {
        self.0.abandoned()
    }
}

impl Workers {
    /// A pool of one worker. The limit on running actions bounds its queue.
    pub(crate) fn for_actions(env: &Env, limits: Limits) -> Self {
        let env = Env {
            lanes: Arc::new(OwnThreads(env.lanes.clone())),
            seeds: env.seeds.child("action worker"),
            ..env.clone()
        };
        Self::new(&env, limits, 1, 1 << 24)
    }
}

/// One isolate for each bundle, least recently used first.
#[derive(Default)]
pub(super) struct Heaps(Vec<Isolate>);

impl Heaps {
    fn bytes(&self) -> u64 {
        let each = |isolate: &Isolate| isolate.memory_bytes() + isolate.waiting_bytes();
        self.0.iter().map(each).sum()
    }

    fn take(&mut self, hash: &str) -> Option<Isolate> {
        let at = (self.0.iter()).position(|isolate| isolate.deployment().hash == hash)?;
        Some(self.0.remove(at))
    }

    fn keep(&mut self, isolate: Isolate, budget: u64) {
        if !isolate.must_recycle() {
            self.0.push(isolate);
        }
        while self.0.len() > 1 && (self.0.len() > MAX_HEAPS || self.bytes() > budget) {
            self.0.remove(0);
        }
    }
}

impl Isolates {
    /// Runs the next step of an action. The heaps and waiting actions that are kept afterwards fit in
    /// `budget` bytes, unless that is less than one heap.
    pub(crate) fn act(
        &mut self,
        run: &mut Run,
        deployment: &Arc<Deployment>,
        budget: u64,
        deadline: &Deadline,
    ) -> Step {
        let kept = self.actions.take(&deployment.hash);
        match kept.map_or_else(|| self.load(deployment.clone()), Ok) {
            Ok(mut isolate) => {
                let room = budget.saturating_sub(self.actions.bytes() + isolate.memory_bytes());
                let step = isolate.take_turn(run, room, deadline);
                self.actions.keep(isolate, budget);
                step
            }
            Err(error) => Step {
                outcome: Some(Err(error.into())),
                ..Step::default()
            },
        }
    }
}
