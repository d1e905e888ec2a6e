//! The cluster's cgroups: one for all pods, with one for each node below it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::net::Node;
use crate::paths::{Paths, read, write};
use crate::progress::wait_within;

/// Where the hierarchy of cgroup v2 is mounted, or those of v1.
pub const MOUNT: &str = "/sys/fs/cgroup";

/// The CPU weight of all pods together, for each cgroup version: 16 times the default. They stand
/// in for many machines, and with the weight of one process they miss heartbeats on a busy host.
const CPU_WEIGHTS: [(&str, &str); 2] = [("cpu.shares", "16384"), ("cpu.weight", "1600")];

/// The cgroup of a node, as its kubelet names it.
pub fn of_node(paths: &Paths, node: Node) -> String {
    format!("/{}/{}", paths.cgroup(), node.name())
}

/// Creates the node's cgroup in every hierarchy.
pub fn create(paths: &Paths, node: Node) -> Result<()> {
    for root in hierarchies() {
        let parent = root.join(paths.cgroup());
        let folder = parent.join(node.name());
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("creating {}", folder.display()))?;
        for (above, below) in [(&root, &parent), (&parent, &folder)] {
            if is_v2() {
                delegate(above)?;
            } else {
                inherit_cpuset(above, below)?;
            }
        }
        for (file, weight) in CPU_WEIGHTS {
            if parent.join(file).exists() {
                write(parent.join(file), weight)?;
            }
        }
    }
    Ok(())
}

/// In v2, a cgroup has only the controllers that its parent enables for it.
fn delegate(parent: &Path) -> Result<()> {
    for name in read(parent.join("cgroup.controllers"))?.split_whitespace() {
        write(parent.join("cgroup.subtree_control"), &format!("+{name}"))?;
    }
    Ok(())
}

/// In v1, a new cpuset is empty, and nothing may run in an empty one.
fn inherit_cpuset(parent: &Path, child: &Path) -> Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        if read(child.join(file)).is_ok_and(|set| set.trim().is_empty()) {
            write(child.join(file), &read(parent.join(file))?)?;
        }
    }
    Ok(())
}

fn is_v2() -> bool {
    Path::new(MOUNT).join("cgroup.controllers").exists()
}

/// The root of every hierarchy. runc also uses those without a controller.
fn hierarchies() -> Vec<PathBuf> {
    if is_v2() {
        vec![MOUNT.into()]
    } else {
        children(Path::new(MOUNT))
    }
}

fn children(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| entry.path()).collect()
}

/// The folders of a cgroup and of all below it, in every hierarchy, parents first.
fn tree(cgroup: &str) -> Vec<PathBuf> {
    let roots = hierarchies().into_iter();
    let tops = roots.map(|root| root.join(cgroup.trim_start_matches('/')));
    let mut folders: Vec<_> = tops.filter(|folder| folder.is_dir()).collect();
    let mut next = 0;
    while let Some(folder) = folders.get(next) {
        folders.extend(children(folder));
        next += 1;
    }
    folders
}

/// The processes in a cgroup or below it.
pub fn processes(cgroup: &str) -> Vec<i32> {
    processes_in(tree(cgroup))
}

/// The processes of a container, by its id.
pub fn of_container(paths: &Paths, id: &str) -> Vec<i32> {
    let mut folders = tree(&paths.cgroup());
    folders.retain(|folder| folder.ends_with(id));
    processes_in(folders)
}

fn processes_in(folders: Vec<PathBuf>) -> Vec<i32> {
    let mut pids = BTreeSet::new();
    for folder in folders {
        // Pods come and go meanwhile.
        let listed = read(folder.join("cgroup.procs")).unwrap_or_default();
        pids.extend(listed.lines().filter_map(|line| line.parse::<i32>().ok()));
    }
    pids.into_iter().collect()
}

/// Removes the cluster's cgroups, which must be empty by now.
pub async fn remove(paths: &Paths) -> Result<()> {
    wait_within("removing the cgroups", Duration::from_secs(20), || async {
        for folder in tree(&paths.cgroup()).iter().rev() {
            if let Err(error) = std::fs::remove_dir(folder) {
                bail!("{}: {error}", folder.display());
            }
        }
        Ok(())
    })
    .await
}
