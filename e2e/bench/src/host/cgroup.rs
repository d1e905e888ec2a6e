//! Memory limits, with cgroup v1 or v2.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::usage::{field, read};

/// A memory cgroup without swap. Drop its processes first, or it cannot be removed.
pub struct Cgroup {
    path: PathBuf,
    events: &'static str,
}

impl Cgroup {
    /// Creates a cgroup with a limit of `mib`.
    pub fn create(mib: u64) -> Result<Self> {
        Self::try_create(mib).context("cannot create a memory cgroup; run this benchmark as root")
    }

    fn try_create(mib: u64) -> Result<Self> {
        let memberships = read("/proc/self/cgroup");
        let own = |marker| {
            memberships
                .lines()
                .find_map(|line| Some(line.split_once(marker)?.1))
        };
        let (parent, [limit, swap, events]) = match own(":memory:/") {
            Some(own) => (
                Path::new("/sys/fs/cgroup/memory").join(own),
                [
                    "memory.limit_in_bytes",
                    "memory.swappiness",
                    "memory.oom_control",
                ],
            ),
            None => {
                // In v2, a cgroup that contains processes cannot limit its children.
                let own = Path::new("/sys/fs/cgroup").join(own("::/").unwrap_or_default());
                let delegates =
                    |path: &&Path| read(path.join("cgroup.subtree_control")).contains("memory");
                let parent = own
                    .ancestors()
                    .find(delegates)
                    .context("the memory controller is not enabled")?;
                (
                    parent.to_owned(),
                    ["memory.max", "memory.swap.max", "memory.events"],
                )
            }
        };
        let path = parent.join(format!("flower-compare-{:08x}", rand::random::<u32>()));
        std::fs::create_dir(&path)?;
        let cgroup = Self { path, events };
        std::fs::write(cgroup.path.join(limit), (mib << 20).to_string())?;
        if cgroup.path.join(swap).exists() {
            std::fs::write(cgroup.path.join(swap), "0")?;
        }
        Ok(cgroup)
    }

    /// Makes `command` start inside the cgroup.
    pub fn confine(&self, command: &mut Command) -> Result<()> {
        let mut members = File::options()
            .write(true)
            .open(self.path.join("cgroup.procs"))?;
        // SAFETY: the closure writes to an open file and does not allocate.
        unsafe { command.pre_exec(move || members.write_all(b"0")) };
        Ok(())
    }

    /// The number of processes killed for exceeding the limit.
    pub fn oom_kills(&self) -> Result<f64> {
        field(&read(self.path.join(self.events)), "oom_kill")
            .context("the cgroup reports no OOM kills")
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir(&self.path) {
            eprintln!("warning: cannot remove {}: {error}", self.path.display());
        }
    }
}
