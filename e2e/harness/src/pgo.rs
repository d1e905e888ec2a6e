//! Profile-guided optimization: the profile in the repository, and the command that records it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::process::Command;

use crate::flavor::{Flavor, node_build};
use crate::paths::{root, target};
use crate::programs::on_path;
use crate::progress::heading;
use crate::run::{run, show};

/// The largest profile that the repository takes. Every release adds one to its history.
const MAX_BYTES: u64 = 3_000_000;

/// The training runs, as arguments of `flower-compare`. Code that they miss is optimized as usual.
const TRAINING: [&str; 4] = [
    "notes --quick",
    "table --seconds 1 --protocols http1",
    "garden --groups 2 --concurrency 128 --duration 5 --comparison-duration 0",
    "watches tls accounts footprint search --quick",
];

/// The names of the benchmarks that train the profile.
pub fn training_benchmarks() -> Vec<&'static str> {
    TRAINING
        .into_iter()
        .flat_map(|line| line.split(' ').take_while(|word| !word.starts_with('-')))
        .collect()
}

/// The compressed profile of this architecture, as `e2e/suites/packaging/build` names it.
fn profile() -> PathBuf {
    let architecture = std::env::consts::ARCH;
    root().join(format!(".cargo/flower-{architecture}.profdata.xz"))
}

/// Whether the profile was recorded with the version, compiler and settings of a built node.
pub async fn fits(flower: &Path) -> Result<bool> {
    let mut script = Command::new(root().join("e2e/suites/packaging/profile-fits"));
    Ok(script.arg(flower).status().await?.success())
}

/// Records a profile, unless there is one that fits a build of the present source.
pub async fn ensure_current() -> Result<()> {
    if profile().exists() && fits(&Flavor::Release.compile().await?.join("flower")).await? {
        return Ok(());
    }
    record().await
}

/// Builds an instrumented node, runs the training workloads and replaces the profile.
pub async fn record() -> Result<()> {
    ensure!(on_path("xz"), "xz is not on the PATH; install xz-utils");
    let merger = merger().await?;
    let folder = target().join("pgo");
    heading("Building an instrumented node");
    let flag = format!("-Cprofile-generate={}", folder.join("unused").display());
    let mut instrumented = node_build();
    instrumented
        .arg("--config=.cargo/pgo.toml")
        .arg(format!("--config=build.rustflags={}", json!([flag])))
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
    let mut compress = Command::new("xz");
    compress.args(["-9e", "--force", "--keep"]).arg(&merged);
    show(compress).await?;
    let packed = merged.with_extension("profdata.xz");
    let bytes = packed.metadata()?.len();
    ensure!(
        bytes <= MAX_BYTES,
        "{} has {bytes} bytes, more than {MAX_BYTES}; train on fewer workloads",
        packed.display()
    );
    std::fs::copy(packed, profile())?;
    eprintln!("wrote {}; commit it with the release", profile().display());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{capture, run_in};

    /// A workspace with the build script, whose released packages are empty programs.
    async fn workspace() -> Result<tempfile::TempDir> {
        let folder = tempfile::Builder::new().prefix("a clone").tempdir()?;
        let path = folder.path();
        let scripts = ["build", "profile-fits"].map(|name| format!("e2e/suites/packaging/{name}"));
        let mut copy = vec!["--parents", "--target-directory", path.to_str().unwrap()];
        copy.extend([".cargo/release.toml", ".cargo/pgo.toml"]);
        copy.extend(scripts.iter().map(String::as_str));
        run_in(&root(), &[], "cp", &copy).await?;
        let packages = [
            ("flower-node", "flower"),
            ("flower-operator", "flower-operator"),
            ("kubectl-flower", "kubectl-flower"),
        ];
        for (package, program) in packages {
            let manifest = format!(
                "package = {{ name = '{package}', edition = '2024' }}\n\
                 bin = [{{ name = '{program}', path = '../main.rs' }}]"
            );
            std::fs::create_dir(path.join(package))?;
            std::fs::write(path.join(package).join("Cargo.toml"), manifest)?;
        }
        let members = json!(packages.map(|(package, _)| package));
        let manifest = format!("workspace = {{ resolver = '3', members = {members} }}");
        std::fs::write(path.join("Cargo.toml"), manifest)?;
        std::fs::write(path.join("main.rs"), "fn main() {}")?;
        run_in(path, &[], "cargo", &["generate-lockfile", "--offline"]).await?;
        Ok(folder)
    }

    #[tokio::test]
    async fn an_unusable_profile_costs_only_speed() -> Result<()> {
        let whole = std::fs::read(root().join(".cargo/flower-x86_64.profdata.xz"))?;
        assert!(whole.len() as u64 <= MAX_BYTES);
        for (packed, warning) in [
            (None, "there is no optimization profile"),
            (Some(&whole[..1000]), "cannot unpack"),
            (Some(&whole[..]), "was recorded with another version"),
        ] {
            let folder = workspace().await?;
            let path = folder.path();
            if let Some(bytes) = packed {
                std::fs::write(path.join(profile().strip_prefix(root())?), bytes)?;
            }
            let mut build = Command::new(path.join("e2e/suites/packaging/build"));
            build.arg("--bin=flower").env("CARGO_TARGET_DIR", "target");
            let output = capture(build, None).await?;
            let printed = String::from_utf8(output.stderr)?;
            assert!(output.status.success(), "{printed}");
            assert!(printed.contains(warning), "{printed}");
            run::<&str>(path.join("target/release/flower"), &[]).await?;
        }
        Ok(())
    }
}
