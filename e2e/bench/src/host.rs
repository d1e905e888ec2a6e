//! Processes, directories and resource accounting on Linux.

pub mod cgroup;
pub mod process;
pub mod slow_disk;
pub mod usage;
pub mod volume;

use std::fs::Permissions;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tempfile::TempDir;

/// Bytes per MiB.
pub const MIB: f64 = 1_048_576.0;

/// How long a server may take to start, catch up or respond.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A free loopback port. It lies below the ephemeral range, so it stays free during a restart.
pub fn free_port() -> Result<u16> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id() % 40 * 200;
    (0..8_000)
        .map(|_| 11_000 + ((first + NEXT.fetch_add(1, Ordering::Relaxed)) % 8_000) as u16)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .context("no free port between 11000 and 19000")
}

/// A directory that is removed when dropped.
pub fn scratch(parent: &Path) -> Result<TempDir> {
    tempfile::Builder::new()
        .prefix("flower-compare-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent)
        .with_context(|| format!("cannot write to {}; set --data-dir", parent.display()))
}

/// Repeats `attempt` until it succeeds, or returns its last error after [`TIMEOUT`].
pub async fn retry<T>(goal: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if error.is::<process::Exited>() || start.elapsed() > TIMEOUT => {
                return Err(error.context(format!("waiting for {goal}")));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// The number of cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The processor, memory and kernel of this machine.
pub fn describe() -> String {
    let processors = usage::read("/proc/cpuinfo");
    let model = processors
        .lines()
        .find(|line| line.starts_with("model name"));
    let model = model.and_then(|line| line.split(": ").nth(1));
    let kernel = usage::read("/proc/sys/kernel/osrelease");
    format!(
        "{} cores ({}), {:.0} GiB of memory, Linux {}",
        cores(),
        model.unwrap_or(std::env::consts::ARCH),
        usage::field(&usage::read("/proc/meminfo"), "MemTotal:").unwrap_or(0.0) / MIB,
        kernel.trim().split('-').next().unwrap_or_default(),
    )
}
