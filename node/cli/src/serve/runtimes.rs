//! The async runtimes of a node.

use flower_api::limits::MIB;
use tokio::runtime::{Builder, Runtime};

/// The share of the memory limit that allows one request thread. The allocator keeps several MiB of
/// partly used pages for each.
const MEMORY_PER_THREAD: u64 = 128 * MIB;
const MAX_REQUEST_THREADS: u64 = 32;

/// A runtime with a thread for each CPU.
pub(crate) fn runtime() -> Result<Runtime, String> {
    start_runtime(&mut Builder::new_multi_thread())
}

fn start_runtime(builder: &mut Builder) -> Result<Runtime, String> {
    let runtime = builder.enable_all().build();
    runtime.map_err(|e| format!("cannot start the async runtime: {e}"))
}

/// The runtimes for Raft and for requests. With one CPU, Raft has none of its own.
///
/// Raft's tasks form a serial chain, so a second thread would only add wake-ups.
pub(super) fn start(memory_limit: u64) -> Result<(Option<Runtime>, Runtime), String> {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    if cpus == 1 {
        return Ok((None, runtime()?));
    }
    let (mut raft, mut requests) = (Builder::new_multi_thread(), Builder::new_multi_thread());
    raft.worker_threads(1).thread_name("flower-raft");
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        requests.worker_threads(request_threads(cpus, memory_limit));
    }
    Ok((
        Some(start_runtime(&mut raft)?),
        start_runtime(&mut requests)?,
    ))
}

/// One for each CPU that Raft leaves, as far as the memory allows.
fn request_threads(cpus: usize, memory_limit: u64) -> usize {
    let affordable = memory_limit.div_ceil(MEMORY_PER_THREAD);
    (cpus - 1).min(affordable.clamp(1, MAX_REQUEST_THREADS) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_threads_are_bounded_by_cpus_and_memory() {
        for (cpus, mib, expected) in [
            (2, 4_096, 1),
            (8, 4_096, 7),
            (96, 128, 1),
            (96, 250, 2),
            (96, 512, 4),
            (96, 65_536, 32),
        ] {
            assert_eq!(request_threads(cpus, mib * MIB), expected);
        }
    }
}
