//! CPU, memory and disk use, read from `/proc` and `/sys`.

use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::process::Process;

/// The unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The contents of a file; empty if it is gone, as happens when a thread exits.
pub fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The number that follows the word `name` at the start of a line.
pub fn field(text: &str, name: &str) -> Option<f64> {
    let line = text
        .lines()
        .find(|line| line.split_whitespace().next() == Some(name));
    column(line?, 1)
}

fn column(line: &str, index: usize) -> Option<f64> {
    line.split_whitespace().nth(index)?.parse().ok()
}

fn threads(pid: u32) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(format!("/proc/{pid}/task"));
    entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// A field of `/proc/PID/stat`, numbered as in proc(5).
fn stat(pid: u32, number: usize) -> Option<f64> {
    column(
        read(format!("/proc/{pid}/stat")).rsplit_once(')')?.1,
        number - 3,
    )
}

/// The ids of these processes and their children.
fn with_children(processes: &[Process]) -> Vec<u32> {
    let parents: Vec<u32> = processes.iter().map(Process::id).collect();
    let is_child = |pid| stat(pid, 4).is_some_and(|parent| parents.contains(&(parent as u32)));
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| parents.contains(pid) || is_child(*pid))
        .collect()
}

/// CPU seconds of a process and its exited children. Ticks are too coarse for the process itself:
/// one of 256 PostgreSQL backends uses about one tick in a run.
pub fn cpu_seconds(pid: u32) -> Option<f64> {
    let mut clock = 0;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: both calls write only to the local variables passed to them.
    let found = unsafe {
        libc::clock_getcpuclockid(pid as libc::pid_t, &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    let children = (stat(pid, 16)? + stat(pid, 17)?) / TICKS_PER_SECOND;
    found.then_some(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9 + children)
}

/// CPU seconds that the whole machine has spent outside the idle and I/O wait states.
fn machine_seconds() -> Option<f64> {
    let stat = read("/proc/stat");
    let cores = stat
        .lines()
        .skip(1)
        .filter(|line| line.starts_with("cpu"))
        .count();
    let idle = (column(&stat, 4)? + column(&stat, 5)?) / TICKS_PER_SECOND;
    Some(column(&read("/proc/uptime"), 0)? * cores as f64 - idle)
}

/// Bytes written to the block device that holds `directory`, if there is one.
fn device_bytes(directory: &Path) -> Option<f64> {
    let device = directory.metadata().ok()?.dev();
    let (major, minor) = (libc::major(device), libc::minor(device));
    Some(column(&read(format!("/sys/dev/block/{major}:{minor}/stat")), 6)? * 512.0)
}

/// The disk space of the files under `path`, in MiB.
pub fn directory_mib(path: &Path) -> f64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| directory_mib(&entry.path()))
            .sum(),
        Err(_) => path
            .metadata()
            .map_or(0.0, |file| file.blocks() as f64 * 512.0 / super::MIB),
    }
}

/// Cumulative resource counters.
pub struct Usage {
    /// CPU seconds of the servers.
    pub server: f64,
    /// CPU seconds of this process.
    pub driver: f64,
    /// CPU seconds of the machine.
    pub machine: f64,
    /// Bytes of file pages that the servers dirtied.
    pub dirtied: f64,
    /// Bytes written to the data directory's device.
    pub device: Option<f64>,
}

impl Usage {
    /// Reads the counters.
    pub fn now(servers: &[Process], directory: &Path) -> Result<Self> {
        let pids = with_children(servers);
        let dirtied = |pid| field(&read(format!("/proc/{pid}/io")), "write_bytes:");
        Ok(Self {
            server: pids.iter().copied().filter_map(cpu_seconds).sum(),
            dirtied: pids.iter().filter_map(dirtied).sum(),
            driver: cpu_seconds(std::process::id()).context("cannot read the CPU clock")?,
            machine: machine_seconds().context("cannot read /proc/stat")?,
            device: device_bytes(directory),
        })
    }
}

/// Waits up to two seconds for background work, such as a checkpoint, to end.
pub async fn settle() {
    for _ in 0..13 {
        let (start, before) = (Instant::now(), machine_seconds());
        tokio::time::sleep(Duration::from_millis(150)).await;
        let busy = machine_seconds()
            .zip(before)
            .map_or(0.0, |(now, before)| now - before);
        if busy < 0.3 * start.elapsed().as_secs_f64() {
            return;
        }
    }
}

