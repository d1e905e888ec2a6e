//! Administrative operations: export, import, explain and lint.

pub mod dry_run;
pub mod explain;
pub mod export;
pub mod import;
pub mod lint;
