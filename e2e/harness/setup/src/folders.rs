//! The folders of the workspace, of cached programs and of the PATH.

use std::path::{Path, PathBuf};

/// The workspace's root.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .map_or_else(|| ".".into(), Path::to_path_buf)
}

/// Cargo's target folder, which is also where images and failure reports go.
pub fn target() -> PathBuf {
    let dir =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    if dir.is_absolute() {
        dir
    } else {
        root().join(dir)
    }
}

/// The folder of all downloaded and built programs.
pub fn cache() -> PathBuf {
    let home = std::env::var_os("HOME").map_or_else(|| PathBuf::from("/root"), PathBuf::from);
    home.join(".cache/flower")
}

/// The folder of the Kubernetes programs' builds.
pub fn program_cache() -> PathBuf {
    cache().join("kube")
}

/// Whether a program is on the PATH.
pub fn on_path(program: &str) -> bool {
    find_program(path(), program).is_some()
}

/// The PATH, followed by the administrator's folders, which `su` leaves out.
pub fn system_path() -> Vec<PathBuf> {
    [path(), vec!["/usr/sbin".into(), "/sbin".into()]].concat()
}

/// The program in the first folder that has it.
pub fn find_program(folders: impl IntoIterator<Item = PathBuf>, name: &str) -> Option<PathBuf> {
    let mut files = folders.into_iter().map(|folder| folder.join(name));
    files.find(|file| file.is_file())
}

fn path() -> Vec<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect()
}
