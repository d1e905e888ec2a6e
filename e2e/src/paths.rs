//! The harness's folders: one for runtime state, one that caches the Kubernetes programs, and those
//! of the workspace.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
pub use flower_e2e_setup::folders::{program_cache, root, target};

/// The state folder and its layout.
#[derive(Debug, Clone)]
pub struct Paths {
    state: PathBuf,
}

impl Paths {
    /// The folder that `FLOWER_E2E_STATE` names, else `/var/lib/flower-e2e`.
    pub fn from_env() -> Self {
        let state =
            std::env::var_os("FLOWER_E2E_STATE").unwrap_or_else(|| "/var/lib/flower-e2e".into());
        Self {
            state: state.into(),
        }
    }

    /// The state folder itself.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// A path inside the state folder. Creates its parent.
    pub fn at(&self, relative: impl AsRef<Path>) -> Result<PathBuf> {
        let path = self.state.join(relative);
        let parent = path.parent().unwrap_or(&self.state);
        std::fs::create_dir_all(parent)
            .with_context(|| format!("creating {}", parent.display()))?;
        Ok(path)
    }

    /// A folder inside the state folder. Creates it.
    pub fn dir(&self, relative: impl AsRef<Path>) -> Result<PathBuf> {
        let path = self.state.join(relative);
        std::fs::create_dir_all(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(path)
    }

    /// The folder of programs for the PATH: kubectl, Helm, `flower` and the kubectl plugin.
    pub fn tools(&self) -> PathBuf {
        self.state.join("bin")
    }

    /// The log of one program.
    pub fn log(&self, program: &str) -> PathBuf {
        self.state.join("logs").join(format!("{program}.log"))
    }

    /// A file of the PKI.
    pub fn pki(&self, file: &str) -> PathBuf {
        self.state.join("pki").join(file)
    }

    /// The kubeconfig of one user.
    pub fn kubeconfig(&self, user: &str) -> PathBuf {
        self.state.join(format!("{user}.kubeconfig"))
    }

    /// Atomically writes a file inside the state folder.
    pub fn write(&self, relative: impl AsRef<Path>, content: &str) -> Result<PathBuf> {
        let path = self.at(relative)?;
        write_atomically(&path, content.as_bytes())?;
        Ok(path)
    }
}

/// Writes a file atomically, through a temporary file and a rename.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<()> {
    let part = path.with_extension("part");
    std::fs::write(&part, content).with_context(|| format!("writing {}", part.display()))?;
    std::fs::rename(&part, path).with_context(|| format!("writing {}", path.display()))
}
