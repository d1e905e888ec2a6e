//! The release version. Its source is `workspace.package.version` in `Cargo.toml`; this module
//! checks the copies in files that cannot refer to it.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::golden::golden;
use crate::paths::root;
use crate::run::run_in;

/// The version of the crates, charts, images and npm packages.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

const CHART: &[&str] = &["\nversion: ", "\nappVersion: "];
const PACKAGE: &[&str] = &["\"version\": \""];
const PAGE: &[&str] = &["\nVERSION="];

/// Files that repeat the version, and the texts that precede it there.
const COPIES: [(&str, &[&str]); 10] = [
    ("charts/flower-crds/Chart.yaml", CHART),
    ("charts/flower-operator/Chart.yaml", CHART),
    ("node/sdk/package.json", PACKAGE),
    ("node/sdk/auth/package.json", PACKAGE),
    ("node/sdk/client/package.json", PACKAGE),
    ("node/sdk/reference/package.json", PACKAGE),
    (
        "Dockerfile",
        &["/flower:", "/flower-operator:", "image.version=\""],
    ),
    ("docs/install.md", PAGE),
    ("docs/quickstart.md", PAGE),
    ("docs/upgrade.md", PAGE),
];

/// Checks that all crates and copies have the workspace's version.
pub async fn check() -> Result<String> {
    let args = ["metadata", "--no-deps", "--format-version=1"];
    let metadata: Value = serde_json::from_str(&run_in(&root(), &[], "cargo", &args).await?)?;
    for package in metadata["packages"].as_array().context("no packages")? {
        ensure!(
            package["version"] == VERSION,
            "{} has version {}; set `version.workspace = true`",
            package["name"],
            package["version"]
        );
    }
    for (name, prefixes) in COPIES {
        let file = root().join(name);
        let mut text = std::fs::read_to_string(&file).with_context(|| format!("reading {name}"))?;
        for prefix in prefixes {
            ensure!(text.contains(prefix), "{name} lacks {prefix:?}");
            text = replace_after(&text, prefix, VERSION);
        }
        golden(&file, &text)?;
    }
    Ok(VERSION.to_owned())
}

/// Replaces the version that follows each occurrence of `prefix`.
fn replace_after(text: &str, prefix: &str, version: &str) -> String {
    let in_version = |c: char| c.is_ascii_alphanumeric() || ".-+".contains(c);
    let mut parts = text.split(prefix);
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |done, part| {
        done + prefix + version + part.trim_start_matches(in_version)
    })
}

#[cfg(test)]
mod tests {
    use super::replace_after;

    #[test]
    fn replaces_only_versions_after_the_prefix() {
        let text = "a:0.1.0 b:0.1.0 \"a:1.0.0-rc.1\"";
        let replaced = replace_after(text, "a:", "2.0.0");
        assert_eq!(replaced, "a:2.0.0 b:0.1.0 \"a:2.0.0\"");
    }
}
