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
pub mod sealing;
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
