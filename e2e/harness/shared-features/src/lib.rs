//! Cargo compiles a crate and all its dependents again when its features change. As a default
//! member of the workspace, this empty crate gives `cargo run` the features that the tests enable
//! in common dependencies. A build that names its packages, as a release does, leaves them out.

use {md5 as _, nix as _, num_traits as _, rand_0_9 as _, simdutf8 as _};
use {tokio as _, xxhash_rust as _};
