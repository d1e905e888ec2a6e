//! The node process: startup, shutdown and logging.

pub mod lifecycle;
pub mod logging;
pub mod run;
