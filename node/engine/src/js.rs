//! The JavaScript host. It loads a bundle, extracts its manifest, and evaluates its functions
//! against a view under limits. It holds no application state and has no clock.

pub mod action;
mod async_calls;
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

use crate::data::{reads::ReadSet, view::PatchBuilder};
pub use crate::{
    error::CallError,
    limits::{Cost, Deadline, Limits, Stamp},
};
pub use bundle::Origin;
pub use console::emit_held;
pub use globals::multipart;
pub use isolate::Isolate;
pub use isolate::{Inspection, inspect};
pub(crate) use isolate::{Loaded, Texts};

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
