//! Checks whether this host can run the local Kubernetes. It changes and downloads nothing.

use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::folders::{find_program, on_path, program_cache, system_path, target};
use crate::{debian, programs, state};

/// The address ranges of pods and of Services, each with a prefix of 16 bits.
const RANGES: [[u8; 2]; 2] = [[10, 97], [10, 98]];

/// The cgroup controllers that pods need, by version.
const V1_CONTROLLERS: &[&str] = &["cpu", "cpuset", "memory", "pids", "devices", "freezer"];
const V2_CONTROLLERS: &[&str] = &["cpu", "cpuset", "memory", "pids"];

/// The host's own programs that the harness runs, with their Debian packages.
const PROGRAMS: &[(&str, &str)] = &[
    ("bash", "bash"),
    ("flock", "util-linux"),
    ("fsfreeze", "util-linux"),
    ("losetup", "mount"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("strip", "binutils"),
    ("unshare", "util-linux"),
];

/// Reports every reason why the cluster with this state folder cannot run here.
pub fn check(state: &Path) -> Result<(), String> {
    let problems = if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        [
            privileges(),
            tools(),
            kernel(),
            capacity(state),
            conflicts(state),
        ]
        .concat()
    } else {
        let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
        vec![format!(
            "it needs Linux on x86-64, and this is {system} on {processor}"
        )]
    };
    if problems.is_empty() {
        return state::check(state);
    }
    let problems = problems.join("; ");
    Err(format!("this host cannot run Kubernetes: {problems}"))
}

fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

fn privileges() -> Vec<String> {
    let problem = "root is required to create namespaces, mounts and cgroups";
    Vec::from_iter((!is_root()).then(|| problem.to_owned()))
}

fn tools() -> Vec<String> {
    let mut problems = Vec::new();
    for (program, package) in PROGRAMS {
        if find_program(system_path(), program).is_none() {
            problems.push(format!("{program} is not on the PATH; install {package}"));
        }
    }
    if !on_path("go") && !programs::cluster_is_installed() {
        problems.push(
            "go is not on the PATH; install Go 1.27, which builds the programs without a package"
                .into(),
        );
    }
    let missing = debian::unavailable();
    if !missing.is_empty() {
        problems.push(format!(
            "without apt-get and dpkg, install {}",
            missing.join(", ")
        ));
    }
    problems
}

fn kernel() -> Vec<String> {
    let mut problems = Vec::new();
    let filesystems = read("/proc/filesystems");
    let has_filesystem = |name| filesystems.split_whitespace().any(|word| word == name);
    for (module, is_loaded) in [
        ("overlay", has_filesystem("overlay")),
        ("xfs", has_filesystem("xfs")),
        ("br_netfilter", Path::new("/proc/sys/net/bridge").exists()),
    ] {
        if !is_loaded && !can_load(module) {
            problems.push(format!("modprobe cannot load the kernel module {module}"));
        }
    }
    if !Path::new("/dev/loop-control").exists() {
        problems.push("/dev/loop-control is missing; volumes need loop devices".into());
    }
    let missing = missing_controllers(Path::new("/sys/fs/cgroup"));
    if !missing.is_empty() {
        let missing = missing.join(", ");
        problems.push(format!("/sys/fs/cgroup lacks the controllers {missing}"));
    }
    problems
}

fn can_load(module: &str) -> bool {
    find_program(system_path(), "modprobe").is_some_and(|modprobe| {
        let mut command = Command::new(modprobe);
        let status = command.args(["--dry-run", "--quiet", module]).status();
        status.is_ok_and(|status| status.success())
    })
}

fn missing_controllers(mount: &Path) -> Vec<&'static str> {
    match std::fs::read_to_string(mount.join("cgroup.controllers")) {
        Ok(listed) => {
            let is_missing = |name: &&str| !listed.split_whitespace().any(|word| word == *name);
            V2_CONTROLLERS.iter().copied().filter(is_missing).collect()
        }
        Err(_) => {
            let is_missing = |name: &&str| !mount.join(name).is_dir();
            V1_CONTROLLERS.iter().copied().filter(is_missing).collect()
        }
    }
}

fn capacity(state: &Path) -> Vec<String> {
    let mut problems = Vec::new();
    let info = read("/proc/meminfo");
    let total = info.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = total.and_then(|total| total.split_whitespace().next()?.parse::<u64>().ok());
    if let Some(mib) = kib.map(|kib| kib >> 10).filter(|mib| *mib < 6144) {
        problems.push(format!("it has {mib} MiB of memory, and 6144 are needed"));
    }
    let mut needs: Vec<(PathBuf, u64)> = vec![(state.to_owned(), 6), (target(), 4)];
    if !programs::cluster_is_installed() {
        needs.push((program_cache(), 10));
    }
    for (folder, least) in needs {
        if let Some(free) = free_gib(&folder).filter(|free| *free < least) {
            let folder = folder.display();
            problems.push(format!(
                "{free} GiB are free for {folder}, and {least} are needed"
            ));
        }
    }
    problems
}

/// Free space for a folder, which need not exist yet.
fn free_gib(folder: &Path) -> Option<u64> {
    let existing = folder.ancestors().find(|path| path.exists())?;
    let output = Command::new("df").arg("-Pk").arg(existing).output().ok()?;
    let table = String::from_utf8_lossy(&output.stdout);
    let kib = table.lines().nth(1)?.split_whitespace().nth(3)?;
    Some(kib.parse::<u64>().ok()? >> 20)
}

fn conflicts(state: &Path) -> Vec<String> {
    overlapping_routes(&read("/proc/self/net/route"), &state::link(state))
}

/// The routes within our ranges that lead elsewhere than to our link. A wider route is no
/// conflict, because ours takes precedence.
fn overlapping_routes(table: &str, own_link: &str) -> Vec<String> {
    let conflict = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let number = |index: usize| u32::from_str_radix(fields.get(index)?, 16).ok();
        let (link, address, bits) = (
            fields.first()?,
            number(1)?.to_le_bytes(),
            number(7)?.count_ones(),
        );
        let inside = bits >= 16 && RANGES.iter().any(|range| address.starts_with(range));
        (inside && *link != own_link).then(|| {
            let advice = if link.starts_with("flower-") {
                "run `cargo e2e down` for the other local Kubernetes, with its FLOWER_E2E_STATE"
            } else {
                "disconnect that network first"
            };
            let address = Ipv4Addr::from(address);
            format!(
                "the route to {address}/{bits} on {link} overlaps the cluster's addresses; {advice}"
            )
        })
    };
    table.lines().filter_map(conflict).take(1).collect()
}

fn read(file: &str) -> String {
    std::fs::read_to_string(file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::overlapping_routes;

    #[test]
    fn only_foreign_routes_within_our_ranges_conflict() {
        let route = |link: &str, address: &str, mask: &str| {
            let table = format!(
                "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n\
                 {link}\t{address}\t00000000\t0001\t0\t0\t0\t{mask}\t0\t0\t0\n"
            );
            overlapping_routes(&table, "flower-1").join("")
        };
        assert_eq!(route("eth0", "00000000", "00000000"), "");
        assert_eq!(route("vpn0", "0000000A", "000000FF"), "");
        assert_eq!(route("cni0", "00002A0A", "00FFFFFF"), "");
        assert_eq!(route("flower-1", "0000610A", "0000FFFF"), "");
        assert!(route("eth0", "0003620A", "00FFFFFF").contains("10.98.3.0/24 on eth0"));
        assert!(route("flower-2", "0000610A", "0000FFFF").contains("cargo e2e down"));
    }
}
