//! Stored data: keys, rows, index ranges, views and log entries.

pub(crate) mod codec;
pub mod entry;
pub(crate) mod index;
pub mod key;
pub(crate) mod range;
pub(crate) mod record;
pub(crate) mod totals;
pub(crate) mod types;
pub mod view;
