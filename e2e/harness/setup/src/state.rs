//! The state folder of a local Kubernetes. The cluster's link and cgroup are named after it, so
//! that no command can mistake another cluster's for its own.

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// The file that shows that the harness created a folder's contents, and may delete them.
pub const MARKER: &str = "created-by-cargo-e2e";

/// The file that makes a cluster run the newest Kubernetes and Prometheus.
pub const NEWEST: &str = "newest";
/// The only entry of a new ext4 file system.
pub const LOST_AND_FOUND: &str = "lost+found";
/// The paths of sockets inside the folder must not exceed 107 bytes.
const MAX_PATH_BYTES: usize = 60;

/// The folder that `FLOWER_E2E_STATE` names, else `/var/lib/flower-e2e`.
pub fn folder() -> PathBuf {
    let given = std::env::var_os("FLOWER_E2E_STATE").filter(|folder| !folder.is_empty());
    let given = PathBuf::from(given.unwrap_or_else(|| "/var/lib/flower-e2e".into()));
    let absolute = std::path::absolute(&given).unwrap_or(given);
    // The kernel lists mounts by their real paths, and the folder need not exist yet.
    let real = absolute.ancestors().find_map(|ancestor| {
        let rest = absolute.strip_prefix(ancestor).ok()?;
        Some(ancestor.canonicalize().ok()?.join(rest))
    });
    real.unwrap_or(absolute).components().collect()
}

/// The name of the host's link to the cluster, which has the maximum length of 15 bytes.
pub fn link(state: &Path) -> String {
    format!("flower-{}", id(state))
}

/// The name of the cgroup that holds the cluster's pods.
pub fn cgroup(state: &Path) -> String {
    format!("flower-e2e-{}", id(state))
}

/// FNV-1a, because the standard library's hash may change between `up` and `down`.
fn id(state: &Path) -> String {
    let bytes = state.as_os_str().as_bytes().iter();
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    format!("{hash:08x}")
}

/// Fails unless a cluster can have this folder.
pub fn check(state: &Path) -> Result<(), String> {
    let bytes = state.as_os_str().as_bytes();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    let problem = if bytes.len() > MAX_PATH_BYTES || !bytes.iter().all(is_plain) {
        format!(
            "must be at most {MAX_PATH_BYTES} letters, digits, dots, dashes, underscores and slashes"
        )
    } else if state.is_symlink() || !state.parent().is_some_and(Path::is_dir) {
        "is in a folder that does not exist".to_owned()
    } else {
        return check_owner(state);
    };
    let shown = state.display();
    Err(format!(
        "the state folder {shown} {problem}; set FLOWER_E2E_STATE to another"
    ))
}

/// Fails unless the folder is ours, empty or absent.
pub fn check_owner(state: &Path) -> Result<(), String> {
    let shown = state.display();
    let is_empty = match std::fs::read_dir(state) {
        Ok(entries) => entries
            .flatten()
            .all(|entry| entry.file_name() == LOST_AND_FOUND),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            return Err(format!(
                "the cluster in {shown} belongs to root; run this as root"
            ));
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => true,
        Err(error) => return Err(format!("cannot read {shown}: {error}")),
    };
    if is_empty || state.join(MARKER).exists() {
        return Ok(());
    }
    let earlier = state.join("bin/flower-e2e-agent");
    Err(if earlier.exists() {
        let earlier = earlier.display();
        format!("{shown} holds the cluster of an earlier version; remove it with `{earlier} down`")
    } else {
        format!("{shown} holds other files; set FLOWER_E2E_STATE to a new folder")
    })
}

/// Whether the cluster in this folder runs the newest Kubernetes and Prometheus.
pub fn has_newest(state: &Path) -> bool {
    state.join(NEWEST).exists()
}
