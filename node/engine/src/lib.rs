//! Flower's database engine: records, indexes, derived values and JavaScript execution.
//!
//! Everything is a pure function of a [`View`], with time and randomness passed as arguments. The
//! crate has no clock and does not depend on tokio, redb or openraft. Of Flower's crates it uses
//! only the API types.
//!
//! ```text
//! command ──► sequencer ──► js: the handler ──► txn: reads and writes ──► data, derived, jobs
//!                ▲                                │
//!                └──── read set and patch ◄───────┘     validated patches ──► one log entry
//! ```

pub mod admin;
pub mod data;
pub mod deploy;
pub mod derived;
pub mod error;
pub mod fair;
pub mod jobs;
pub mod js;
pub mod limits;
mod log_scope;
pub mod partition;
mod problem;
pub mod sequencer;
pub mod txn;

pub use data::entry::{Entry, EntryKind};
pub use data::key::Space;
pub use data::reads::{ReadSet, ReadSetBuilder, Window};
pub use data::types::{fits, validate_row};
pub use data::view::{Direction, Overlay, Patch, PatchBuilder, View, Write};
pub use deploy::{DeployError, Deployment, PlannedDeployment};
pub use error::{CallError, ViewError};
pub use js::{BundleError, Evaluated, Isolate, inspect};
pub use limits::{Cost, Deadline, Limits, Stamp};
pub use log_scope::{LogScope, TraceContext};

/// Items that only Flower's own crates use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::admin::{
        expired::{
            ExpiryPage, ExpiryPosition, ExpiryRule, ExpiryRules, count_newly_expired,
            expired_after_restore, expired_in_group,
        },
        export::table::TableScan,
        files::inventory::{FileInventory, FilePosition, ListedFile},
        footprint::{MeasuredUpTo, measure_partition},
    };
    pub use crate::data::parts::{Count, PartSizes, Tenants};
    pub use crate::deploy::growth::{Predicted, Prediction};
    pub use crate::js::attachments::{Attachments, attach_to_outcome, take_attachments};
    pub use crate::js::heap::{shared_heap_bytes, tracks_heap_pages};
    pub use crate::partition::restore::{rollbacks::is_table_import, swap::expiry_holds};
    pub use crate::txn::memory::{ORDINARY_WRITE_BYTES, WriteMemory};
}

// Module paths of the first release.
#[doc(hidden)]
pub use self::{
    admin::{explain, export, import, lint},
    data::{entry, key, reads, view},
    sequencer as lane,
    txn::receipt,
};
