//! The clients' calls and responses, in real-time order. Data only.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use serde::{Deserialize, Serialize};

/// A call and its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The calling client.
    pub client: u32,
    /// The node of the last attempt.
    pub at: String,
    /// The request.
    pub call: Call,
    /// History position of its start.
    pub begun: u64,
    /// History position of its end; `None` if it never ended.
    pub ended: Option<u64>,
    /// Start time, in milliseconds since the history began.
    pub begun_ms: u64,
    /// End time.
    pub ended_ms: Option<u64>,
    /// Its outcome.
    pub outcome: Outcome,
    /// Number of attempts, all with one idempotency key.
    pub tries: u32,
    /// Number of attempts that were replayed from the receipt.
    pub replays: u32,
}

/// A line of a history file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Line {
    /// A call.
    Op(Op),
    /// The last line: the stored state after all calls.
    End {
        /// Serials of all traces, in order.
        traces: Vec<u64>,
    },
}

/// A read's freshness class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Class {
    /// The node's newest state.
    Local,
    /// At least this revision, the newest that the client has seen.
    Session(u64),
    /// At most this many milliseconds stale.
    Bounded(u64),
    /// Linearizable.
    Fresh,
    /// Delivered by a watch.
    Watch,
}

/// A call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Sets a register.
    Put {
        /// The register.
        key: String,
        /// Unique to this write.
        serial: u64,
    },
    /// Moves money.
    Transfer {
        /// Unique to this write.
        serial: u64,
    },
    /// Reads a register.
    Get {
        /// The register.
        key: String,
        /// The read class.
        class: Class,
    },
    /// Appends a serial to a list.
    Append {
        /// The list.
        list: String,
        /// Unique to this write.
        serial: u64,
    },
    /// Reads all lists.
    Lists {
        /// The read class.
        class: Class,
    },
    /// Reads all registers and accounts.
    Snapshot {
        /// The read class.
        class: Class,
    },
    /// Looks up a write's receipt.
    Receipt {
        /// The write's serial.
        of: u64,
    },
}

/// The outcome of a call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The write was acknowledged.
    Written {
        /// Version, or position in a list; 0 for transfers.
        version: u64,
        /// Revision.
        revision: u64,
    },
    /// A declared fault: nothing was written.
    Fault,
    /// Every attempt was explicitly rejected, so nothing was written.
    NotApplied,
    /// The write may have been applied.
    Unknown,
    /// A register was read.
    Read {
        /// Serial and version, 0 when it was never set.
        found: (u64, u64),
        /// Revision.
        revision: u64,
    },
    /// All registers and accounts were read.
    Snapshot(Box<Snapshot>),
    /// All lists were read.
    Lists(Box<Lists>),
    /// A receipt was looked up.
    Receipt(StoredReceipt),
    /// A read got no response.
    None,
    /// An impossible response: a retry differed from the original, or the response was unreadable.
    Forked(String),
}

/// The contents of a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredReceipt {
    /// As `Outcome::Written`.
    Written {
        /// Version, or position in a list; 0 for transfers.
        version: u64,
        /// Revision.
        revision: u64,
    },
    /// A declared fault.
    Fault,
    /// There is no receipt.
    Nothing,
}

/// All registers and accounts at a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Revision.
    pub revision: u64,
    /// Key, serial, version.
    pub registers: Vec<(String, u64, u64)>,
    /// Name, balance.
    pub accounts: Vec<(String, i64)>,
}

/// All lists at a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lists {
    /// Revision.
    pub revision: u64,
    /// The lists.
    pub lists: Vec<List>,
}

/// One list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// Its name.
    pub name: String,
    /// Positions and serials, as stored.
    pub items: Vec<(u64, u64)>,
    /// Its materialized derived value.
    pub holds: u64,
}

/// The history of a run. Clones share it.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<Inner>>);

struct Inner {
    clock: u64,
    since: Instant,
    ops: Vec<Op>,
}

impl Default for Inner {
    fn default() -> Self {
        Self {
            clock: 0,
            since: Instant::now(),
            ops: Vec::new(),
        }
    }
}

impl Inner {
    /// Returns the next position and the current time.
    fn tick(&mut self) -> (u64, u64) {
        self.clock += 1;
        (self.clock, self.since.elapsed().as_millis() as u64)
    }
}

impl Call {
    /// The serial that a write carries.
    pub fn serial(&self) -> Option<u64> {
        match self {
            Self::Put { serial, .. } | Self::Transfer { serial } | Self::Append { serial, .. } => {
                Some(*serial)
            }
            Self::Get { .. }
            | Self::Snapshot { .. }
            | Self::Lists { .. }
            | Self::Receipt { .. } => None,
        }
    }

    /// A read's freshness class.
    pub fn class(&self) -> Option<Class> {
        match self {
            Self::Get { class, .. } | Self::Snapshot { class } | Self::Lists { class } => {
                Some(*class)
            }
            Self::Put { .. }
            | Self::Transfer { .. }
            | Self::Append { .. }
            | Self::Receipt { .. } => None,
        }
    }
}

impl Outcome {
    /// The revision in the response.
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Written { revision, .. } | Self::Read { revision, .. } => Some(*revision),
            Self::Snapshot(reported) => Some(reported.revision),
            Self::Lists(reported) => Some(reported.revision),
            _ => None,
        }
    }
}

impl History {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the start of a call, and returns its number.
    pub fn begin(&self, client: u32, call: Call) -> usize {
        let mut inner = self.inner();
        let (begun, begun_ms) = inner.tick();
        let op = Op {
            client,
            at: String::new(),
            outcome: match call.serial() {
                Some(_) => Outcome::Unknown,
                None => Outcome::None,
            },
            call,
            begun,
            ended: None,
            begun_ms,
            ended_ms: None,
            tries: 0,
            replays: 0,
        };
        inner.ops.push(op);
        inner.ops.len() - 1
    }

    /// Updates a recorded call.
    pub fn update(&self, number: usize, change: impl FnOnce(&mut Op)) {
        change(&mut self.inner().ops[number]);
    }

    /// Records the end of a call.
    pub fn end(&self, number: usize, outcome: Outcome) {
        let mut inner = self.inner();
        let (ended, ended_ms) = inner.tick();
        let op = &mut inner.ops[number];
        (op.ended, op.ended_ms) = (Some(ended), Some(ended_ms));
        op.outcome = outcome;
    }

    /// Records a result that arrived without a request, as a call that starts and ends at once.
    pub fn note(&self, client: u32, at: &str, call: Call, outcome: Outcome) {
        let number = self.begin(client, call);
        self.update(number, |op| at.clone_into(&mut op.at));
        self.end(number, outcome);
    }

    /// Number of calls so far.
    pub fn count(&self) -> usize {
        self.inner().ops.len()
    }

    /// All calls so far.
    pub fn ops(&self) -> Vec<Op> {
        self.inner().ops.clone()
    }
}

#[cfg(test)]
impl Op {
    /// A synthetic call of client 1, with one millisecond per history position.
    pub fn made(call: Call, outcome: Outcome, begun: u64, ended: impl Into<Option<u64>>) -> Self {
        let ended = ended.into();
        Self {
            client: 1,
            at: String::new(),
            call,
            begun,
            ended,
            begun_ms: begun,
            ended_ms: ended,
            outcome,
            tries: 1,
            replays: 0,
        }
    }
}
