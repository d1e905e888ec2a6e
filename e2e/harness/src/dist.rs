//! `cargo e2e dist`: builds the files of a release. See docs/contributing.md#making-a-release.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flate2::{Compression, write::GzEncoder};
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::deploy::{CRDS, OPERATOR, OPERATOR_NAMESPACE, helm};
use crate::flavor::{Flavor, RELEASED_PACKAGES, check_hooks};
use crate::image::{self, IMAGES, architecture};
use crate::paths::{Paths, root, target};
use crate::programs;
use crate::progress::{heading, step};
use crate::run::{run, run_in};
use crate::version::{self, VERSION};

mod sbom;

/// The manifest that installs the CRDs and the operator without Helm.
pub const MANIFEST: &str = "install.yaml";
const CHECKSUMS: &str = "SHA256SUMS";
/// The folder in `target` that holds the last release's node, if a profile optimized it.
const SHIPPED: &str = "shipped";

const BINARIES: [&str; 3] = ["flower", "flower-operator", "kubectl-flower"];
/// Other files in the archive of binaries, and their sources.
const EXTRAS: [(&str, &str); 3] = [
    ("examples/counter.js", "docs/examples/counter.js"),
    ("examples/orders.js", "docs/examples/orders.js"),
    ("examples/orders.yaml", "docs/examples/orders.yaml"),
];

