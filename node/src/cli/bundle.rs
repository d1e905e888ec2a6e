//! A bundle on this side: read from its file, looked into, and what its deployment did.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use flower_api::{
    admin::{Deployed, Fence},
    limits,
    manifest::Manifest,
};
use flower_engine::{
    js,
    lint::{self, Found},
};

use crate::config::CallLimits;

/// A person's fence: of no FlowerCluster, against no configuration.
pub(crate) fn by_hand() -> Fence {
    Fence {
        configuration: None,
        deployment: None,
        uid: String::new(),
        generation: 0,
        adopt: false,
    }
}

/// The text of a bundle that a command is given: a file, or `-` for standard input.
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

/// Reads a bundle from a file.
pub(crate) fn read(app: &Path) -> Result<String, String> {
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
    super::text::decode(&bytes)
}

/// What to do about a file that is no JavaScript, by its name.
pub(crate) fn hint(app: &Path) -> Option<String> {
    let kind = app.extension()?.to_str()?;
    let kinds = ["ts", "mts", "tsx", "jsx"];
    kinds.contains(&kind).then(|| {
        let app = app.display();
        format!(
            "Compile the .{kind} file first: npx esbuild {app} --bundle --format=esm \
             --external:@flower/sdk --outfile=app.js"
        )
    })
}

/// What a bundle declares, and what is wrong with it though it loads. Its gas is limited, so that this
/// ends.
pub(crate) fn looked_into(source: &str, limits: &CallLimits) -> Option<(Manifest, Found)> {
    let (limits, deadline) = (limits.engine(), js::Deadline::never());
    let manifest = js::inspect(source, &limits, &deadline).ok()?;
    let found = lint::look(source, &manifest, &limits).ok()?;
    Some((manifest, found))
}

/// What will fail whenever it is called or read, a line each.
pub(crate) fn errors(found: &Found) -> Vec<String> {
    let misuses = found.misuses.iter().map(|misuse| {
        let line = misuse.line.map(|line| format!(", line {line}"));
        let (name, line) = (&misuse.derived, line.unwrap_or_default());
        format!("error: derived value {name}{line}: {}", misuse.what)
    });
    let missing = found.missing.iter();
    let missing = missing.map(|missing| format!("error: line {}: {}", missing.line, missing.what));
    misuses.chain(missing).collect()
}

/// What a deployment did, for people.
pub(crate) fn describe(deployed: &Deployed) -> String {
    let hash: String = deployed.hash.chars().take(12).collect();
    if !deployed.changed {
        return format!("{hash} is already active; nothing changed");
    }
    let mut text = format!("{hash} is active");
    for change in &deployed.changes {
        text += &format!("\n  {change}");
    }
    text
}
