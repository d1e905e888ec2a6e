//! The controllers, in `resources`, and the phases of a reconciliation: validate, observe, plan,
//! execute and status. A phase imports only earlier ones, and the manifests of `build`.
//! Validation, building and planning are pure.

pub mod build;
pub mod execute;
pub mod observe;
pub mod plan;
pub mod preview;
pub mod resources;
pub mod status;
pub mod validate;

pub use resources::clusters::{reconciliation, run};
