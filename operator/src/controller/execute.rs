//! Carries out a plan: writes objects, sends requests to nodes and takes steps.

pub mod act;
mod app_expiry;
mod app_warnings;
pub mod apply;
pub(super) mod converge;
mod edits;
pub(super) mod expose;
mod leader;
mod maintain;
pub mod metadata;
pub(super) mod requests;
pub(super) mod restore;
pub(super) mod save;
mod successor;
