//! Host requirements: explains why a machine is unsuitable, and installs missing Debian packages.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use flower_e2e_setup::debian;
pub use flower_e2e_setup::folders::on_path;

use crate::net::{BRIDGE, PODS, SERVICES};
use crate::paths::{Paths, program_cache, target};

/// The cgroup controllers that pods need, on hosts with one hierarchy per controller.
const CONTROLLERS: &[&str] = &["cpu", "cpuset", "memory", "pids", "devices", "freezer"];

/// Checks the requirements that the harness cannot fix, and reports all problems at once.
pub fn check(paths: &Paths) -> Result<()> {
    let mut wrong = Vec::new();
    if !nix::unistd::geteuid().is_root() {
        wrong.push("root is required to create a bridge, mounts and cgroups".to_owned());
    }
    if std::env::consts::ARCH != "x86_64" {
        wrong.push(format!(
            "only x86-64 is supported, and this is {}",
            std::env::consts::ARCH
        ));
    }
    for (program, needed_for) in [
        ("go", "building the Kubernetes programs"),
        ("cargo", "building the images"),
    ] {
        if !on_path(program) {
            wrong.push(format!(
                "{program} is not on the PATH; it is needed for {needed_for}"
            ));
        }
    }
    let filesystems = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    for filesystem in ["overlay", "xfs"] {
        let known = filesystems
            .split_whitespace()
            .any(|word| word == filesystem);
        if !known
            && !std::process::Command::new("modprobe")
                .arg(filesystem)
                .status()
                .is_ok_and(|s| s.success())
        {
            wrong.push(format!("the kernel has no {filesystem} file system"));
        }
    }
    if !Path::new("/dev/loop-control").exists() {
        wrong.push("there are no loop devices (/dev/loop-control); volumes need them".to_owned());
    }
    if let Err(error) = cgroup_roots() {
        wrong.push(error.to_string());
    }
    if !on_path("apt-get") && !debian::missing().is_empty() {
        wrong.push(format!("install {}", debian::missing().join(", ")));
    }
    let memory = memory_total();
    if memory < 6 << 30 {
        wrong.push(format!(
            "{} MiB of memory, at least 6144 are needed",
            memory >> 20
        ));
    }
    for (folder, least) in [
        (paths.state().to_owned(), 6),
        (program_cache(), 10),
        (target(), 4),
    ] {
        let free = free_gib(&folder);
        if free < least && !(folder == program_cache() && folder.exists()) {
            wrong.push(format!(
                "{free} GiB free for {}, {least} are needed",
                folder.display()
            ));
        }
    }
    if wrong.is_empty() {
        wrong = conflicts(paths);
    }
    if !wrong.is_empty() {
        bail!("this host cannot run Kubernetes: {}", wrong.join("; "));
    }
    Ok(())
}

/// Conflicts with other software on the host. Checked only before the first start.
fn conflicts(paths: &Paths) -> Vec<String> {
    let mut wrong = Vec::new();
    if paths.state().join("pids").exists() {
        return wrong;
    }
    for (address, port) in crate::net::ports() {
        // The bridge does not exist yet, but a wildcard listener would conflict with its address
        // too.
        let address = if address == "127.0.0.1" {
            address
        } else {
            "0.0.0.0"
        };
        if let Err(error) = TcpListener::bind((address, port)) {
            wrong.push(format!("port {port} is taken ({error})"));
        }
    }
    let output = |program: &str, args: &[&str]| {
        let output = std::process::Command::new(program).args(args).output();
        output
            .map(|o| String::from_utf8_lossy(&o.stdout).into_owned())
            .unwrap_or_default()
    };
    if output("iptables-save", &[]).contains(":KUBE-") {
        wrong.push("iptables has chains of another Kubernetes (KUBE-…)".to_owned());
    }
    for line in output("ip", &["route"]).lines() {
        if [PODS, SERVICES]
            .iter()
            .any(|range| line.starts_with(&range[..6]))
            && !line.contains(BRIDGE)
        {
            wrong.push(format!(
                "the route `{line}` overlaps the cluster's addresses {PODS} and {SERVICES}"
            ));
        }
    }
    wrong
}

/// Installs the missing Debian packages.
pub async fn packages() -> Result<()> {
    crate::programs::install_packages(debian::missing()).await
}

/// The cgroup mount points: several for version 1, or one for version 2.
pub fn cgroup_roots() -> Result<Vec<PathBuf>> {
    let base = Path::new("/sys/fs/cgroup");
    if base.join("cgroup.controllers").exists() {
        return Ok(vec![base.to_owned()]);
    }
    let missing: Vec<_> = CONTROLLERS
        .iter()
        .filter(|name| !base.join(name).is_dir())
        .copied()
        .collect();
    if !missing.is_empty() {
        bail!(
            "these cgroup controllers are not mounted under {}: {}",
            base.display(),
            missing.join(", ")
        );
    }
    let mounts = std::fs::read_to_string("/proc/self/mounts")?;
    let roots = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let (_, folder, kind) = (fields.next()?, fields.next()?, fields.next()?);
        let controller = kind == "cgroup" && folder.starts_with("/sys/fs/cgroup/");
        controller.then(|| PathBuf::from(folder))
    });
    Ok(roots.collect())
}

fn memory_total() -> u64 {
    let info = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = info.lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    });
    kib.unwrap_or(0) << 10
}

/// Free space for a folder, which need not exist yet.
fn free_gib(folder: &Path) -> u64 {
    let there = folder
        .ancestors()
        .find(|path| path.exists())
        .unwrap_or_else(|| Path::new("/"));
    free_bytes(there).unwrap_or(0) >> 30
}

/// Free space of the file system that holds `folder`.
pub fn free_bytes(folder: &Path) -> Result<u64> {
    let stat = nix::sys::statvfs::statvfs(folder)?;
    // The block count has 32 bits on macOS.
    #[allow(clippy::useless_conversion)]
    Ok(u64::from(stat.blocks_available()) * stat.fragment_size())
}
