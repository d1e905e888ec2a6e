//! Read-only access to host files: `/proc`, `/sys/fs/cgroup` and mounted Secrets. Tests replace the
//! root with a recorded tree.

#[cfg(feature = "count-allocations")]
pub mod allocations;
#[cfg(feature = "mimalloc")]
pub mod allocator;
pub mod cgroup;
pub mod footprint;
pub mod text;

use std::{
    io,
    path::{Path, PathBuf},
};

/// Reads small files of the host.
#[derive(Debug, Clone)]
pub struct Host {
    root: PathBuf,
}

impl Default for Host {
    fn default() -> Self {
        Self { root: "/".into() }
    }
}

impl Host {
    /// A host whose `/` is `root`.
    pub fn below(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// Relative paths resolve against the working directory.
    fn at(&self, path: &Path) -> PathBuf {
        match path.strip_prefix("/") {
            Ok(within) => self.root.join(within),
            Err(_) => path.to_owned(),
        }
    }

    /// Reads a small text file.
    ///
    /// # Errors
    /// File system errors.
    pub fn read(&self, path: impl AsRef<Path>) -> io::Result<String> {
        text::decode(&std::fs::read(self.at(path.as_ref()))?)
    }

    /// Like [`Self::read`], but replaces invalid bytes.
    pub(crate) fn read_lossy(&self, path: &Path) -> io::Result<String> {
        let bytes = std::fs::read(self.at(path))?;
        let (encoding, _) = text::detect(&bytes);
        Ok(encoding.decode_with_bom_removal(&bytes).0.into_owned())
    }

    /// A file with one number; `None` when it is missing or holds something else.
    pub fn number(&self, path: impl AsRef<Path>) -> Option<u64> {
        self.read(path).ok()?.trim().parse().ok()
    }

    /// Whether `path` is a directory.
    pub fn is_dir(&self, path: &Path) -> bool {
        self.at(path).is_dir()
    }

    /// The value of `field` in a file of `field value` lines.
    pub fn field(&self, path: impl AsRef<Path>, field: &str) -> Option<u64> {
        let text = self.read(path).ok()?;
        text.lines().find_map(|line| {
            let mut words = line.split_ascii_whitespace();
            (words.next()? == field).then(|| words.next()?.parse().ok())?
        })
    }
}

/// Returns the allocator's free memory to the system.
pub(crate) fn release_free_memory() {
    #[cfg(feature = "mimalloc")]
    allocator::collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_use_the_working_directory() {
        assert!(
            Host::default().read("Cargo.toml").is_ok(),
            "tests run in the crate's folder"
        );
        assert!(Host::default().read("/Cargo.toml").is_err());
    }
}
