//! The Kubernetes programs, installed from conda-forge or built from pinned Go modules into a cache.
//! The modules pin the newest versions, and the packages are older. `FLOWER_KUBE_BIN` may name a
//! folder that already has the programs.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use crate::folders::{on_path, program_cache, root};
use crate::{state, step};

/// Held while a program is added, because checks that run side by side may need the same one.
static CACHE: Mutex<()> = Mutex::new(());

/// A Go module under `e2e/kubernetes/programs/` and the programs built from it.
struct Module {
    folder: &'static str,
    /// The dependency whose version names the build. Our own modules have none.
    pinned: Option<&'static str>,
    /// The version and names of conda-forge's packages of its programs.
    packaged: Option<(&'static str, &'static [&'static str])>,
    /// Program names and the packages that they are built from.
    programs: &'static [(&'static str, &'static str)],
}

const MODULES: &[Module] = &[
    Module {
        folder: "pause",
        pinned: None,
        packaged: None,
        programs: &[("pause", ".")],
    },
    Module {
        folder: "etcd",
        pinned: Some("go.etcd.io/etcd/server/v3"),
        packaged: Some(("3.4.16", &["etcd"])),
        programs: &[("etcd", "go.etcd.io/etcd/server/v3")],
    },
    Module {
        folder: "kubernetes",
        pinned: Some("k8s.io/kubernetes"),
        packaged: Some((
            "1.34.3",
            &["kubernetes-server", "kubernetes-node", "kubernetes-client"],
        )),
        programs: &[
            ("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
            ("kubectl", "k8s.io/kubernetes/cmd/kubectl"),
            (
                "kube-controller-manager",
                "k8s.io/kubernetes/cmd/kube-controller-manager",
            ),
            ("kube-scheduler", "k8s.io/kubernetes/cmd/kube-scheduler"),
            ("kubelet", "k8s.io/kubernetes/cmd/kubelet"),
            ("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy"),
        ],
    },
    Module {
        folder: "coredns",
        pinned: Some("github.com/coredns/coredns"),
        packaged: Some(("1.8.4", &["coredns"])),
        programs: &[("coredns", ".")],
    },
    Module {
        folder: "helm",
        pinned: Some("helm.sh/helm/v4"),
        packaged: Some(("4.2.0", &["kubernetes-helm"])),
        programs: &[("helm", "helm.sh/helm/v4/cmd/helm")],
    },
    Module {
        folder: "kube-router",
        pinned: Some("github.com/cloudnativelabs/kube-router/v2"),
        packaged: None,
        programs: &[(
            "kube-router",
            "github.com/cloudnativelabs/kube-router/v2/cmd/kube-router",
        )],
    },
    Module {
        folder: "prometheus",
        pinned: Some("github.com/prometheus/prometheus"),
        packaged: None,
        programs: &[(
            "prometheus",
            "github.com/prometheus/prometheus/cmd/prometheus",
        )],
    },
];

/// The modules that a cluster of the newest versions builds even if it could have packages.
const NEWEST: [&str; 3] = ["etcd", "kubernetes", "prometheus"];

impl Module {
    fn must_be_built(&self) -> bool {
        NEWEST.contains(&self.folder) && state::has_newest(&state::folder())
    }
}

/// Where a program is, or will be once it is built.
pub fn path(program: &str) -> Result<PathBuf> {
    let module = MODULES
        .iter()
        .find(|module| module.programs.iter().any(|(name, _)| *name == program))
        .ok_or_else(|| Error::other(format!("no module builds {program}")))?;
    let built = program_cache().join(build_name(module)?).join("bin");
    if module.must_be_built() {
        return Ok(built.join(program));
    }
    let given = std::env::var_os("FLOWER_KUBE_BIN").map(PathBuf::from);
    let packaged = module
        .packaged
        .map(|(version, _)| prefix(module, version).join("bin"));
    let mut candidates = given
        .into_iter()
        .chain(packaged)
        .map(|bin| bin.join(program));
    Ok(candidates
        .find(|file| file.exists())
        .unwrap_or(built.join(program)))
}

fn prefix(module: &Module, version: &str) -> PathBuf {
    program_cache().join(format!("{}-{version}-packages", module.folder))
}

/// Only one test needs the firewall, and Prometheus usually comes from Debian.
fn is_in_cluster(program: &str) -> bool {
    match program {
        "kube-router" => false,
        "prometheus" => state::has_newest(&state::folder()),
        _ => true,
    }
}

/// Installs the missing programs of the local Kubernetes.
pub fn install_cluster() -> Result<()> {
    install(is_in_cluster)
}

/// Whether [`install_cluster`] has nothing to do.
pub fn cluster_is_installed() -> bool {
    let programs = MODULES.iter().flat_map(|module| module.programs);
    let mut programs = programs.filter(|(name, _)| is_in_cluster(name));
    programs.all(|(name, _)| path(name).is_ok_and(|file| file.exists()))
}

/// Installs the missing programs that `wanted` accepts, and builds those that have no package.
pub fn install(wanted: impl Fn(&str) -> bool) -> Result<()> {
    let _turn = CACHE.lock();
    for module in MODULES {
        let may_install = on_path("micromamba") && !module.must_be_built();
        let mut packaged = module.packaged.filter(|_| may_install);
        for (program, package) in module.programs {
            if !wanted(program) || path(program)?.exists() {
                continue;
            }
            if let Some((version, packages)) = packaged.take()
                && let Err(why) = install_packages(module, version, packages)
            {
                eprintln!("warning: {why}\nIt is built from source instead.");
            }
            if !path(program)?.exists() {
                build(module, package, &path(program)?)?;
            }
        }
    }
    Ok(())
}

fn install_packages(module: &Module, version: &str, packages: &[&str]) -> Result<()> {
    let mut command = Command::new("micromamba");
    command.args(["create", "-y", "-q", "-c", "conda-forge", "-p"]);
    command.arg(prefix(module, version));
    command.args(packages.iter().map(|name| format!("{name}={version}")));
    step::run(&format!("installing {}", module.folder), &mut command).map(drop)
}

/// Builds one program under a temporary name, so that an interrupted build leaves no partial file.
fn build(module: &Module, package: &str, path: &Path) -> Result<()> {
    let part = path.with_extension("part");
    let mut go = Command::new("go");
    // The linker drops the debug information anyway.
    go.args(["build", "-trimpath", "-gcflags=all=-dwarf=false"]);
    if module.folder == "coredns" {
        // Most of its code is the Kubernetes client, which it hardly runs.
        go.arg("-gcflags=k8s.io/...=-dwarf=false -N -l");
    }
    if module.folder == "prometheus" {
        // The agent finds the targets, so no cloud's SDK is needed.
        go.arg("-tags=remove_all_sd");
    }
    go.args(["-ldflags", &link_flags(module)?, "-o"]);
    go.arg(&part).arg(package);
    go.envs([("CGO_ENABLED", "0"), ("GOGC", "300")]);
    go.current_dir(root().join("e2e/kubernetes/programs").join(module.folder));
    let program = path.file_name().unwrap_or_default().display();
    step::run(&format!("building {program} with Go"), &mut go)?;
    std::fs::rename(&part, path)
}

/// Names a build after the pinned version and all its other inputs.
fn build_name(module: &Module) -> Result<String> {
    let folder = root().join("e2e/kubernetes/programs").join(module.folder);
    let mut hash = DefaultHasher::new();
    for file in ["go.mod", "go.sum", "main.go"] {
        std::fs::read(folder.join(file)).ok().hash(&mut hash);
    }
    link_flags(module)?.hash(&mut hash);
    let version = pinned_version(module)?.unwrap_or_else(|| "own".to_owned());
    Ok(format!("{}-{version}-{:x}", module.folder, hash.finish()))
}

/// The version that a module's go.mod requires.
fn pinned_version(module: &Module) -> Result<Option<String>> {
    let Some(pinned) = module.pinned else {
        return Ok(None);
    };
    let file = root()
        .join("e2e/kubernetes/programs")
        .join(module.folder)
        .join("go.mod");
    let text = std::fs::read_to_string(&file)
        .map_err(|why| Error::other(format!("reading {}: {why}", file.display())))?;
    let version = text.lines().find_map(|line| {
        let mut words = line
            .trim()
            .trim_start_matches("require ")
            .split_whitespace();
        (words.next() == Some(pinned))
            .then(|| words.next().map(str::to_owned))
            .flatten()
    });
    Ok(Some(version.ok_or_else(|| {
        Error::other(format!("{} does not require {pinned}", file.display()))
    })?))
}

/// Linker flags. Kubernetes reports v0.0.0 unless they embed its version.
fn link_flags(module: &Module) -> Result<String> {
    let mut flags = "-s -w".to_owned();
    if module.folder == "kubernetes"
        && let Some(version) = pinned_version(module)?
    {
        let minor = version.split('.').nth(1).unwrap_or("0");
        for package in ["component-base/version", "client-go/pkg/version"] {
            for (name, value) in [("Version", &*version), ("Major", "1"), ("Minor", minor)] {
                flags += &format!(" -X k8s.io/{package}.git{name}={value}");
            }
        }
    }
    Ok(flags)
}
