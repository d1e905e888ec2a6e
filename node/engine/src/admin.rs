//! Administrative operations: export, import, explain, lint, and the upkeep of files.

pub mod dry_run;
pub mod expired;
pub mod explain;
pub mod export;
pub mod files;
pub mod footprint;
pub mod import;
pub mod lint;
