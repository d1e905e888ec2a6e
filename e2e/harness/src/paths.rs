//! The harness's folders: one for runtime state, one that caches the Kubernetes programs, and those
//! of the workspace.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
pub use flower_e2e_setup::folders::{program_cache, root, target};
use flower_e2e_setup::state;

/// The state folder and its layout.
#[derive(Debug, Clone)]
pub struct Paths {
    state: PathBuf,
}

impl Paths {
    /// The folder that `FLOWER_E2E_STATE` names, else `/var/lib/flower-e2e`.
    pub fn from_env() -> Self {
        Self {
            state: state::folder(),
        }
    }

    /// Creates the state folder for root alone: the cluster's keys allow privileged pods.
    pub fn create(&self) -> Result<()> {
        let marker = self.state.join(state::MARKER);
        if !marker.exists() {
            // A folder that exists already gets its permissions back, instead of being removed.
            let mode = self
                .state
                .metadata()
                .map(|found| found.permissions().mode());
            self.dir("")?;
            write(
                marker,
                &mode.map(|mode| mode.to_string()).unwrap_or_default(),
            )?;
        }
        std::fs::set_permissions(&self.state, std::fs::Permissions::from_mode(0o700))
            .with_context(|| format!("restricting {}", self.state.display()))
    }

    /// Fails if the state folder holds other files, or belongs to another user.
    pub fn check_owner(&self) -> Result<()> {
        state::check_owner(&self.state).map_err(anyhow::Error::msg)
    }

    /// Whether a cluster has been created, and not yet removed.
    pub fn exists(&self) -> bool {
        self.state.join(state::MARKER).exists()
    }

    /// The name of the host's link to the cluster.
    pub fn link(&self) -> String {
        state::link(&self.state)
    }

    /// The name of the cgroup of all pods.
    pub fn cgroup(&self) -> String {
        state::cgroup(&self.state)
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

/// Reads a file, and names it in the error.
pub fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
}

/// Writes a short value to a file, and names both in the error.
pub fn write(path: impl AsRef<Path>, value: &str) -> Result<()> {
    let path = path.as_ref();
    std::fs::write(path, value).with_context(|| format!("writing {value:?} to {}", path.display()))
}
