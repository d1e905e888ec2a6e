//! Compiles the QuickJS sources in the crate rquickjs-sys, after applying `patches`.

use std::{
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The release of rquickjs-sys that the patches are for. A test compares it with `Cargo.lock`.
const VERSION: &str = "0.15.0";
const SOURCES: [&str; 4] = ["quickjs.c", "libregexp.c", "libunicode.c", "dtoa.c"];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() {
    println!("cargo::rerun-if-changed=patches");
    println!("cargo::rustc-env=RQUICKJS_SYS_VERSION={VERSION}");
    if let Err(error) = build() {
        println!("cargo::error={}", error.to_string().replace('\n', " "));
    }
}

fn build() -> Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let patched = out.join("quickjs");
    copy_sources(&find_sources(&out)?, &patched)?;
    let mut patches = files(Path::new("patches"))?;
    patches.sort();
    for patch in patches {
        apply(&patch, &patched).map_err(|why| {
            format!(
                "{} does not apply to rquickjs-sys {VERSION}: {why}; update or remove the patch",
                patch.display()
            )
        })?;
    }
    // Clippy runs this script again, and links nothing.
    if cfg!(clippy) {
        return Ok(());
    }
    // Linking the whole archive defines every symbol before the linker reaches the archive of
    // rquickjs-sys. If it still took an object from there, it would fail on the duplicates.
    cc::Build::new()
        .files(SOURCES.map(|name| patched.join(name)))
        .define("_GNU_SOURCE", None)
        .define("NDEBUG", None)
        .warnings(false)
        .link_lib_modifier("+whole-archive")
        .try_compile("flower-quickjs")?;
    Ok(())
}

/// Asks Cargo where it has unpacked the crate. The question is about a package that depends on
/// nothing else, because for the workspace Cargo would download the dependencies of all members.
fn find_sources(out: &Path) -> Result<PathBuf> {
    let probe = out.join("probe");
    if probe.exists() {
        fs::remove_dir_all(&probe)?;
    }
    fs::create_dir(&probe)?;
    let manifest = format!(
        r#"package = {{ name = "probe", edition = "2024" }}
        lib.path = "lib.rs"
        dependencies.rquickjs-sys = "={VERSION}"
        [workspace]"#
    );
    fs::write(probe.join("Cargo.toml"), manifest)?;
    let output = Command::new(env::var("CARGO")?)
        .args(["metadata", "--format-version=1", "--offline"])
        .args(["--filter-platform", &env::var("TARGET")?])
        .arg("--manifest-path")
        .arg(probe.join("Cargo.toml"))
        .output()?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("cannot find rquickjs-sys {VERSION}; run `cargo fetch`: {why}").into());
    }
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let manifest = packages
        .find(|package| package["name"] == "rquickjs-sys")
        .and_then(|package| package["manifest_path"].as_str())
        .ok_or("`cargo metadata` does not list rquickjs-sys")?;
    Ok(Path::new(manifest).with_file_name("quickjs"))
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

fn copy_sources(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for file in files(from)? {
        if file.extension().is_some_and(|end| end == "c" || end == "h") {
            // Not `fs::copy`, which would keep the read-only mode of a vendored file.
            fs::write(to.join(file.strip_prefix(from)?), fs::read(&file)?)?;
        }
    }
    Ok(())
}

/// Applies a unified diff of one file. Its context must match exactly, at any line.
fn apply(patch: &Path, folder: &Path) -> Result<()> {
    let text = fs::read_to_string(patch)?;
    let patch = diffy::Patch::from_str(&text)?;
    let name = patch.modified().and_then(|name| name.strip_prefix("b/"));
    let file = folder.join(name.ok_or("it names no file")?);
    let source = fs::read_to_string(&file)?;
    Ok(fs::write(file, diffy::apply(&source, &patch)?)?)
}
