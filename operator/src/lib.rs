//! The Kubernetes operator: a library with a thin binary. `controller` reconciles FlowerClusters
//! and FlowerBackups, with its pure decisions in `controller::{validate, plan, build}`, and
//! `partitions` reconciles FlowerPartitions and FlowerRestores. `runtime` is the process around them.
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
pub mod partitions;
pub mod pki;
pub mod runtime;

// Module paths of the first release.
#[doc(hidden)]
pub use runtime::{run, web};
