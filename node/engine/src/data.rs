//! Stored data: keys, rows, cells, index ranges, views, read sets and log entries.

pub(crate) mod cell;
pub(crate) mod codec;
pub mod entry;
pub(crate) mod files;
pub(crate) mod index;
pub(crate) mod jobs;
pub mod key;
pub(crate) mod partition;
pub mod parts;
pub(crate) mod range;
pub mod reads;
pub(crate) mod record;
pub(crate) mod text;
pub(crate) mod totals;
pub(crate) mod types;
pub mod view;
