//! Profile-guided optimization: a local profile, which git ignores, and the command that records it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::flavor::node_build;
use crate::paths::{root, target};
use crate::progress::heading;
use crate::run::{run, show};

const PROFILE: &str = ".cargo/flower.profdata";
const SETTINGS: &str = ".cargo/pgo.toml";

/// The training runs, as arguments of `flower-compare`. Code that they miss is optimized as usual.
const TRAINING: [&str; 4] = [
    "notes --quick",
    "table --seconds 1 --protocols http1",
    "garden --groups 2 --concurrency 128 --duration 5 --comparison-duration 0",
    "watches tls accounts footprint search --quick",
];

/// Cargo arguments that optimize a release build with the profile, if one has been recorded.
pub fn optimized() -> Vec<String> {
    let profile = root().join(PROFILE);
    match profile.exists() {
        true => cargo_args("profile-use", &profile).into(),
        false => Vec::new(),
    }
}

/// The arguments of a build that records or uses a profile. The path must be absolute, because
/// Cargo compiles each dependency in its own folder.
fn cargo_args(flag: &str, path: &Path) -> [String; 2] {
    let flags = serde_json::json!([format!("-C{flag}={}", path.display())]);
    [
        format!("--config={SETTINGS}"),
        format!("--config=build.rustflags={flags}"),
    ]
}

/// Builds an instrumented node, runs the training workloads and replaces the profile.
pub async fn record() -> Result<()> {
    let merger = merger().await?;
    let folder = target().join("pgo");
    heading("Building an instrumented node");
    let mut instrumented = node_build();
    instrumented
        .args(cargo_args("profile-generate", &folder.join("unused")))
        .arg("--target-dir")
        .arg(&folder);
    show(instrumented).await?;
    show(crate::bench::driver_build()).await?;

    heading("Running the training workloads");
    let counts = tempfile::tempdir_in(&folder)?;
    let files = counts.path().join("%m.profraw");
    for arguments in TRAINING {
        let mut driver = Command::new(crate::bench::driver());
        driver
            .args(arguments.split(' '))
            .args(["--systems", "flower", "--rounds", "1", "--env"])
            .arg(format!("LLVM_PROFILE_FILE={}", files.display()))
            .arg("--flower")
            .arg(folder.join("release/flower"))
            .stdout(std::io::stderr())
            .current_dir(&folder);
        show(driver).await?;
    }

    let merged = folder.join("flower.profdata");
    let mut merge = Command::new(merger);
    merge
        .args(["merge", "--sparse", "--output"])
        .args([&merged, counts.path()]);
    show(merge)
        .await
        .context("llvm-profdata must match the LLVM version that `rustc -vV` prints")?;
    std::fs::copy(merged, root().join(PROFILE))?;
    eprintln!("wrote {PROFILE}; release builds use it until you delete it");
    Ok(())
}

/// Finds or installs `llvm-profdata`. One on the `PATH` is usually too old for the compiler's files.
async fn merger() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("LLVM_PROFDATA").map(PathBuf::from) {
        ensure!(
            path.exists(),
            "LLVM_PROFDATA names {}, which is missing",
            path.display()
        );
        return Ok(path);
    }
    let libraries = run("rustc", &["--print", "target-libdir"]).await?;
    let bundled = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if bundled.exists() {
        return Ok(bundled);
    }
    let compiler = run("rustc", &["-vV"]).await?;
    let (_, version) = compiler
        .split_once("LLVM version: ")
        .context("`rustc -vV` names no LLVM version")?;
    let major = version.split('.').next().unwrap_or_default();
    let program = format!("llvm-profdata-{major}");
    let package = format!("PACKAGE=llvm-tools={}", version.trim());
    let installer = root().join("e2e/harness/with-tool").display().to_string();
    let found = run("env", &[&package, &installer, "--path", &program]).await;
    let hint =
        "cannot install llvm-profdata; run `rustup component add llvm-tools`, or set LLVM_PROFDATA";
    Ok(found.context(hint)?.trim().into())
}
