//! The work that spans Raft groups: routing calls, placing, moving and restoring partitions, deployments and files.
//!
//! It uses `flower-backup`, for restores and object stores, and the crates below that. Groups call
//! each other on the admin port; `protocol` declares their requests, and `handlers` serves them.
//!
//! ```text
//!                                ┌──► locate ──► the group that has the partition
//! admin request ──► Coordinator ─┼──► mover, restorer ──► rpc ──► other groups
//!                                └──► Deployer: validate ──► stage ──► roll out
//! query, mutation ──► Dispatcher ──► this group, its leader, or another group
//! upload, download ──► Files ──► object store, and the file's row in its group
//! ```

#[macro_use]
extern crate flower_runtime;

pub mod background;
pub mod calls;
pub mod coordinator;
pub mod deploy;
pub mod files;
pub mod groups;
pub mod handlers;
pub mod levels;
mod placement;
pub mod protocol;
mod registry;
mod validator;

pub use coordinator::Coordinator;
pub use deploy::Deployer;
pub use handlers::{changes, start};
pub use placement::QuotaChange;
pub use protocol::PATH;
pub use protocol::messages::Action as RestoreAction;
pub use registry::restored::Loss;
