//! Helpers for read-only evaluations.

use flower_api::{
    Revision,
    wire::{Problem, code},
};
use flower_engine::{Stamp, ViewError};

use crate::env::{Env, Fatal, Tasks};

/// Time and randomness of an evaluation that writes nothing; `what` keeps the seeds of one kind
/// of them apart from those of others.
pub(crate) fn read_stamp(env: &Env, what: &str, revision: Revision) -> Stamp {
    let seeds = env.seeds.child(&format!("{what} {revision}"));
    Stamp {
        now_ms: env.clock.wall_ms(),
        revision,
        seed: seeds.into_number(),
    }
}

/// The state cannot be read: the node stops.
pub(crate) fn unreadable(tasks: &Tasks, error: &ViewError) -> Box<Problem> {
    tasks.fail(Fatal::new(error.to_string()));
    let detail = "this node cannot read its state and is stopping; use another node";
    Box::new(Problem::new(500, code::INTERNAL, "Internal error", detail))
}
