//! Transactions: cursors, write sets, derived values and receipts.

mod caller;
pub(crate) mod cursor;
pub(crate) mod derived;
mod files;
pub(crate) mod indexes;
pub mod memory;
pub mod paging;
pub mod receipt;
pub(crate) mod references;
pub(crate) mod search;
pub(crate) mod transaction;
pub(crate) mod versions;
