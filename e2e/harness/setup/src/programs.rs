//! The Kubernetes programs, installed from conda-forge or built from pinned Go modules into a cache.
//! `FLOWER_KUBE_BIN` may name a folder that already has them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use crate::folders::{on_path, program_cache, root};
use crate::step;

/// Held while a program is added, because checks that run side by side may need the same one.
static CACHE: Mutex<()> = Mutex::new(());

/// A Go module under `e2e/kubernetes/programs/` and the programs built from it.
struct Module {
    folder: &'static str,
    /// The dependency whose version names the build. Our own modules have none.
    pinned: Option<&'static str>,
    /// The version and names of conda-forge's packages of its programs, if they are current.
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
        packaged: None,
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
        packaged: None,
        programs: &[("coredns", ".")],
    },
    Module {
        folder: "helm",
        pinned: Some("helm.sh/helm/v3"),
        packaged: Some(("3.19.0", &["kubernetes-helm"])),
        programs: &[("helm", "helm.sh/helm/v3/cmd/helm")],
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
];

/// Where a program is, or will be once it is built.
pub fn path(program: &str) -> Result<PathBuf> {
    let module = MODULES
        .iter()
        .find(|module| module.programs.iter().any(|(name, _)| *name == program))
        .ok_or_else(|| Error::other(format!("no module builds {program}")))?;
    let given = std::env::var_os("FLOWER_KUBE_BIN").map(PathBuf::from);
    let packaged = module
        .packaged
        .map(|(version, _)| prefix(module, version).join("bin"));
    let mut candidates = given
        .into_iter()
        .chain(packaged)
        .map(|bin| bin.join(program));
    let built = program_cache().join(build_name(module)?).join("bin");
    Ok(candidates
        .find(|file| file.exists())
        .unwrap_or(built.join(program)))
}

fn prefix(module: &Module, version: &str) -> PathBuf {
    program_cache().join(format!("{}-{version}-packages", module.folder))
}

/// All programs but the firewall, which only one test needs.
fn is_in_cluster(program: &str) -> bool {
    program != "kube-router"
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
        let mut packaged = module.packaged.filter(|_| on_path("micromamba"));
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

/// Linker flags that embed the version. Without them, Kubernetes reports v0.0.0, and Helm renders
/// offline for a very old cluster.
fn link_flags(module: &Module) -> Result<String> {
    let kubernetes = MODULES.iter().find(|module| module.folder == "kubernetes");
    let version = kubernetes
        .map(pinned_version)
        .transpose()?
        .flatten()
        .unwrap_or_default();
    let mut numbers = version.trim_start_matches('v').split('.');
    let (major, minor) = (numbers.next().unwrap_or("1"), numbers.next().unwrap_or("0"));
    let values: Vec<(&str, &str, &str)> = match module.folder {
        "kubernetes" => [
            "k8s.io/component-base/version",
            "k8s.io/client-go/pkg/version",
        ]
        .into_iter()
        .flat_map(|package| {
            [
                ("gitVersion", version.as_str()),
                ("gitMajor", major),
                ("gitMinor", minor),
            ]
            .map(|(name, value)| (package, name, value))
        })
        .collect(),
        "helm" => [
            "helm.sh/helm/v3/pkg/chartutil",
            "helm.sh/helm/v3/pkg/lint/rules",
        ]
        .into_iter()
        .flat_map(|package| {
            [("k8sVersionMajor", major), ("k8sVersionMinor", minor)]
                .map(|(name, value)| (package, name, value))
        })
        .collect(),
        _ => Vec::new(),
    };
    let variables = values
        .iter()
        .map(|(package, name, value)| format!(" -X {package}.{name}={value}"));
    Ok(format!("-s -w{}", variables.collect::<String>()))
}
