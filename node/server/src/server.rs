//! The node process: startup, shutdown and logging.

pub mod logging;
pub mod run;
