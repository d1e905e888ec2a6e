//! The `flower` command.

use std::process::ExitCode;

#[cfg(feature = "mimalloc")]
use flower_runtime::host::allocator::Metered as Allocator;

#[cfg(all(feature = "mimalloc", debug_assertions))]
#[global_allocator]
static ALLOCATOR: flower_runtime::host::allocations::Counting<Allocator> =
    flower_runtime::host::allocations::Counting(Allocator);

/// Chosen with `cargo e2e bench allocator`.
#[cfg(all(feature = "mimalloc", not(debug_assertions)))]
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// On a host whose transparent huge pages are `always`, each page that the allocator touches would
/// take 2 MiB. This constructor runs before the allocator's, and so before the first allocation.
#[cfg(target_os = "linux")]
#[used]
#[unsafe(link_section = ".init_array.00100")]
static CONFIGURE_MEMORY: extern "C" fn() = {
    extern "C" fn configure() {
        const ON: libc::c_ulong = 1;
        const UNUSED: libc::c_ulong = 0;
        // SAFETY: this option takes only integers. If the kernel refuses it, nothing changes.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, ON, UNUSED, UNUSED, UNUSED) };
        #[cfg(feature = "mimalloc")]
        // SAFETY: constructors run before any thread starts.
        unsafe {
            flower_runtime::host::allocator::purge_eagerly();
        }
    }
    configure
};

fn main() -> ExitCode {
    flower_cli::run()
}
