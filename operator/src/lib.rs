//! The Kubernetes operator for FlowerCluster and FlowerBackup resources: a library with a thin
//! binary. `controller` implements reconciliation, with its pure decisions in
//! `controller::{validate, plan, build}`. `runtime` is the process around it.
#![forbid(unsafe_code)]

pub mod admin;
pub mod amount;
pub mod backoff;
pub mod conditions;
pub mod context;
pub mod controller;
pub mod crd;
pub mod error;
pub mod events;
pub mod failpoint;
mod health;
pub mod labels;
pub mod metrics;
pub mod names;
pub mod pki;
pub mod runtime;

// Module paths of the first release.
#[doc(hidden)]
pub use runtime::{run, web};
