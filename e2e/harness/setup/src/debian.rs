//! Debian packages. The local Kubernetes runs its own unpacked copies, so that it neither changes
//! the host's packages nor depends on them.

use std::ffi::OsString;
use std::io::{Error, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::folders::{find_program, on_path, root, system_path};
use crate::step;

/// Packages that are unpacked together. A host without apt must have their programs installed.
pub struct Packages {
    names: &'static [&'static str],
    programs: &'static [&'static str],
    unpacked: OnceLock<PathBuf>,
}

/// The container runtime, the network and the volumes.
pub static CLUSTER: Packages = Packages {
    names: &[
        "containerd",
        "runc",
        "containernetworking-plugins",
        "iptables",
        "ipset",
        "iproute2",
        "xfsprogs",
    ],
    programs: &[
        "containerd",
        "containerd-shim-runc-v2",
        "ctr",
        "runc",
        "iptables",
        "ipset",
        "ip",
        "mkfs.xfs",
    ],
    unpacked: OnceLock::new(),
};

/// Prometheus, and its tool for checking metrics and rules.
pub static PROMETHEUS: Packages = Packages {
    names: &["prometheus"],
    programs: &["prometheus", "promtool"],
    unpacked: OnceLock::new(),
};

/// Where distributions put the CNI plugins.
const CNI_FOLDERS: [&str; 3] = ["usr/lib/cni", "usr/libexec/cni", "opt/cni/bin"];

fn has_apt() -> bool {
    ["apt-get", "dpkg-deb", "dpkg-query"]
        .into_iter()
        .all(on_path)
}

impl Packages {
    /// The folder of `e2e/harness/host/unpack`, or none on a host without apt.
    fn unpack(&self) -> Result<Option<&Path>> {
        if has_apt() && self.unpacked.get().is_none() {
            let mut unpack = Command::new(root().join("e2e/harness/host/unpack"));
            let name = format!("unpacking {}", self.names.join(", "));
            let folder = step::run(&name, unpack.args(self.names))?;
            self.unpacked.get_or_init(|| folder.trim_end().into());
        }
        Ok(self.unpacked.get().map(PathBuf::as_path))
    }

    /// Unpacks the packages, and returns the folder that stands for `/` in their paths.
    pub fn root(&self) -> Result<PathBuf> {
        let unpacked = self.unpack()?;
        Ok(unpacked.map_or_else(|| "/".into(), |folder| folder.join("root")))
    }

    /// Unpacks the packages, and returns a PATH that finds their programs first.
    pub fn search_path(&self) -> Result<OsString> {
        let unpacked = self.unpack()?.map(|folder| folder.join("bin"));
        std::env::join_paths(unpacked.into_iter().chain(system_path())).map_err(Error::other)
    }

    /// Unpacks the packages, and returns the path of a program.
    pub fn program(&self, name: &str) -> Result<PathBuf> {
        let found = find_program(std::env::split_paths(&self.search_path()?), name);
        found.ok_or_else(|| Error::other(format!("{name} is not on the PATH; install it")))
    }

    /// The folder of their programs, if this process has unpacked them.
    pub fn unpacked_programs(&self) -> Option<PathBuf> {
        self.unpacked.get().map(|folder| folder.join("bin"))
    }
}

/// The folder of the CNI plugins.
pub fn cni_plugins() -> Result<PathBuf> {
    let root = CLUSTER.root()?;
    let mut folders = CNI_FOLDERS.iter().map(|folder| root.join(folder));
    folders
        .find(|folder| folder.join("bridge").exists())
        .ok_or_else(|| {
            let folders = CNI_FOLDERS.join(", /");
            Error::other(format!("the CNI plugins (in one of /{folders})"))
        })
}

/// The programs that the local Kubernetes needs, and that this host neither has nor can unpack.
pub fn unavailable() -> Vec<String> {
    if has_apt() {
        return Vec::new();
    }
    let programs = CLUSTER.programs.iter().chain(PROMETHEUS.programs);
    let missing = programs.filter(|name| find_program(system_path(), name).is_none());
    let plugins = cni_plugins().err().map(|error| error.to_string());
    missing.map(ToString::to_string).chain(plugins).collect()
}

/// Installs a package on the host, which needs root. It fails instead of removing another one.
pub fn install(package: &str) -> Result<()> {
    let mut update = Command::new("apt-get");
    update.args(["update", "-q"]);
    let mut install = Command::new("apt-get");
    install.args(["install", "-y", "-q", "--no-install-recommends"]);
    install.args(["--no-remove", package]);
    install.env("DEBIAN_FRONTEND", "noninteractive");
    step::run("apt-get update", &mut update)
        .and_then(|_| step::run(&format!("installing {package} on this host"), &mut install))
        .map(drop)
        .map_err(|why| Error::other(format!("install {package} yourself: {why}")))
}
