//! Transactions: cursors, read sets, write sets and receipts.

mod caller;
pub(crate) mod cursor;
pub(crate) mod indexes;
pub(crate) mod moments;
pub mod reads;
pub mod receipt;
pub(crate) mod transaction;
