//! State shared by queries and watches.

pub mod board;
pub mod cache;
pub mod evaluation;
pub mod hub;
pub mod index;
pub mod key;
