//! Work that spans partitions and groups.
//!
//! Each group's own records say which partitions it serves, so requests never depend on group 0.
//! That group only reserves names and distributes the group addresses and the application.

mod admin;
mod background;
pub(crate) mod groups;
mod locate;
mod mover;
mod restored;
mod rollout;
pub(crate) mod rpc;
pub(crate) mod validation;

use flower_api::wire::Problem;

type Result<T> = std::result::Result<T, Box<Problem>>;
