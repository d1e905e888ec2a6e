//! A load generator and consistency checker: clients that call all functions of an application and
//! record the responses, and checkers for that history. The simulator runs them over its own
//! network, and `flower-load` runs them against real nodes.
#![forbid(unsafe_code)]

pub mod check;
pub mod file;
pub mod history;
pub mod last;
pub mod real;
pub mod report;
pub mod responses;
pub mod target;
pub mod watcher;
pub mod workload;

/// The application that the clients call.
pub const APP: &str = include_str!("app.js");
