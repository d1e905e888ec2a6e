//! The `flower` command.

use std::process::ExitCode;

#[cfg(feature = "mimalloc")]
use flower_server::host::allocator::Allocator;

#[cfg(feature = "count-allocations")]
#[global_allocator]
static ALLOCATOR: flower_server::host::allocations::Counting<Allocator> =
    flower_server::host::allocations::Counting(Allocator);

/// Chosen with `cargo e2e bench allocator`.
#[cfg(all(feature = "mimalloc", not(feature = "count-allocations")))]
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    flower_cli::run()
}
