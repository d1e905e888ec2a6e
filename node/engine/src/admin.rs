//! Administrative operations: export, import, explain, lint, and the upkeep of files.

pub mod dry_run;
pub(crate) mod expired;
pub mod explain;
pub mod export;
pub mod files;
pub(crate) mod footprint;
pub mod import;
pub mod lint;
