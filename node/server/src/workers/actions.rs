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

/// Isolates, least recently used first, each with the unfinished action whose state it holds.
#[derive(Default)]
pub(super) struct Heaps(Vec<(Isolate, Option<u64>)>);

impl Heaps {
    fn bytes(&self) -> u64 {
        self.0
            .iter()
            .map(|(isolate, _)| isolate.memory_bytes())
            .sum()
    }

    /// An isolate of the bundle, and whether it holds this action's state. It takes another
    /// action's only when there is no room for a new one.
    fn take(&mut self, hash: &str, action: u64, budget: u64) -> Option<(Isolate, bool)> {
        let find = |wanted: &dyn Fn(Option<u64>) -> bool| {
            (self.0.iter())
                .position(|(isolate, holder)| isolate.deployment().hash == hash && wanted(*holder))
        };
        let is_full = |at: &usize| {
            self.0.len() >= MAX_HEAPS || self.bytes() + self.0[*at].0.memory_bytes() > budget
        };
        let at = find(&|holder| holder == Some(action))
            .or_else(|| find(&|holder| holder.is_none()))
            .or_else(|| find(&|_| true).filter(is_full))?;
        let (isolate, holder) = self.0.remove(at);
        Some((isolate, holder == Some(action)))
    }

    fn keep(&mut self, isolate: Isolate, holder: Option<u64>, budget: u64) {
        if !isolate.must_recycle() {
            self.0.push((isolate, holder));
        }
        while self.0.len() > 1 && (self.0.len() > MAX_HEAPS || self.bytes() > budget) {
            self.0.remove(0);
        }
    }
}

impl Isolates {
    /// Runs the next step of the action with this number. The heaps that are kept afterwards fit in
    /// `budget` bytes, unless there is only one.
    pub(crate) fn act(
        &mut self,
        (number, run): (u64, &mut Run),
        deployment: &Arc<Deployment>,
        budget: u64,
        deadline: &Deadline,
    ) -> Step {
        let kept = self.actions.take(&deployment.hash, number, budget);
        match kept.map_or_else(|| self.load(deployment.clone()).map(|new| (new, false)), Ok) {
            Ok((mut isolate, resumes)) => {
                let step = isolate.act(run, resumes, deadline);
                let holder = step.outcome.is_none().then_some(number);
                self.actions.keep(isolate, holder, budget);
                step
            }
            Err(error) => Step {
                outcome: Some(Err(error.into())),
                ..Step::default()
            },
        }
    }
}
