//! The operations of a run.

use rand::{RngExt, SeedableRng, rngs::StdRng};

pub const TENANTS: [&str; 2] = ["acme", "zeta"];
pub const SOURCE: &str = "simulated";
pub const STANDBY: &str = "standby";
pub const FORK: &str = "fork";
/// The hosts of the cluster that has the id of the source.
pub const NAMESAKE: &str = "namesake";
/// Long enough for the sweep to delete what nothing protects.
pub const SETTLE: Operation = Operation::Pause { seconds: 35 };

/// A number stands for a tenant. An operation that does not apply is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Upload(usize),
    /// Deletes the row of the newest file.
    Delete(usize),
    Pause {
        seconds: u32,
    },
    /// Continues in the background.
    Move {
        tenant: usize,
        group: u32,
    },
    /// Notes the present as a target for restores.
    Mark,
    Pin,
    /// Releases the oldest pin.
    Release,
    /// Removes all kept snapshots from the store, as a lifecycle rule would.
    LosePins,
    /// Rolls back to the last mark.
    Restore(usize),
    /// Rolls back to the oldest pin.
    RestorePin(usize),
    Undo(usize),
    DiscardUndo(usize),
    PowerCut {
        group: usize,
        after_ms: u64,
    },
    StoreFailures {
        percent: u32,
    },
    /// Switches to a standby, on which the plan continues.
    Promote,
    /// Restores a second cluster, while the plan continues on the first.
    Fork,
    /// Forms a cluster with the id of the source, which tries to upload.
    Namesake,
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// The members of the source's group 0. All other groups have one.
    pub replicas: usize,
    pub operations: Vec<Operation>,
}

/// The hosts of a cluster, by group.
pub fn groups(name: &str, replicas: usize) -> Vec<Vec<String>> {
    let first = (0..replicas).map(|ordinal| format!("g0-{ordinal}-{name}"));
    vec![first.collect(), vec![format!("g1-0-{name}")]]
}

impl Plan {
    pub fn directed(operations: &[Operation]) -> Self {
        Self {
            seed: 1,
            replicas: 1,
            operations: operations.to_vec(),
        }
    }

    pub fn random(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut operations = vec![Operation::Upload(0), Operation::Upload(1)];
        operations.extend((0..50).map(|_| random_operation(rng)));
        for other in [Operation::Promote, Operation::Fork, Operation::Namesake] {
            if rng.random() {
                operations.insert(rng.random_range(2..operations.len()), other);
            }
        }
        operations.extend([Operation::StoreFailures { percent: 0 }, SETTLE]);
        operations.extend([0, 1].map(Operation::Undo));
        operations.extend([Operation::Delete(0), Operation::Delete(1), SETTLE]);
        operations.extend([0, 1].map(Operation::RestorePin));
        Self {
            seed,
            replicas: if rng.random_ratio(1, 3) { 3 } else { 1 },
            operations,
        }
    }

    pub fn hosts(&self) -> Vec<String> {
        let others = self
            .operations
            .iter()
            .flat_map(|operation| match operation {
                Operation::Promote => groups(STANDBY, 1),
                Operation::Fork => groups(FORK, 1),
                Operation::Namesake => groups(NAMESAKE, 1),
                _ => Vec::new(),
            });
        groups(SOURCE, self.replicas)
            .into_iter()
            .chain(others)
            .flatten()
            .collect()
    }
}

fn random_operation(rng: &mut StdRng) -> Operation {
    let tenant = rng.random_range(0..TENANTS.len());
    match rng.random_range(0..50) {
        0..10 => Operation::Upload(tenant),
        10..19 => Operation::Delete(tenant),
        19..24 => Operation::Pause {
            seconds: rng.random_range(1..25),
        },
        24..27 => Operation::Move {
            tenant,
            group: rng.random_range(0..2),
        },
        27..31 => Operation::Mark,
        31..33 => Operation::Pin,
        33 => Operation::Release,
        34 => Operation::LosePins,
        35..38 => Operation::Restore(tenant),
        38 => Operation::RestorePin(tenant),
        39..41 => Operation::Undo(tenant),
        41..45 => Operation::DiscardUndo(tenant),
        45..48 => Operation::PowerCut {
            group: rng.random_range(0..2),
            after_ms: rng.random_range(0..300),
        },
        _ => Operation::StoreFailures {
            percent: [0, 0, 1, 3][rng.random_range(0..4)],
        },
    }
}
