//! Incremental maintenance of derived values.
//!
//! Each stored value is a cell. Reader records are the reverse edges of the dependency graph: they
//! map a row, an index window (a key range) or a cell to the cells that read it. A mutation updates
//! both in its own patch, so no in-memory state outlives a call.

mod backfill;
mod backfill_writes;
mod cycles;
mod evaluate;
mod frame;
mod graph;
mod heights;
mod invalidation;
mod maintenance;
mod suspension;
pub(crate) mod values;

pub(crate) use backfill::Building;
pub use backfill::PAGE_ROWS;

pub use crate::data::cell::Roots;
pub(crate) use backfill_writes::BackfillWrites;
pub(crate) use evaluate::{FunctionResult, HostAction};
pub(crate) use graph::Graph;
pub(crate) use values::row_of_entry;
