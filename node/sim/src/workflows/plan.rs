//! What the administrator does in a run, in order. Pure.

use flower_runtime::env::SeedTree;
use rand::{RngExt, rngs::StdRng};

use crate::plan::pick;

pub const TENANTS: [&str; 2] = ["a", "ab"];
/// The last version of the application. Each version after 0 adds a migration.
pub const LAST_VERSION: u64 = 3;
const OPERATIONS: usize = 40;

/// How the outside services behave.
#[derive(Debug, Clone, Copy, Default)]
pub struct Conditions {
    /// The percentage of requests for a payment that fail.
    pub payments: u32,
    /// The same for mail.
    pub mail: u32,
    /// Whether requests take seconds, so that attempts outlast moves, restores and elections.
    pub slow: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Victim {
    Leader,
    Group,
    /// The leader keeps running, and so do its actions, but it reaches no other node.
    LeadersLinks,
    /// The leader restarts with flipped bits in its state file, and nothing replaces it.
    LeadersFile {
        seed: u64,
    },
}

/// An outage in one group.
#[derive(Debug, Clone, Copy)]
pub struct Kill {
    pub group: usize,
    pub victim: Victim,
    pub power: bool,
    /// Its delay, which makes it hit the operations that follow.
    pub after_ms: u64,
    pub down_ms: u64,
}

/// A `tenant` is an index into [`TENANTS`].
#[derive(Debug, Clone, Copy)]
pub enum Operation {
    /// Places orders, each of which schedules an action and a timer.
    Order {
        tenant: usize,
        count: u64,
    },
    Pause {
        ms: u64,
    },
    Services(Conditions),
    /// Makes a tenant reject later versions, until the administrator needs it to switch.
    Block {
        tenant: usize,
    },
    /// Deploys the next version. Its secret reaches each node at a different time.
    Upgrade,
    Rollback,
    /// Waits for the migrations, as `flower migrations --wait` does.
    AwaitMigrations,
    AwaitJobs,
    /// Notes the time, as a target for restores.
    Mark,
    Restore {
        tenant: usize,
        mark: usize,
    },
    /// Undoes the tenant's last restore, if that is possible.
    Undo {
        tenant: usize,
    },
    /// Starts a move, which continues in the background.
    Move {
        tenant: usize,
        group: usize,
    },
    Kill(Kill),
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// The size of each of the two groups.
    pub replicas: usize,
    pub operations: Vec<Operation>,
}

impl Plan {
    pub fn from_seed(seed: u64) -> Self {
        let rng = &mut SeedTree::from_number(seed).child("workflows").rng();
        let replicas = *pick(rng, &[1, 3]);
        let mut generator = Generator::default();
        let orders = [0, 1].map(|tenant| Operation::Order { tenant, count: 4 });
        let mut operations = vec![Operation::Services(random_conditions(rng))];
        operations.extend(orders);
        while operations.len() < OPERATIONS {
            if rng.random_bool(0.25) {
                operations.push(Operation::Kill(random_kill(rng)));
            }
            operations.extend(generator.next(rng));
        }
        for group in (0..2).filter(|_| replicas > 1) {
            let victim = Victim::LeadersFile { seed: rng.random() };
            let kill = Kill {
                group,
                victim,
                ..random_kill(rng)
            };
            let at = rng.random_range(4..operations.len());
            operations.insert(at, Operation::Kill(kill));
        }
        Self {
            seed,
            replicas,
            operations,
        }
    }
}

fn random_conditions(rng: &mut StdRng) -> Conditions {
    Conditions {
        payments: *pick(rng, &[0, 30]),
        mail: *pick(rng, &[0, 50]),
        slow: rng.random(),
    }
}

fn random_kill(rng: &mut StdRng) -> Kill {
    Kill {
        group: rng.random_range(0..2),
        victim: *pick(rng, &[Victim::Leader, Victim::Group, Victim::LeadersLinks]),
        power: rng.random(),
        after_ms: *pick(rng, &[5, 30, 100, 300, 1_000]) + rng.random_range(0..100),
        down_ms: rng.random_range(100..2_500),
    }
}

/// What the operations so far allow next.
#[derive(Default)]
struct Generator {
    version: u64,
    is_rolled_back: bool,
    marks: usize,
    /// How often each tenant has moved.
    moves: [usize; TENANTS.len()],
}

impl Generator {
    fn next(&mut self, rng: &mut StdRng) -> Vec<Operation> {
        let tenant = rng.random_range(0..TENANTS.len());
        let order = Operation::Order {
            tenant,
            count: rng.random_range(1..=3),
        };
        let pause = Operation::Pause {
            ms: *pick(rng, &[0, 30, 100, 300, 1_000]),
        };
        match rng.random_range(0..18) {
            0 | 1 => vec![order, pause],
            2 => vec![Operation::Services(random_conditions(rng))],
            3 | 4 => vec![Operation::Block { tenant }],
            5..=7 => self.upgrade(rng),
            8 if self.version > 0 && !self.is_rolled_back => {
                self.version -= 1;
                self.is_rolled_back = true;
                vec![Operation::Rollback, order]
            }
            9 => vec![Operation::AwaitMigrations],
            10..=14 if self.marks == 0 || rng.random_bool(0.4) => {
                self.marks += 1;
                vec![order, pause, Operation::Mark]
            }
            10..=14 => {
                let mark = rng.random_range(0..self.marks);
                let mut all = vec![order, Operation::Restore { tenant, mark }, pause];
                all.extend(rng.random_bool(0.4).then_some(Operation::Undo { tenant }));
                all
            }
            15 => vec![Operation::Undo { tenant }],
            _ => {
                self.moves[tenant] += 1;
                let group = (tenant + self.moves[tenant]) % 2;
                vec![Operation::Move { tenant, group }]
            }
        }
    }

    fn upgrade(&mut self, rng: &mut StdRng) -> Vec<Operation> {
        if self.version == LAST_VERSION {
            return Vec::new();
        }
        self.version += 1;
        self.is_rolled_back = false;
        match rng.random() {
            true => vec![Operation::Upgrade],
            false => vec![Operation::Upgrade, Operation::AwaitMigrations],
        }
    }
}
