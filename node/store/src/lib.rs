//! Flower's on-disk storage, and the only crate that uses redb.
//!
//! It is synchronous and starts no threads; readers use immutable views. The log (`raft.redb` and
//! `raft.journal`) takes one sync per flush. The state (`state.redb`) is durable only at
//! checkpoints, which wait for the log. The crate decides nothing by a clock, and does not depend
//! on tokio or openraft. It stores the engine's keys and patches, and reaches files through
//! [`disk`], which the simulator replaces.
//!
//! ```text
//! entry ──► log: raft.journal ──► raft.redb
//! patch ──► write buffer ──► state.redb ──► checkpoint, snapshot
//!                │               │
//!                └──► view ◄── value cache, prefetching
//! ```

mod backend;
pub mod compaction;
pub mod contract;
mod damage;
pub mod data_dir;
mod dense;
pub mod disk;
pub mod error;
pub mod fuzz;
pub mod log;
mod misses;
mod overflow;
mod pages;
pub mod record;
pub mod recovery;
pub mod sabotage;
mod scrub;
pub mod sim_disk;
mod sizes;
pub mod snapshot;
pub mod state;
mod tables;
mod value_cache;
mod view;

pub use damage::is_damage;
pub use data_dir::{
    AdoptError, DataDir, DirReport, DirSettings, Identity, OpenDir, Opened, is_opening, went_back,
};
pub use dense::{is_block, sample_block};
pub use disk::{Disk, DiskSpace, FileName, RealDisk};
pub use error::{Fatal, OpenError};
pub use log::{Bounds, Flushed, Log, LogReader, LogStats};
pub use record::{BadRecord, LogPosition, LogRecord, Payload};
pub use recovery::Accepted;
pub use scrub::{ScrubProgress, ScrubStep};
pub use sim_disk::SimDisk;
pub use snapshot::{Readable, Received, Receiving, SnapshotError, SnapshotReader, Verified};
pub use state::{
    Applied, Checkpointed, Commit, CommitResult, OpenReport, PageCacheStats, State, StateStats,
};
pub use value_cache::ValueCacheStats;
pub use view::{Measurement, StateView, Totals, Views};

pub use self::{
    dense::dense_bytes,
    disk::{
        CachedFile,
        cache::{Cached, FileCache},
        call_reads::{CallReads, CallScope},
        pending::{Access, Activity, PendingIo},
        reuse::Distances,
    },
    misses::{PendingRead, Scheduled, Scheduler, deferrable},
};
pub use sim_disk::latency::{Latency, ReadStats};
