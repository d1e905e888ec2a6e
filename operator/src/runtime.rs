//! The operator process: watches, leader election and the HTTP endpoints.

mod listen;
pub mod run;
pub mod web;
