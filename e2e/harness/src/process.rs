//! Daemons. Each runs in its own session, has a pid file, and is marked by an environment variable
//! so that `down` finds it and its children.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use flower_e2e_setup::debian::CLUSTER;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::paths::Paths;
use crate::progress::{Ended, wait_within};
use crate::run::last_lines;

/// Every program of the harness carries this variable; its value is the state folder.
const MARK: &str = "FLOWER_E2E_OWNER";

/// A program to be kept running.
pub struct Daemon {
    /// The name of its pid file and log.
    pub name: String,
    /// The program.
    pub exe: PathBuf,
    /// Its arguments.
    pub args: Vec<String>,
    /// Its configuration files, as paths in the state folder and contents.
    pub files: Vec<(String, String)>,
    /// Additions to its environment.
    pub env: Vec<(String, String)>,
}

/// A process id with its start time, which distinguishes a recycled id.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Running {
    /// The process id.
    pub pid: i32,
    /// Field 22 of `/proc/PID/stat`.
    start: u64,
    /// Hash of the configuration that it was started with.
    config_hash: String,
}

impl Running {
    /// Whether this same process is still running.
    pub fn alive(&self) -> bool {
        // A child of this process stays a zombie until it is waited for.
        let _ = waitpid(Pid::from_raw(self.pid), Some(WaitPidFlag::WNOHANG));
        start_time(self.pid) == Some(self.start)
    }
}

/// When a process started, unless it is gone or a zombie.
fn start_time(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.get(stat.rfind(')')? + 2..)?.split(' ');
    let state = fields.next()?;
    if state == "Z" || state == "X" {
        return None;
    }
    fields.nth(18)?.parse().ok()
}

/// The process that a pid file names, if it still runs.
pub fn running(paths: &Paths, name: &str) -> Option<Running> {
    let text = std::fs::read_to_string(paths.state().join("pids").join(name)).ok()?;
    let running: Running = serde_json::from_str(&text).ok()?;
    running.alive().then_some(running)
}

/// Whether a daemon is running with this configuration.
pub fn is_current(paths: &Paths, daemon: &Daemon) -> Result<bool> {
    let wanted = config_hash(daemon)?;
    Ok(running(paths, &daemon.name).is_some_and(|old| old.config_hash == wanted))
}

/// Starts a daemon unless it is running with the same configuration. One with another configuration
/// is stopped first. The `launcher`, if any, is a command that replaces itself with its arguments.
pub async fn start(paths: &Paths, daemon: &Daemon, launcher: &[&str]) -> Result<()> {
    if is_current(paths, daemon)? {
        return Ok(());
    }
    stop(paths, &daemon.name).await?;
    for (path, content) in &daemon.files {
        paths.write(path, content)?;
    }
    let log_path = paths.at(format!("logs/{}.log", daemon.name))?;
    let log = File::options().create(true).append(true).open(&log_path)?;
    let mut command = Command::new("env");
    // The caller's proxies, sockets and folders do not exist where the daemon runs.
    command
        .args(launcher)
        .arg(&daemon.exe)
        .args(&daemon.args)
        .current_dir("/")
        .env_clear()
        .env("PATH", CLUSTER.search_path()?)
        .env("TMPDIR", "/run/tmp")
        .env(MARK, paths.state())
        .envs(daemon.env.iter().cloned())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    // SAFETY: umask and setsid are async-signal-safe and touch no memory of the parent.
    unsafe {
        command.pre_exec(|| {
            // With a stricter one, containerd unpacks images that a pod's user cannot read.
            umask(Mode::S_IWGRP | Mode::S_IWOTH);
            nix::unistd::setsid().map(drop).map_err(Into::into)
        });
    }
    let child = command
        .spawn()
        .with_context(|| format!("starting {}", daemon.exe.display()))?;
    let pid = i32::try_from(child.id())?;
    let Some(start) = start_time(pid) else {
        bail!(
            "{} exited at startup; {}",
            daemon.name,
            tail(paths, &daemon.name)
        )
    };
    let record = serde_json::to_string(&Running {
        pid,
        start,
        config_hash: config_hash(daemon)?,
    })?;
    paths.write(format!("pids/{}", daemon.name), &record)?;
    Ok(())
}