/// Removes a file from the kernel's cache.
pub fn evict(file: &std::fs::File) -> Result<()> {
    file.sync_all()?;
    // SAFETY: the call takes an open descriptor and integers.
    let code = unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    anyhow::ensure!(code == 0, std::io::Error::from_raw_os_error(code));
    Ok(())
}

/// A memory field of `/proc/PID/status`, in MiB.
pub fn status_mib(process: &Process, name: &str) -> Result<f64> {
    process.check()?;
    let kib = field(&read(format!("/proc/{}/status", process.id())), name);
    Ok(kib.with_context(|| format!("no {name} in the process status"))? / 1024.0)
}

/// A process's anonymous and shared memory, in MiB. Unlike `VmRSS`, it excludes the program's pages,
/// and counts a saved JavaScript heap once although it is mapped twice.
pub fn own_mib(process: &Process) -> Result<f64> {
    process.check()?;
    let path = format!("/proc/{}/smaps_rollup", process.id());
    let kib = own_kib(&read(&path));
    Ok(kib.with_context(|| format!("no Pss_Anon or Pss_Shmem in {path}"))? / 1024.0)
}

fn own_kib(rollup: &str) -> Option<f64> {
    Some(field(rollup, "Pss_Anon:")? + field(rollup, "Pss_Shmem:")?)
}

/// The number of a process's file descriptors.
pub fn open_files(process: &Process) -> Result<f64> {
    Ok(std::fs::read_dir(format!("/proc/{}/fd", process.id()))?.count() as f64)
}

/// Resident MiB of a server. Pages that it shares with its children count once.
pub fn resident_mib(process: &Process) -> Result<f64> {
    let pids = with_children(std::slice::from_ref(process));
    if pids.len() <= 1 {
        return status_mib(process, "VmRSS:");
    }
    Ok(proportional_mib(std::slice::from_ref(process)))
}

/// Resident MiB of servers and their children. A shared page is divided among its users.
pub fn proportional_mib(servers: &[Process]) -> f64 {
    let kib = |pid| field(&read(format!("/proc/{pid}/smaps_rollup")), "Pss:");
    with_children(servers)
        .into_iter()
        .filter_map(kib)
        .sum::<f64>()
        / 1024.0
}

/// Voluntary context switches per second and server, measured over `duration`.
pub async fn wakeups(servers: &[Process], duration: Duration) -> Result<f64> {
    let count = || -> BTreeMap<PathBuf, f64> {
        let switches = |thread: PathBuf| {
            let count = field(&read(thread.join("status")), "voluntary_ctxt_switches:");
            Some((thread, count?))
        };
        with_children(servers)
            .into_iter()
            .flat_map(threads)
            .filter_map(switches)
            .collect()
    };
    let (before, start) = (count(), Instant::now());
    anyhow::ensure!(
        !before.is_empty(),
        "this kernel reports no context switches"
    );
    tokio::time::sleep(duration).await;
    servers.iter().try_for_each(Process::check)?;
    let added = |(thread, now)| now - before.get(&thread).unwrap_or(&0.0);
    let total: f64 = count().into_iter().map(added).sum();
    Ok(total / start.elapsed().as_secs_f64() / servers.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_matches_the_whole_name() {
        let text = "oom_kill_disable 0\noom_kill 2\nVmRSS:\t  512 kB\n";
        assert_eq!(field(text, "oom_kill"), Some(2.0));
        assert_eq!(field(text, "VmRSS:"), Some(512.0));
        assert_eq!(field(text, "oom"), None);
    }

    #[test]
    fn own_memory_excludes_mapped_files() {
        let rollup = "Pss: 700 kB\nPss_Anon: 100 kB\nPss_File: 400 kB\nPss_Shmem: 200 kB\n";
        assert_eq!(own_kib(rollup), Some(300.0));
        assert_eq!(own_kib("Pss: 700 kB\n"), None);
    }

    #[test]
    fn stat_fields_are_numbered_as_in_the_manual() {
        let parent = std::os::unix::process::parent_id();
        assert_eq!(stat(std::process::id(), 4), Some(parent.into()));
    }
}
