//! Helpers for read-only evaluations.

use flower_api::Revision;
use flower_engine::Stamp;
use flower_runtime::env::Env;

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
