//! The mount and network namespaces in which the cluster runs. Its mounts, firewall rules and
//! ports exist only there, and end with its last process.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flower_e2e_setup::debian::CLUSTER;
use flower_e2e_setup::folders::cache;
use tokio::process::Command;

use crate::paths::Paths;
use crate::process::{self, Daemon, check, is_current, running};
use crate::progress::wait_for;
use crate::run::output;

/// The process that keeps the namespaces alive.
pub const HOLDER: &str = "namespaces";

fn holder(paths: &Paths) -> Result<Daemon> {
    let unshare = "--mount --net --propagation=slave bash -c".split(' ');
    let mut args: Vec<String> = unshare.map(Into::into).collect();
    args.extend([include_str!("namespaces.sh"), HOLDER].map(Into::into));
    let given = std::env::var_os("FLOWER_KUBE_BIN").map(PathBuf::from);
    for folder in given.into_iter().chain([cache(), paths.state().into()]) {
        args.extend(folder.canonicalize().map(|real| real.display().to_string()));
    }
    Ok(Daemon {
        name: HOLDER.to_owned(),
        exe: CLUSTER.program("unshare")?,
        args,
        files: Vec::new(),
        env: Vec::new(),
    })
}

/// Whether they exist as [`up`] would create them. They do not after a reboot.
pub fn are_current(paths: &Paths) -> Result<bool> {
    is_current(paths, &holder(paths)?)
}

/// Creates them unless they exist.
pub async fn up(paths: &Paths) -> Result<()> {
    process::start(paths, &holder(paths)?, &[]).await?;
    wait_for("the namespaces are ready", || async {
        check(paths, HOLDER)?;
        let ready = path(paths, Path::new("/run/flower-e2e-ready"))?;
        ensure!(ready.exists(), "{} does not exist", ready.display());
        Ok(())
    })
    .await
}

/// The id of a process inside them.
pub fn pid(paths: &Paths) -> Result<i32> {
    let holder = running(paths, HOLDER);
    let holder = holder.context("no cluster is running; start one with `cargo e2e up`")?;
    Ok(holder.pid)
}

/// The path at which the host sees a path of the cluster.
pub fn path(paths: &Paths, inside: &Path) -> Result<PathBuf> {
    let root = PathBuf::from(format!("/proc/{}/root", pid(paths)?));
    Ok(root.join(inside.strip_prefix("/")?))
}

/// Starts a daemon inside them, unless it is running.
pub async fn start(paths: &Paths, daemon: &Daemon) -> Result<()> {
    let target = format!("--target={}", pid(paths)?);
    let launcher = ["nsenter", &target, "--mount", "--net"];
    process::start(paths, daemon, &launcher).await
}

/// A command that runs in the cluster's network, with the host's files.
pub fn in_network(paths: &Paths, program: impl AsRef<OsStr>) -> Result<Command> {
    let mut command = Command::new(CLUSTER.program("nsenter")?);
    command.arg(format!("--target={}", pid(paths)?));
    command.arg("--net").arg(program);
    Ok(command)
}

/// Runs a program such as `ip` or `iptables` inside them, and returns its standard output.
pub async fn run(paths: &Paths, line: &str, input: Option<&str>) -> Result<String> {
    let mut command = Command::new(CLUSTER.program("nsenter")?);
    command.arg(format!("--target={}", pid(paths)?));
    command.args(["--mount", "--net"]).args(line.split(' '));
    command.env("PATH", CLUSTER.search_path()?);
    output(command, input).await
}

/// Listens in the cluster's network, where the host's firewall does not apply.
pub fn listen(paths: &Paths, address: (&'static str, u16)) -> Result<tokio::net::TcpListener> {
    let network = std::fs::File::open(format!("/proc/{}/ns/net", pid(paths)?))?;
    // A socket keeps the namespace of the thread that created it.
    let bind = move || {
        #[cfg(target_os = "linux")]
        nix::sched::setns(network, nix::sched::CloneFlags::CLONE_NEWNET)?;
        std::net::TcpListener::bind(address)
    };
    let bound = std::thread::spawn(bind).join().ok();
    let listener = bound
        .context("the thread that listens panicked")?
        .with_context(|| format!("listening on {}:{}", address.0, address.1))?;
    listener.set_nonblocking(true)?;
    Ok(tokio::net::TcpListener::from_std(listener)?)
}
