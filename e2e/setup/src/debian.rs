//! Debian packages.

use std::io::{Error, Result};
use std::path::Path;
use std::process::Command;

use crate::step;

/// Debian packages, with programs that show whether each is installed.
const PACKAGES: &[(&str, &[&str])] = &[
    (
        "containerd",
        &[
            "/usr/bin/containerd",
            "/usr/bin/ctr",
            "/usr/bin/containerd-shim-runc-v2",
        ],
    ),
    ("runc", &["/usr/sbin/runc"]),
    (
        "containernetworking-plugins",
        &[
            "/usr/lib/cni/bridge",
            "/usr/lib/cni/host-local",
            "/usr/lib/cni/portmap",
        ],
    ),
    ("iptables", &["/usr/sbin/iptables", "/usr/sbin/ip6tables"]),
    ("ipset", &["/usr/sbin/ipset"]),
    ("conntrack", &["/usr/sbin/conntrack"]),
    ("iproute2", &["/usr/sbin/ip", "/sbin/ip", "/usr/bin/ip"]),
    ("xfsprogs", &["/usr/sbin/mkfs.xfs", "/sbin/mkfs.xfs"]),
    ("binutils", &["/usr/bin/strip"]),
    ("prometheus", &["/usr/bin/prometheus", "/usr/bin/promtool"]),
];

/// The packages that the local Kubernetes needs and this host lacks.
pub fn missing() -> Vec<&'static str> {
    let there = |files: &[&str], any: bool| {
        if any {
            files.iter().any(|f| Path::new(f).exists())
        } else {
            files.iter().all(|f| Path::new(f).exists())
        }
    };
    PACKAGES
        .iter()
        .filter(|(name, files)| !there(files, matches!(*name, "iproute2" | "xfsprogs")))
        .map(|(name, _)| *name)
        .collect()
}

/// Installs packages, which needs root.
pub fn install(packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let mut update = Command::new("apt-get");
    update.args(["update", "-q"]);
    let mut install = Command::new("apt-get");
    install.args(["install", "-y", "-q", "--no-install-recommends"]);
    install
        .args(packages)
        .env("DEBIAN_FRONTEND", "noninteractive");
    let names = packages.join(", ");
    step::run("apt-get update", &mut update)
        .and_then(|()| step::run(&format!("installing {names}"), &mut install))
        .map_err(|why| Error::other(format!("install {names} yourself, or run as root: {why}")))
}
