//! The Kubernetes operator: a library with a thin binary. `controller` reconciles the four
//! resources, and `runtime` is the process around it.
//!
//! Of Flower's crates it uses only the API types. It manages nodes through their admin port, and is
//! not on the path of a call.
//!
//! ```text
//! resource ──► validate ──► observe ──► plan (pure) ──► status, execute
//!                              ▲                              │
//!                              └── Kubernetes, node reports ◄─┘
//! ```
#![forbid(unsafe_code)]

pub mod admin;
pub mod amount;
pub mod backoff;
pub mod catch_up_text;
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
