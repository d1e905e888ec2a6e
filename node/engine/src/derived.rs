//! The public interface of derived values. `data::cell` has their stored format, and
//! `txn::derived` maintains them.

mod check;

pub use crate::{data::cell::Generation, txn::derived::PAGE_ROWS};
pub use check::check;
#[cfg(test)]
pub(crate) use check::to_old_readers;
