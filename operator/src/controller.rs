//! The controllers, in `resources`, and the phases of a reconciliation: validate, observe, plan,
//! execute and status. A phase imports only earlier ones, and the manifests of `build`.
//! Validation, building and planning are pure.

pub mod build;
mod execute;
pub mod observe;
pub mod plan;
pub mod preview;
pub(crate) mod resources;
pub mod status;
pub mod validate;

pub use resources::clusters::{reconciliation, run};

// Module paths of earlier releases.
#[doc(hidden)]
pub use execute::{act, apply, metadata};
#[doc(hidden)]
pub use observe::{observed, pinned, raft_view};
#[doc(hidden)]
pub use resources::{backups, clusters::reconciliation as pass};
#[doc(hidden)]
pub use status::{footprint, health, refused};
