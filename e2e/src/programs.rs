//! The Kubernetes programs, installed from conda-forge or built from pinned Go modules into a cache.
//! `FLOWER_KUBE_BIN` may name a folder that already has them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use crate::host::on_path;
use crate::paths::{program_cache, root, target};
use crate::progress::{note, step};
use crate::run::{run, run_in};

/// The version of conda-forge's Kubernetes packages.
const PACKAGED: &str = "1.34.3";

/// Held while a program is added, because checks that run side by side may need the same one.
static CACHE: Mutex<()> = Mutex::const_new(());

/// A Go module under `e2e/kube/` and the programs built from it.
struct Module {
    folder: &'static str,
    /// The dependency whose version names the build. Our own modules have none.
    pinned: Option<&'static str>,
    /// Program names and the packages that they are built from.
    programs: &'static [(&'static str, &'static str)],
}

const MODULES: &[Module] = &[
    Module {
        folder: "pause",
        pinned: None,
        programs: &[("pause", ".")],
    },
    Module {
        folder: "etcd",
        pinned: Some("go.etcd.io/etcd/server/v3"),
        programs: &[("etcd", "go.etcd.io/etcd/server/v3")],
    },
    Module {
        folder: "kubernetes",
        pinned: Some("k8s.io/kubernetes"),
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
        programs: &[("coredns", ".")],
    },
    Module {
        folder: "helm",
        pinned: Some("helm.sh/helm/v3"),
        programs: &[("helm", "helm.sh/helm/v3/cmd/helm")],
    },
    Module {
        folder: "kube-router",
        pinned: Some("github.com/cloudnativelabs/kube-router/v2"),
        programs: &[(
            "kube-router",
            "github.com/cloudnativelabs/kube-router/v2/cmd/kube-router",
        )],
    },
];

/// Where a program is, or will be once it is built.
pub fn path(program: &str) -> Result<PathBuf> {
    let given = std::env::var_os("FLOWER_KUBE_BIN").map(PathBuf::from);
    let folders = given.into_iter().chain([package_prefix().join("bin")]);
    if let Some(found) = folders.map(|bin| bin.join(program)).find(|it| it.exists()) {
        return Ok(found);
    }
    let module = MODULES
        .iter()
        .find(|module| module.programs.iter().any(|(name, _)| *name == program))
        .with_context(|| format!("no module builds {program}"))?;
    Ok(program_cache()
        .join(build_name(module)?)
        .join("bin")
        .join(program))
}

fn package_prefix() -> PathBuf {
    program_cache().join(format!("kubernetes-{PACKAGED}-packages"))
}

/// Installs or builds the missing programs, except the firewall, which only one test needs.
pub async fn build_missing() -> Result<()> {
    if let Err(why) = install_packages().await {
        note(&format!(
            "cannot install Kubernetes, so it is built: {why:#}"
        ));
    }
    build_if(|program| program != "kube-router").await
}

/// Installs Kubernetes itself from conda-forge, which saves most of the build.
async fn install_packages() -> Result<()> {
    let _turn = CACHE.lock().await;
    if path("kubelet")?.exists() || !on_path("micromamba") {
        return Ok(());
    }
    let prefix = package_prefix().display().to_string();
    let packages = ["server", "node", "client"].map(|one| format!("kubernetes-{one}={PACKAGED}"));
    let mut args = vec!["create", "-y", "-q", "-p", &prefix, "-c", "conda-forge"];
    args.extend(packages.iter().map(String::as_str));
    step("installing Kubernetes", run("micromamba", &args)).await?;
    Ok(())
}

/// Builds the missing programs that `wanted` accepts.
pub async fn build_if(wanted: impl Fn(&str) -> bool) -> Result<()> {
    let _turn = CACHE.lock().await;
    let mut missing = Vec::new();
    for module in MODULES {
        for (program, package) in module.programs {
            let path = path(program)?;
            if wanted(program) && !path.exists() {
                missing.push((module, *program, *package, path));
            }
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    note(&format!(
        "{} Kubernetes programs are missing and will be built from source, once: about 10 minutes for all on two cores",
        missing.len()
    ));
    for (module, program, package, path) in missing {
        step(
            &format!("building {program}"),
            build(module, package, &path),
        )
        .await?;
    }
    Ok(())
}

/// A folder for a program's own caches and settings.
pub fn home(program: &str) -> Result<PathBuf> {
    let folder = program_cache().join("home").join(program);
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Links the user-facing programs into `~/.cache/flower/bin`, for the PATH.
pub fn link_tools() -> Result<PathBuf> {
    let folder = program_cache().with_file_name("bin");
    std::fs::create_dir_all(&folder)?;
    let flower = target().join("debug/flower");
    for (name, program) in [
        ("kubectl", path("kubectl")?),
        ("helm", path("helm")?),
        ("kubectl-flower", flower.with_file_name("kubectl-flower")),
        ("flower", flower),
    ] {
        let part = folder.join(format!("{name}.part"));
        let _ = std::fs::remove_file(&part);
        std::os::unix::fs::symlink(program, &part)?;
        std::fs::rename(part, folder.join(name))?;
    }
    Ok(folder)
}

/// Builds one program under a temporary name, so that an interrupted build leaves no partial file.
async fn build(module: &Module, package: &str, path: &Path) -> Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    let part = path.with_extension("part");
    let part_name = part.display().to_string();
    let flags = link_flags(module)?;
    let args = [
        "-n",
        "19",
        "go",
        "build",
        "-trimpath",
        "-ldflags",
        &flags,
        "-o",
        &part_name,
        package,
    ];
    run_in(
        &root().join("e2e/kube").join(module.folder),
        &[("CGO_ENABLED", "0")],
        "nice",
        &args,
    )
    .await?;
    std::fs::rename(&part, path)?;
    Ok(())
}

/// Names a build after the pinned version and all its other inputs.
fn build_name(module: &Module) -> Result<String> {
    let folder = root().join("e2e/kube").join(module.folder);
    let mut hash = Sha256::new();
    for file in ["go.mod", "go.sum", "main.go"] {
        hash.update(std::fs::read(folder.join(file)).unwrap_or_default());
    }
    hash.update(link_flags(module)?);
    let hash = crate::hex(&hash.finalize());
    let version = pinned_version(module)?.unwrap_or_else(|| "own".to_owned());
    Ok(format!("{}-{version}-{}", module.folder, &hash[..8]))
}

/// The version that a module's go.mod requires.
fn pinned_version(module: &Module) -> Result<Option<String>> {
    let Some(pinned) = module.pinned else {
        return Ok(None);
    };
    let file = root().join("e2e/kube").join(module.folder).join("go.mod");
    let text =
        std::fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
    let version = text.lines().find_map(|line| {
        let mut words = line
            .trim()
            .trim_start_matches("require ")
            .split_whitespace();
        (words.next() == Some(pinned))
            .then(|| words.next().map(str::to_owned))
            .flatten()
    });
    Ok(Some(version.with_context(|| {
        format!("{} does not require {pinned}", file.display())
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
