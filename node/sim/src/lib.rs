//! Deterministic simulation of whole nodes: turmoil's network and clock, the store's simulated
//! disk, inline threads that take virtual time, and the operator's planner over a minimal
//! Kubernetes. The nodes run production code; nothing in this crate is shipped.

#[cfg(not(tokio_unstable))]
compile_error!("build with --cfg tokio_unstable (.cargo/config.toml): tokio's choices are seeded");

#[cfg(test)]
mod absences;
pub mod admin;
#[cfg(test)]
mod admin_client;
pub mod audit;
mod bucket;
pub mod bug;
pub mod bundle;
pub mod campaign;
pub mod check;
mod clocks;
pub mod cluster;
#[cfg(test)]
mod copies;
#[cfg(test)]
mod damage;
pub mod directed;
pub mod entropy;
pub mod env;
pub mod failure_report;
pub mod fault;
pub mod faults;
mod features;
pub mod figures;
#[cfg(test)]
mod files;
pub mod http;
#[cfg(test)]
mod kept;
pub mod kube;
pub mod kubelet;
pub mod liveness;
#[cfg(test)]
mod managed;
pub mod network;
pub mod node;
pub mod operator;
pub mod plan;
pub mod process;
#[cfg(test)]
mod regressions;
mod restore;
pub mod scenes;
pub mod seeds;
pub mod simulation;
pub mod stage;
pub mod stale;
#[cfg(test)]
mod standby;
pub mod threads;
mod users;
pub mod watch;
pub mod whole;
#[cfg(test)]
mod workflows;
#[cfg(test)]
mod wrong_clock;

pub use flower_load::APP;
