//! Cargo compiles a crate and all its dependents again when its features change. As a default
//! member of the workspace, this empty crate gives `cargo run` the features that the tests'
//! libraries enable in common dependencies.
//!
//! It leaves out the test hooks and tokio's `test-util`, which would reach `cargo build --release`.

use num_traits as _;
use simdutf8 as _;
