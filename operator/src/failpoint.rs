//! Named points between side effects at which tests crash the process, to show that the next
//! reconciliation resumes from the observed state. They do nothing in a build without debug
//! assertions.

/// The environment variable that selects the failpoint.
pub const VARIABLE: &str = "FLOWER_OPERATOR_FAILPOINT";
/// Exit code at a failpoint.
pub const EXIT_CODE: i32 = 86;

/// All failpoints. Each directly follows the effect that it is named after.
pub const NAMES: [&str; 13] = [
    "fork",
    "status-save",
    "bootstrap",
    "add",
    "promote",
    "formed",
    "transfer",
    "remove",
    "scale",
    "claim",
    "restart",
    "deploy",
    "release-app",
];

/// Exits the process if this failpoint is selected.
pub fn reach(name: &'static str) {
    debug_assert!(NAMES.contains(&name));
    if cfg!(debug_assertions) && std::env::var(VARIABLE).as_deref() == Ok(name) {
        tracing::error!(failpoint = name, "exiting at a failpoint");
        std::process::exit(EXIT_CODE);
    }
}

/// Rejects an unknown failpoint name, for which a test would wait forever.
///
/// # Errors
/// A message with the name and the valid ones.
pub fn check() -> Result<(), String> {
    if !cfg!(debug_assertions) {
        return Ok(());
    }
    match std::env::var(VARIABLE) {
        Ok(name) if !NAMES.contains(&name.as_str()) => Err(format!(
            "{VARIABLE}='{name}' is not a failpoint; expected one of: {}",
            NAMES.join(", ")
        )),
        _ => Ok(()),
    }
}
