//! Facts about a node's settings that the operator needs too.

/// The variables of release 0.6.0 that a node now refuses.
pub const REMOVED: [&str; 8] = [
    "FLOWER_BATCH_WAIT_MS",
    "FLOWER_LIMIT_BUILD_BYTES_READ",
    "FLOWER_LIMIT_BUILD_BYTES_WRITTEN",
    "FLOWER_LIMIT_BUILD_CELLS",
    "FLOWER_LIMIT_BUILD_GAS",
    "FLOWER_LIMIT_BUILD_RANGES",
    "FLOWER_LIMIT_BUILD_ROWS_READ",
    "FLOWER_LIMIT_BUILD_WALL_MS",
];
