//! Derives the limits of the memory account from the node's plan. Pure.

use flower_api::{
    limits::MIB,
    sizing::{CachePolicy, MemoryPlan},
};
use flower_runtime::memory::Limits;

/// The pages of the program that a busy node keeps running. The kernel can evict them, so they share
/// the memory that is kept for the growth of heaps.
pub(super) const PROGRAM_BYTES: u64 = 20 * MIB;
/// The least memory between the budget and the maximum.
const MIN_RESERVE_BYTES: u64 = 12 * MIB;
/// An owner's allowance is the limit divided by this.
const ALLOWANCE_PART: u64 = 64;

/// The part of the limit that is always left to the kernel: a quarter of the headroom.
pub(super) fn kernel_bytes(limit: u64, cache: CachePolicy) -> u64 {
    (limit - cache.usable_bytes(limit)) / 4
}

/// `heap_growth` is the memory that the workers would add by filling their heaps. Calls reserve
/// nothing for that, and Raft nothing for its messages, so both are set aside.
pub(super) fn limits(plan: &MemoryPlan, cache: CachePolicy, heap_growth: u64) -> Limits {
    let limit = plan.limit_bytes;
    let usable = (limit - kernel_bytes(limit, cache)).saturating_sub(plan.log_bytes / 2);
    let set_aside = heap_growth.max(PROGRAM_BYTES + MIN_RESERVE_BYTES);
    Limits {
        budget: usable.saturating_sub(set_aside),
        maximum: usable.saturating_sub((set_aside / 2).max(PROGRAM_BYTES)),
        allowance: limit / ALLOWANCE_PART,
    }
}

#[cfg(test)]
mod tests {
    use flower_api::sizing::{Profile, Workload};

    use super::*;

    #[test]
    fn the_budgets_are_those_of_the_manual() {
        for (name, mib, expected) in [("small", 128, 87), ("", 512, 378), ("", 4_096, 3_783)] {
            let load = Workload::of_variables(|key| (key == "FLOWER_PROFILE").then_some(name));
            let cache = CachePolicy::default();
            let plan = Profile::named(Some(name))
                .split(mib * MIB, cache, load, false)
                .unwrap();
            assert_eq!(
                limits(&plan, cache, plan.heaps_bytes).budget / MIB,
                expected
            );
        }
    }
}
