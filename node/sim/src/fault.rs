//! The fault types. `faults` implements them.

/// The target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTarget {
    /// The node with this ordinal.
    Node(u32),
    /// The leader at that time.
    Leader,
    /// A follower.
    Follower,
    /// A follower that the other nodes can reach.
    Near,
}

/// One fault. Times are milliseconds.
#[derive(Debug, Clone, PartialEq)]
pub enum Fault {
    /// Partition a node from all other nodes.
    Isolate {
        /// The target.
        target: FaultTarget,
        /// Also from the clients and the operator.
        wholly: bool,
        /// Duration.
        ms: u64,
    },
    /// Drop all messages from a node to the others, or in the reverse direction.
    OneWay {
        /// The target.
        target: FaultTarget,
        /// Drop incoming messages if true, and outgoing ones otherwise.
        deaf: bool,
        /// Duration.
        ms: u64,
    },
    /// Each message breaks its link with some probability; the link recovers a few messages later.
    Loss {
        /// Probability per 10,000 messages.
        of_10_000: u32,
        /// Duration.
        ms: u64,
    },
    /// Partition two nodes from each other, but not from the rest.
    Pair {
        /// The first node.
        a: u32,
        /// The second node.
        b: u32,
        /// Duration.
        ms: u64,
    },
    /// Delay all messages.
    Delay {
        /// Largest delay.
        latency_ms: u64,
        /// Duration.
        ms: u64,
    },
    /// Kill a process.
    Crash {
        /// The target.
        target: FaultTarget,
        /// Also cut the host's power.
        power: bool,
        /// Downtime.
        ms: u64,
    },
    /// All hosts lose power.
    Blackout {
        /// Time until the first host restarts.
        ms: u64,
    },
    /// All hosts lose power as soon as a leader is elected in a later term.
    Usurp {
        /// Time until the first host restarts.
        ms: u64,
    },
    /// The sender or receiver of the next snapshot loses power.
    CutImage {
        /// The sender if true, and the receiver otherwise.
        sender: bool,
        /// Downtime.
        ms: u64,
    },
    /// Restart a node with SIGTERM.
    Restart {
        /// The target.
        target: FaultTarget,
    },
    /// Hold a node's messages and jobs, then release them all at once.
    Pause {
        /// The target.
        target: FaultTarget,
        /// Duration.
        ms: u64,
    },
    /// Delay each job of a node's dedicated threads.
    SlowDisk {
        /// The target.
        target: FaultTarget,
        /// Maximum delay.
        by_ms: u64,
        /// Duration.
        ms: u64,
    },
    /// Delay each job of the log thread.
    SlowLog {
        /// The target.
        target: FaultTarget,
        /// Maximum delay.
        by_ms: u64,
        /// Duration.
        ms: u64,
    },
    /// The volume has no free space.
    FullDisk {
        /// The target.
        target: FaultTarget,
        /// Duration.
        ms: u64,
    },
    /// Writes fail.
    BadDisk {
        /// The target.
        target: FaultTarget,
    },
    /// Crash a node, and restart it under the same name with an empty volume.
    Wipe {
        /// The target.
        target: FaultTarget,
        /// Downtime.
        ms: u64,
        /// The leader loses power as soon as this node restarts.
        then_leader: bool,
    },
    /// Crash a node and corrupt one of its files.
    Rot {
        /// The target.
        target: FaultTarget,
    },
    /// The wall clock jumps.
    Clock {
        /// The target.
        target: FaultTarget,
        /// Size of the jump.
        by_ms: i64,
    },
    /// The monotonic clock changes its rate.
    Drift {
        /// The target.
        target: FaultTarget,
        /// The rate, in thousandths of the true rate.
        permille: u64,
    },
    /// `spec.replicas` changes.
    Scale {
        /// The new value.
        replicas: u32,
    },
    /// The pod template changes, so every pod must restart.
    Rollout,
    /// The operator is killed and restarted.
    OperatorDies,
    /// An old admin call is delivered again.
    StaleCall,
    /// Deploy another bundle; some need a backfill.
    Deploy {
        /// The bundle's number.
        number: u32,
    },
}

impl Fault {
    /// The fault's target, if it affects a single node.
    pub fn target(&self) -> Option<FaultTarget> {
        match self {
            Self::Isolate { target, .. }
            | Self::OneWay { target, .. }
            | Self::Crash { target, .. }
            | Self::Restart { target }
            | Self::Pause { target, .. }
            | Self::SlowDisk { target, .. }
            | Self::SlowLog { target, .. }
            | Self::Drift { target, .. }
            | Self::FullDisk { target, .. }
            | Self::BadDisk { target }
            | Self::Wipe { target, .. }
            | Self::Rot { target }
            | Self::Clock { target, .. } => Some(*target),
            _ => None,
        }
    }
}
