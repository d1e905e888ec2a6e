//! The footprint benchmark. It loads orders through the production engine and store, and measures
//! disk space, heap and time. Nothing here is part of a node.

pub mod alloc;
mod database;
pub mod footprint;
mod machine;
mod ops;
pub mod page;
mod reads;
pub mod run;
mod sizes;
