//! The software bill of materials, in CycloneDX format: the libraries in the
//! binaries, and the host's packages whose files are copied into the images.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::flavor::RELEASED_PACKAGES;
use crate::licences::SYSTEM_PACKAGES;
use crate::paths::root;
use crate::programs::on_path;
use crate::progress::note;
use crate::run::{run, run_in};
use crate::version::VERSION;

/// Writes the document. It has no timestamp, so that equal builds give equal files.
pub async fn write(file: &Path) -> Result<()> {
    let mut components = crates().await?;
    components.push(streams_polyfill()?);
    components.extend(system_packages().await?);
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {
            "type": "application",
            "name": "flower",
            "version": VERSION,
            "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
        }},
        "components": components,
    });
    Ok(std::fs::write(file, format!("{document:#}\n"))?)
}

/// `cargo tree` resolves features as the build does. `cargo metadata` would also list the
/// dependencies of tests.
async fn crates() -> Result<Vec<Value>> {
    let mut args = vec!["tree", "--locked", "--edges=normal,no-proc-macro"];
    args.extend(["--prefix=none", "--format={p}|{l}|"]);
    args.extend(RELEASED_PACKAGES);
    let tree = run_in(&root(), &[], "cargo", &args).await?;
    let mut crates = BTreeSet::new();
    for line in tree.lines().filter(|line| !line.is_empty()) {
        crates
            .insert(parse(line).with_context(|| format!("unexpected `cargo tree` line: {line}"))?);
    }
    let component = |(name, version, license)| {
        json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": format!("pkg:cargo/{name}@{}", str::replace(version, '+', "%2B")),
            "licenses": [{"expression": license}],
        })
    };
    Ok(crates.into_iter().map(component).collect())
}

/// A crate's name, version and SPDX license expression. Old crates write `OR` as a slash.
fn parse(line: &str) -> Option<(&str, &str, String)> {
    let mut columns = line.split('|');
    let mut package = columns.next()?.split(' ');
    let (name, version) = (package.next()?, package.next()?.strip_prefix('v')?);
    let licenses = columns.next().filter(|license| !license.is_empty())?;
    let licenses: Vec<_> = licenses.split('/').map(str::trim).collect();
    Some((name, version, licenses.join(" OR ")))
}

/// The vendored JavaScript library. A test compares it with the version in this manifest.
fn streams_polyfill() -> Result<Value> {
    let name = "web-streams-polyfill";
    let manifest = std::fs::read(root().join("node/tests/npm/package.json"))?;
    let manifest: Value = serde_json::from_slice(&manifest)?;
    let version = manifest["dependencies"][name].as_str();
    let version = version.with_context(|| format!("node/tests/npm/package.json lacks {name}"))?;
    Ok(json!({
        "type": "library",
        "name": name,
        "version": version,
        "purl": format!("pkg:npm/{name}@{version}"),
        "licenses": [{"expression": "MIT"}],
    }))
}

async fn system_packages() -> Result<Vec<Value>> {
    if !on_path("dpkg-query") {
        note("this host has no dpkg, so the SBOM omits the images' system libraries");
        return Ok(Vec::new());
    }
    let distribution = run("sh", &["-c", ". /etc/os-release && printf %s \"$ID\""]).await?;
    let mut components = Vec::new();
    for name in SYSTEM_PACKAGES {
        let args = ["--show", "--showformat=${Version}\n", name];
        let versions = run("dpkg-query", &args).await?;
        // One line per installed architecture, all with the same version.
        let version = versions.lines().next().unwrap_or_default();
        components.push(json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": format!("pkg:deb/{distribution}/{name}@{}", version.replace('+', "%2B")),
        }));
    }
    Ok(components)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parses_crates_and_requires_a_license() {
        let expected = Some(("fnv", "1.0.7", "Apache-2.0 OR MIT".to_owned()));
        assert_eq!(parse("fnv v1.0.7|Apache-2.0 / MIT| (*)"), expected);
        assert_eq!(parse("fnv v1.0.7 (/src/fnv)|Apache-2.0 OR MIT|"), expected);
        assert_eq!(parse("fnv v1.0.7||"), None);
    }
}
