//! Read-only access to host files: `/proc`, `/sys/fs/cgroup` and mounted Secrets. Tests replace the
//! root with a recorded tree.

pub mod allocations;
#[cfg(feature = "mimalloc")]
pub mod allocator;
pub mod cgroup;
pub mod cpus;
pub mod footprint;
pub mod stalls;
pub mod text;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use flower_api::limits::MIB;

/// The size limit of the files that a node reloads: tokens, grants, keys and variables.
const MAX_FILE_BYTES: u64 = 4 * MIB;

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

    fn read_bytes(&self, path: &Path) -> io::Result<Vec<u8>> {
        // The table of mounts grows with the host.
        if path.starts_with("/proc") {
            return std::fs::read(self.at(path));
        }
        // Most files fit, which spares them several short reads.
        let mut bytes = Vec::with_capacity(4_096);
        let mut file = File::open(self.at(path))?.take(MAX_FILE_BYTES + 1);
        if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
            let why = format!(
                "the file is larger than {} MiB; shorten it",
                MAX_FILE_BYTES / MIB
            );
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
        }
        Ok(bytes)
    }

    /// Reads a text file of at most 4 MiB.
    ///
    /// # Errors
    /// File system errors.
    pub fn read(&self, path: impl AsRef<Path>) -> io::Result<String> {
        text::decode(&self.read_bytes(path.as_ref())?)
    }

    /// Like [`Self::read`], but replaces invalid bytes.
    pub fn read_lossy(&self, path: &Path) -> io::Result<String> {
        let bytes = self.read_bytes(path)?;
        Ok(encoding_rs::UTF_8.decode(&bytes).0.into_owned())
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

/// The size of all live allocations, if the allocator counts them.
fn allocated_bytes() -> Option<u64> {
    #[cfg(feature = "mimalloc")]
    return allocator::live_bytes();
    #[cfg(not(feature = "mimalloc"))]
    None
}

/// Returns the allocator's free memory to the system.
pub fn release_free_memory() {
    #[cfg(feature = "mimalloc")]
    allocator::collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_over_the_limit_is_an_error_and_is_not_truncated() {
        let host = Host::default();
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "x".repeat(MAX_FILE_BYTES as usize);
        std::fs::write(&file, &text).unwrap();
        assert_eq!(host.read(&file).unwrap().len(), text.len());
        std::fs::write(&file, text + "x").unwrap();
        for read in [host.read(&file), host.read_lossy(file.path())] {
            assert_eq!(read.unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        }
    }

    #[test]
    fn relative_paths_use_the_working_directory() {
        assert!(
            Host::default().read("Cargo.toml").is_ok(),
            "tests run in the crate's folder"
        );
        assert!(Host::default().read("/Cargo.toml").is_err());
    }
}