/// The command's options.
#[derive(clap::Args)]
pub struct Options {
    /// Package flower, flower-operator and kubectl-flower from this folder instead of building them
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Do not record an optimization profile first; one from `cargo e2e pgo` still applies
    #[arg(long)]
    no_pgo: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Output,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Output {
    /// One path per line
    Text,
    /// One JSON document with sizes and checksums
    Json,
}

/// A finished release.
#[derive(Serialize)]
pub struct Release {
    version: &'static str,
    /// The folder that holds its files.
    pub folder: PathBuf,
    files: Vec<Artifact>,
}

#[derive(Serialize)]
struct Artifact {
    name: String,
    bytes: usize,
    sha256: String,
}

impl Artifact {
    fn read(folder: &Path, name: String) -> Result<Self> {
        let content = std::fs::read(folder.join(&name))?;
        Ok(Self {
            name,
            bytes: content.len(),
            sha256: crate::hex(&Sha256::digest(&content)),
        })
    }
}

/// The name of the archive of binaries and of the folder in it, without an extension.
pub fn binaries_name() -> String {
    format!("flower-{VERSION}-linux-{}", architecture())
}

/// The file name of an image.
pub fn image_name(image: &str) -> String {
    format!("{image}-image-{VERSION}-linux-{}.tar", architecture())
}

/// The file name of a chart.
pub fn chart_name(chart: &str) -> String {
    format!("{chart}-{VERSION}.tgz")
}

/// Builds a release and lists its files.
pub async fn execute(paths: &Paths, options: &Options) -> Result<()> {
    if options.binaries.is_none() && !options.no_pgo {
        let hint = "cannot record an optimization profile; --no-pgo builds a slower release";
        crate::pgo::record().await.context(hint)?;
    }
    let release = build(paths, options.binaries.as_deref()).await?;
    let mut stdout = std::io::stdout();
    match options.output {
        Output::Json => writeln!(stdout, "{}", serde_json::to_string_pretty(&release)?)?,
        Output::Text => {
            for file in &release.files {
                writeln!(stdout, "{}", release.folder.join(&file.name).display())?;
            }
        }
    }
    Ok(())
}

/// Builds a release and, only if that succeeds, replaces `target/dist` with it.
pub async fn build(paths: &Paths, prebuilt: Option<&Path>) -> Result<Release> {
    ensure!(cfg!(target_os = "linux"), "releases are built on Linux");
    version::check().await?;
    programs::install("helm").await?;
    let has_profile = prebuilt.is_none() && !crate::pgo::optimized().is_empty();
    let binaries = match prebuilt {
        Some(folder) => folder.to_owned(),
        None => Flavor::Release.compile().await?,
    };
    heading(&format!("Packaging version {VERSION}"));
    step("checking the binaries", check_binaries(&binaries)).await?;
    std::fs::create_dir_all(target())?;
    let staging = tempfile::tempdir_in(target())?;
    let out = &staging.path().join("dist");
    std::fs::create_dir(out)?;
    step("binaries", pack_binaries(&binaries, out)).await?;
    for image in IMAGES {
        let archive = out.join(image_name(image.name));
        let tag = Flavor::Release.image(image.name);
        step(
            &format!("image {tag}"),
            image.pack(&binaries, &tag, &archive),
        )
        .await?;
    }
    step("charts", pack_charts(paths, out)).await?;
    step(MANIFEST, write_manifest(paths, out)).await?;
    step("npm packages", pack_npm(out)).await?;
    let sbom = out.join(format!("{}.cdx.json", binaries_name()));
    step("SBOM", sbom::write(&sbom)).await?;
    let files = step("checksums", async { write_checksums(out) }).await?;

    let folder = target().join("dist");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    std::fs::rename(out, &folder)?;
    keep_node(&binaries, has_profile)?;
    Ok(Release {
        version: VERSION,
        folder,
        files,
    })
}

/// Keeps the packaged node for the benchmark `pgo`, if it was built with a profile.
fn keep_node(binaries: &Path, has_profile: bool) -> Result<()> {
    let folder = target().join(SHIPPED);
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    if has_profile {
        std::fs::create_dir(&folder)?;
        std::fs::copy(binaries.join("flower"), folder.join("flower"))?;
    }
    Ok(())
}

/// The node of the last release. Fails unless it has this version and was built with a profile.
pub async fn shipped_node() -> Result<PathBuf> {
    let path = target().join(SHIPPED).join("flower");
    ensure!(
        path.exists(),
        "there is no profile-guided release to measure in {}; \
         run `cargo e2e dist` first, without --no-pgo or --binaries",
        target().join(SHIPPED).display()
    );
    let printed = run(&path, &["--version"]).await?;
    ensure!(
        printed.trim() == format!("flower {VERSION}"),
        "the last release is `{}`; run `cargo e2e dist` to build version {VERSION}",
        printed.trim()
    );
    Ok(path)
}

async fn check_binaries(folder: &Path) -> Result<()> {
    for name in BINARIES {
        let file = folder.join(name);
        let printed = run(&file, &["--version"]).await?;
        ensure!(
            printed.trim() == format!("{name} {VERSION}"),
            "{} reports `{}`; rebuild it at version {VERSION}",
            file.display(),
            printed.trim()
        );
    }
    check_hooks(folder, false).await
}

async fn pack_binaries(binaries: &Path, out: &Path) -> Result<()> {
    let top = binaries_name();
    let file = File::create(out.join(format!("{top}.tar.gz")))?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let mut add = |name: &str, mode: u32, content: &[u8]| {
        let path = format!("{top}/{name}");
        image::append(&mut archive, &path, tar::EntryType::Regular, mode, content)
    };
    for name in BINARIES {
        add(name, 0o755, &image::stripped(&binaries.join(name)).await?)?;
    }
    for (name, source) in EXTRAS {
        add(name, 0o644, &std::fs::read(root().join(source))?)?;
    }
    let packages = RELEASED_PACKAGES.map(|flag| flag.trim_start_matches("--package="));
    for (name, content) in crate::licences::of_packages(&packages).await? {
        add(&name, 0o644, &content)?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}

/// A temporary copy of a folder with the licence, which every distributed archive must contain.
async fn with_licence(folder: &str) -> Result<tempfile::TempDir> {
    let copy = tempfile::tempdir()?;
    let (contents, licence) = (root().join(folder).join("."), root().join("LICENSE"));
    run("cp", &[Path::new("-RL"), &contents, &licence, copy.path()]).await?;
    Ok(copy)
}

async fn pack_charts(paths: &Paths, out: &Path) -> Result<()> {
    let destination = out.display().to_string();
    for chart in [CRDS, OPERATOR] {
        let copy = with_licence(&format!("charts/{chart}")).await?;
        let source = copy.path().display().to_string();
        helm(paths, &["package", &source, "--destination", &destination]).await?;
    }
    Ok(())
}

/// Renders the packaged charts with their default values, except for monitoring.
async fn write_manifest(paths: &Paths, out: &Path) -> Result<()> {
    let mut manifest = format!(
        "# Flower {VERSION}: the CRDs and the operator. Install them with `kubectl apply -f {MANIFEST}`.
apiVersion: v1
kind: Namespace
metadata:
  name: {OPERATOR_NAMESPACE}
  labels:
    pod-security.kubernetes.io/enforce: restricted
"
    );
    let of_helm = [
        "# Source: ",
        "helm.sh/chart: ",
        "app.kubernetes.io/managed-by: Helm",
    ];
    for chart in [CRDS, OPERATOR] {
        let archive = out.join(chart_name(chart)).display().to_string();
        let mut args = vec!["template", chart, &archive, "--no-hooks"];
        args.extend(["--namespace", OPERATOR_NAMESPACE, "--kube-version=1.33.0"]);
        if chart == OPERATOR {
            args.push("--set=monitoring.dashboards.enabled=false");
        }
        for line in helm(paths, &args).await?.lines() {
            if !of_helm.iter().any(|mark| line.trim().starts_with(mark)) {
                manifest.extend([line, "\n"]);
            }
        }
    }
    Ok(std::fs::write(out.join(MANIFEST), manifest)?)
}

async fn pack_npm(out: &Path) -> Result<()> {
    for package in ["node/sdk", "node/sdk/client", "node/sdk/auth"] {
        let copy = with_licence(package).await?;
        let source = copy.path().display().to_string();
        run_in(out, &[], "npm", &["pack", "--loglevel=error", &source])
            .await
            .context("packing needs Node 26 with npm")?;
    }
    Ok(())
}

/// Writes the checksums in the format of `sha256sum`, and returns all files.
fn write_checksums(out: &Path) -> Result<Vec<Artifact>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(out)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        files.push(Artifact::read(out, name)?);
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    let line = |file: &Artifact| format!("{}  {}\n", file.sha256, file.name);
    let lines: String = files.iter().map(line).collect();
    std::fs::write(out.join(CHECKSUMS), lines)?;
    files.push(Artifact::read(out, CHECKSUMS.to_owned())?);
    Ok(files)
}
