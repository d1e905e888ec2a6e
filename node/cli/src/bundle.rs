//! Reads, builds and checks an application's bundle on the client side.

mod esbuild;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use flower_api::{
    admin::{Deployed, Preconditions},
    limits,
    manifest::Manifest,
    partitions::WARNING,
};
use flower_engine::{
    admin::lint::{self, LintReport},
    js,
};
use flower_runtime::config::CallLimits;

use esbuild::Esbuild;

/// The preconditions of a manual request: no FlowerCluster and no expected configuration.
pub(crate) fn no_preconditions() -> Preconditions {
    Preconditions::default()
}

/// Reads a bundle from a file, or from standard input for `-`.
pub(crate) fn given(app: &Path) -> Result<String, String> {
    if app != Path::new("-") {
        return read(app);
    }
    let bad = |why: String| format!("cannot read a bundle from standard input: {why}");
    match source(io::stdin().lock()).map_err(|e| bad(e.to_string()))? {
        text if text.is_empty() => Err(bad("it is empty".to_owned())),
        text => Ok(text),
    }
}

/// The bundle of an application. A self-contained JavaScript module is used as it is.
pub(crate) fn read(app: &Path) -> Result<String, String> {
    let text = read_entry(app)?;
    if !needs_bundler(app, &text) {
        return Ok(text);
    }
    let bundle = Esbuild::new(app).and_then(|esbuild| esbuild.bundle());
    bundle.map_err(|e| format!("cannot bundle {}: {e}", app.display()))
}

/// The files that the result of [`read`] depends on; `None` if the application does not build.
pub(crate) fn inputs(app: &Path) -> Option<Vec<PathBuf>> {
    match needs_bundler(app, &read_entry(app).ok()?) {
        true => Esbuild::new(app).ok()?.inputs().ok(),
        false => Some(vec![app.canonicalize().ok()?]),
    }
}

fn needs_bundler(app: &Path, text: &str) -> bool {
    let extension = app.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("ts" | "mts" | "tsx" | "jsx")) || js::has_imports(text)
}

/// Reads the entry module without bundling it.
pub(crate) fn read_entry(app: &Path) -> Result<String, String> {
    let text = File::open(app).and_then(source);
    text.map_err(|e| format!("cannot read bundle {}: {e}", app.display()))
}

fn source(input: impl Read) -> io::Result<String> {
    // The node enforces its own limit; this one keeps a wrong file out of memory.
    let limit = 2 * limits::BUNDLE_BYTES;
    let mut bytes = Vec::new();
    if input.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        return Err(io::Error::other(format!(
            "it exceeds the maximum bundle size of {limit} bytes"
        )));
    }
    flower_runtime::host::text::decode(&bytes)
}

/// A bundle's declarations, if it loads. A gas limit ensures termination.
pub(crate) fn manifest(source: &str, limits: &CallLimits) -> Option<Manifest> {
    let deadline = js::Deadline::never();
    let inspected = js::inspect(source, &limits.engine(), &deadline, js::Origin::New);
    Some(inspected.ok()?.manifest)
}

/// A bundle's declarations, and the problems found in it even though it loads.
pub(crate) fn inspect_bundle(source: &str, limits: &CallLimits) -> Option<(Manifest, LintReport)> {
    let manifest = manifest(source, limits)?;
    let found = lint::run(source, &manifest, &limits.engine()).ok()?;
    Some((manifest, found))
}

/// One line for each function or derived value that would fail, and each check that would always pass.
pub(crate) fn errors(found: &LintReport) -> Vec<String> {
    let misuses = found.misuses.iter().map(|misuse| {
        let line = misuse
            .line
            .map(|line| format!(", {}", lint::location(misuse.file.as_deref(), line)));
        let (name, line) = (&misuse.derived, line.unwrap_or_default());
        format!("error: derived value {name}{line}: {}", misuse.what)
    });
    let others = [&found.missing, &found.refused, &found.always_passing];
    let others = others.into_iter().flatten();
    misuses
        .chain(others.map(|finding| format!("error: {finding}")))
        .collect()
}

/// A human-readable summary of a deployment.
pub(crate) fn describe(deployed: &Deployed) -> String {
    let hash: String = deployed.hash.chars().take(12).collect();
    let mut text = match deployed.changed {
        true => format!("{hash} is active"),
        false => format!("{hash} is already active; nothing changed"),
    };
    for change in &deployed.changes {
        if deployed.changed || change.starts_with(WARNING) {
            text += &format!("\n  {change}");
        }
    }
    text
}
