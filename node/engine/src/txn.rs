//! Transactions: cursors, read sets, write sets and receipts.

pub(crate) mod cursor;
pub(crate) mod moments;
pub mod reads;
pub mod receipt;
pub(crate) mod transaction;
