//! The `flower` command.

use std::process::ExitCode;

#[cfg(feature = "count-allocations")]
#[global_allocator]
static ALLOCATOR: flower_node::host::allocations::Counting<mimalloc::MiMalloc> =
    flower_node::host::allocations::Counting(mimalloc::MiMalloc);

/// Chosen with `cargo e2e bench allocator`.
#[cfg(all(feature = "mimalloc", not(feature = "count-allocations")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    flower_node::cli::run()
}