/// A hash of everything that a program is started with.
fn config_hash(daemon: &Daemon) -> Result<String> {
    let mut hash = Sha256::new();
    let meta = std::fs::metadata(&daemon.exe)
        .with_context(|| format!("{} does not exist", daemon.exe.display()))?;
    hash.update(format!(
        "{:?} {} {:?}",
        daemon.exe,
        meta.len(),
        meta.modified()?
    ));
    hash.update(format!(
        "{:?} {:?} {:?}",
        daemon.args, daemon.files, daemon.env
    ));
    Ok(crate::hex(&hash.finalize()))
}

/// The end of a program's log, for an error message.
pub fn tail(paths: &Paths, name: &str) -> String {
    let log = paths.log(name);
    let text = std::fs::read(&log).unwrap_or_default();
    format!(
        "the end of {}:\n{}",
        log.display(),
        last_lines(&String::from_utf8_lossy(&text), 15)
    )
}

/// Fails with the end of a daemon's log if it has exited.
pub fn check(paths: &Paths, name: &str) -> Result<()> {
    if running(paths, name).is_none() {
        return Err(Ended(format!("{name} has exited; {}", tail(paths, name))).into());
    }
    Ok(())
}

/// Stops a daemon, gracefully at first, and waits until it has exited.
pub async fn stop(paths: &Paths, name: &str) -> Result<()> {
    if let Some(running) = running(paths, name) {
        end(running, name).await?;
    }
    let _ = std::fs::remove_file(paths.state().join("pids").join(name));
    Ok(())
}

/// Stops one process with SIGTERM, and with SIGKILL after five seconds.
async fn end(running: Running, name: &str) -> Result<()> {
    let pid = Pid::from_raw(running.pid);
    let gone = || {
        let running = running.clone();
        async move {
            if running.alive() {
                bail!("it still runs")
            } else {
                Ok(())
            }
        }
    };
    let _ = kill(pid, Signal::SIGTERM);
    if wait_within(name, Duration::from_secs(5), gone)
        .await
        .is_err()
    {
        let _ = kill(pid, Signal::SIGKILL);
        wait_within(
            &format!("ending {name} (pid {pid})"),
            Duration::from_secs(10),
            gone,
        )
        .await?;
    }
    Ok(())
}

/// Kills every process in the list at once and waits until they are gone.
pub async fn kill_all(pids: &[i32], what: &str) -> Result<()> {
    let alive: Vec<_> = pids
        .iter()
        .filter_map(|pid| {
            Some(Running {
                pid: *pid,
                start: start_time(*pid)?,
                config_hash: String::new(),
            })
        })
        .collect();
    for one in &alive {
        let _ = kill(Pid::from_raw(one.pid), Signal::SIGKILL);
    }
    wait_within(&format!("ending {what}"), Duration::from_secs(20), || {
        let left: Vec<_> = alive
            .iter()
            .filter(|one| one.alive())
            .map(|one| one.pid)
            .collect();
        async move {
            if left.is_empty() {
                Ok(())
            } else {
                bail!("{left:?} still run")
            }
        }
    })
    .await
}

/// Every process that carries the harness's mark for this state folder, but never this one.
pub fn marked(paths: &Paths) -> Vec<i32> {
    let mark = format!("{MARK}={}", paths.state().display());
    let own = i32::try_from(std::process::id()).unwrap_or(0);
    all_pids()
        .into_iter()
        .filter(|pid| *pid != own && start_time(*pid).is_some())
        .filter(|pid| {
            std::fs::read(format!("/proc/{pid}/environ")).is_ok_and(|env| {
                env.split(|byte| *byte == 0)
                    .any(|pair| pair == mark.as_bytes())
            })
        })
        .collect()
}

/// All process ids on the host.
fn all_pids() -> Vec<i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}
