//! Arguments and variables that let all Cargo commands share one build.

use std::ffi::OsString;

/// The packages that only the part `tools` builds.
pub const TOOLS: [&str; 3] = ["flower-bench", "flower-compare", "flower-fuzz"];

/// The targets of the default tests. Unit tests would compile every library a second time.
pub const DEFAULT_TARGETS: [&str; 2] = ["--bins", "--test=it"];

/// Selects the workspace without [`TOOLS`]. The dependencies have the same features as with
/// `--workspace` alone, so neither selection rebuilds the other.
pub fn packages() -> Vec<String> {
    let mut args = vec!["--workspace".to_owned()];
    args.extend(TOOLS.map(|package| format!("--exclude={package}")));
    args
}

/// The package variables that cargo sets for this program. Build scripts watch the same names, so
/// inheriting them would make a nested cargo rebuild many crates, and the next cargo run too.
pub fn package_variables() -> impl Iterator<Item = OsString> {
    let of_package = |name: &OsString| {
        let name = name.to_string_lossy();
        let ours = ["CARGO_PKG_", "CARGO_MANIFEST_"];
        ours.iter().any(|prefix| name.starts_with(prefix))
            || ["CARGO_BIN_NAME", "CARGO_CRATE_NAME"].contains(&&*name)
    };
    std::env::vars_os().map(|(name, _)| name).filter(of_package)
}
