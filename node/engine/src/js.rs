//! The JavaScript host. It loads a bundle, extracts its manifest, and evaluates its functions
//! against a view under limits. It holds no application state and has no clock.

pub mod action;
pub mod attachments;
mod builtin;
mod bundle;
mod callee;
mod calls;
mod collation;
mod console;
mod context;
mod derived;
mod engine;
mod globals;
pub mod heap;
mod host;
mod integers;
mod interrupt;
mod isolate;
mod locale;
mod messages;
mod meter;
mod plain;
mod promises;
mod redactor;
mod row;
mod scripts;
pub mod source_map;
mod stack;
pub(crate) mod tokens;

use flower_api::manifest::Manifest;

use crate::data::{reads::ReadSet, view::PatchBuilder};
pub use crate::{
    error::CallError,
    limits::{Cost, Deadline, Limits, Stamp},
};
pub use console::emit_held;
pub use globals::multipart;
use isolate::Inspection;
pub use isolate::Isolate;
pub(crate) use isolate::Loaded;

#[cfg(test)]
mod tests;

/// The outcome of an evaluation.
#[derive(Debug, Clone)]
pub struct Evaluated {
    /// JSON; `null` for a function that returns nothing.
    pub result: String,
    /// A mutation's writes, without its receipt; `None` for queries.
    pub patch: Option<PatchBuilder>,
    /// The resources used.
    pub cost: Cost,
    /// The read set.
    pub reads: ReadSet,
}

/// The reasons that a bundle is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid bundle: {}", .problems.join("; "))]
pub struct BundleError {
    /// One human-readable line per problem.
    pub problems: Vec<String>,
}

impl BundleError {
    /// An error with a single problem.
    pub fn one(problem: impl Into<String>) -> Self {
        Self {
            problems: vec![problem.into()],
        }
    }
}

/// Whether a module imports anything but the SDK, and so needs a bundler.
pub fn has_imports(source: &str) -> bool {
    let mut before = [""; 3];
    tokens::tokens(source).iter().any(|token| {
        let imports = matches!(
            before,
            [_, _, "import"] | [_, "}" | "*", "from"] | ["import" | "as", _, "from"]
        );
        before = [before[1], before[2], token.text];
        let quotes = ['"', '\''];
        imports
            && token.text.starts_with(quotes)
            && token.text.trim_matches(quotes) != scripts::SDK_NAME
    })
}

/// Runs the bundle under limits in a throwaway isolate and extracts its manifest.
///
/// # Errors
/// If the bundle does not load or its declarations are invalid.
pub fn inspect(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
) -> Result<Manifest, BundleError> {
    Ok(Inspection::of(source, limits, deadline, bundle::Origin::New)?.manifest)
}

/// Like [`inspect`], for a bundle that was deployed before, such as the one in an export. It
/// tolerates the ignored arguments and options that earlier versions accepted.
///
/// # Errors
/// If the bundle does not load or its declarations are invalid.
pub fn inspect_stored(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
) -> Result<Manifest, BundleError> {
    Ok(Inspection::of(source, limits, deadline, bundle::Origin::Stored)?.manifest)
}

/// Like [`inspect`], or [`inspect_stored`] if `is_stored`. Also returns a warning if calls would have
/// to load the bundle again under these limits.
///
/// # Errors
/// If the bundle does not load or its declarations are invalid.
pub fn inspect_with_warning(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
    is_stored: bool,
) -> Result<(Manifest, Option<String>), BundleError> {
    let inspection = Inspection::of(source, limits, deadline, bundle::Origin::of(is_stored))?;
    let warning = inspection.reload_warning();
    Ok((inspection.manifest, warning))
}

/// Like [`inspect_with_warning`], with every warning that a deployment should give.
///
/// # Errors
/// If the bundle does not load or its declarations are invalid.
pub fn inspect_for_deployment(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
    is_stored: bool,
) -> Result<(Manifest, Vec<String>), BundleError> {
    let inspection = Inspection::of(source, limits, deadline, bundle::Origin::of(is_stored))?;
    let mut warnings = inspection.group_warnings();
    warnings.extend(inspection.reload_warning());
    Ok((inspection.manifest, warnings))
}
