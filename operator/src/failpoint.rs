//! Named points between effects at which tests end the process, to show that the next pass
//! resumes from what it observes. They do nothing without the `failpoints` feature.

/// Names the point at which the process ends.
#[cfg(feature = "failpoints")]
pub const VARIABLE: &str = "FLOWER_OPERATOR_FAILPOINT";
/// Exit code of an end at a failpoint.
pub const EXIT_CODE: i32 = 86;

/// Every point. Each is reached directly after the effect it is named after.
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

/// Ends the process if this is the chosen point.
pub fn reach(name: &'static str) {
    debug_assert!(NAMES.contains(&name));
    #[cfg(feature = "failpoints")]
    if std::env::var(VARIABLE).as_deref() == Ok(name) {
        tracing::error!(failpoint = name, "exiting at a failpoint");
        std::process::exit(EXIT_CODE);
    }
}

/// Refuses a name that no point has: a test that waits for it would wait for ever.
///
/// # Errors
/// The name and the ones that exist.
#[cfg(feature = "failpoints")]
pub fn check() -> Result<(), String> {
    match std::env::var(VARIABLE) {
        Ok(name) if !NAMES.contains(&name.as_str()) => Err(format!(
            "{VARIABLE}='{name}' is not a failpoint; expected one of: {}",
            NAMES.join(", ")
        )),
        _ => Ok(()),
    }
}
