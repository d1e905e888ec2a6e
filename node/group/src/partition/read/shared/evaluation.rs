//! Helpers for read-only evaluations.

use flower_api::{Revision, errors, wire::Problem};
use flower_engine::{Stamp, ViewError};
use flower_runtime::{
    env::{Env, Tasks},
    net::problem::damaged,
};

/// The timestamp and seed of a read-only evaluation. `what` separates the seeds of different kinds
/// of evaluation.
pub fn read_stamp(env: &Env, what: &str, revision: Revision) -> Stamp {
    let seeds = env.seeds.child(&format!("{what} {revision}"));
    Stamp {
        now_ms: env.clock.wall_ms(),
        revision,
        seed: seeds.into_number(),
    }
}

/// The error for a failed read of the state. Unless the file is damaged, the node stops.
pub fn unreadable(tasks: &Tasks, error: &ViewError) -> Box<Problem> {
    let Err(fatal) = tasks.tolerate(error) else {
        return damaged(tasks, error);
    };
    tasks.fail(fatal);
    let detail = "this node cannot read its state and is stopping; use another node";
    Box::new(errors::INTERNAL.problem(detail))
}
