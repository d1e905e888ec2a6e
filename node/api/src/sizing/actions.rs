//! The threads and the memory of actions. They come out of the headroom and are used only while
//! actions need them, so a limit that fits an application without actions also fits one with them.

use super::{MemoryPlan, actions_bytes};
use crate::limits::{GIB, MIB};

/// Actions leave the limit divided by this to the kernel and to peaks, before they take more than
/// their minimum.
const PEAKS_PART: u64 = 16;
const MAX_THREADS: u32 = 8;

/// The threads and memory of a node's actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ActionPlan {
    /// The threads that run them. Each may fill one heap while it does.
    pub threads: usize,
    /// All other memory: the next two parts, and in what they leave unused, the loaded bundles and
    /// the states of waiting actions.
    pub total_bytes: u64,
    /// Inputs, requests and responses.
    pub data_bytes: u64,
    /// The heaps of actions that cannot be replayed. One such heap is allowed even if it is larger.
    pub own_heaps_bytes: u64,
    /// The memory that the limit leaves beyond this plan.
    unused_bytes: u64,
}

impl ActionPlan {
    /// The memory of a new password hash, which every node has room for.
    pub const PASSWORD_BYTES: u64 = 7 * MIB;
    /// The most memory of a stored password hash.
    pub const MAX_PASSWORD_BYTES: u64 = 64 * MIB;

    /// The most threads of a node with this many workers for queries and mutations.
    pub fn max_threads(workers: u32) -> usize {
        workers.saturating_sub(1).clamp(2, MAX_THREADS) as usize
    }

    /// The plan for a node with this many workers, and this heap limit.
    pub fn of(plan: &MemoryPlan, workers: u32, heap_bytes: u64) -> Self {
        let (limit, heap_bytes) = (plan.limit_bytes, heap_bytes.max(1));
        let data_bytes = actions_bytes(limit);
        let taken = plan.planned_bytes() + limit / PEAKS_PART + data_bytes + heap_bytes;
        let spare = limit.saturating_sub(taken);
        // A second thread comes first. Further ones leave half of the spare memory to heaps.
        let more_threads = (spare / 2 / heap_bytes)
            .max(u64::from(spare >= heap_bytes))
            .min(Self::max_threads(workers) as u64 - 1);
        let heaps = (spare - more_threads * heap_bytes).min((limit / 4).min(GIB));
        let used = plan.planned_bytes() + (1 + more_threads) * heap_bytes + data_bytes + heaps;
        Self {
            threads: 1 + more_threads as usize,
            total_bytes: data_bytes + heaps,
            data_bytes,
            own_heaps_bytes: heaps,
            unused_bytes: limit.saturating_sub(used),
        }
    }

    /// The most memory that hashing a password may take.
    pub fn password_bytes(&self) -> u64 {
        (self.unused_bytes + self.own_heaps_bytes)
            .clamp(Self::PASSWORD_BYTES, Self::MAX_PASSWORD_BYTES)
    }

    /// The plan while a password hash takes `bytes`: first unused memory, then that of heaps, and
    /// then up to half of that for data.
    #[must_use]
    pub fn while_hashing(self, bytes: u64) -> Self {
        let lacking = bytes.saturating_sub(self.unused_bytes);
        let from_heaps = lacking.min(self.own_heaps_bytes);
        let from_data = (lacking - from_heaps).min(self.data_bytes / 2);
        Self {
            threads: self.threads,
            total_bytes: self.total_bytes - from_heaps - from_data,
            data_bytes: self.data_bytes - from_data,
            own_heaps_bytes: self.own_heaps_bytes - from_heaps,
            unused_bytes: self.unused_bytes.saturating_sub(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sizing::{CachePolicy, Profile, Workload};

    #[test]
    fn actions_fit_in_the_headroom_and_get_a_second_thread_where_it_fits() {
        for (name, least, two_threads) in [("standard", 250, 512), ("small", 128, 256)] {
            let load = Workload::of_variables(|key| (key == "FLOWER_PROFILE").then_some(name));
            for mib in (least..4_096).step_by(3).chain([65_536]) {
                let plan = Profile::named(Some(name)).split(
                    mib * MIB,
                    CachePolicy::default(),
                    load,
                    false,
                );
                let plan = plan.unwrap();
                let actions = ActionPlan::of(&plan, load.workers, load.heap_bytes);
                let bytes = actions.total_bytes + actions.threads as u64 * load.heap_bytes;
                assert!(plan.planned_bytes() + bytes <= mib * MIB, "{mib} MiB");
                assert_eq!(actions.data_bytes, actions_bytes(mib * MIB));
                assert!(mib < two_threads || actions.threads == 2, "{mib} MiB");
                let password = actions.password_bytes();
                let yielded = actions.total_bytes - actions.while_hashing(password).total_bytes;
                let hashing = plan.planned_bytes() + bytes + password - yielded;
                assert!(hashing <= mib * MIB, "{mib} MiB");
            }
        }
    }
}
