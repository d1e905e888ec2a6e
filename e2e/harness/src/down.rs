//! Removes everything that `up` created, even after containerd or the harness was killed.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_e2e_setup::folders::{find_program, system_path};
use flower_e2e_setup::state;

use crate::kube::{cgroups, kernel, namespaces, network};
use crate::paths::{Paths, read};
use crate::process::{kill_all, marked};
use crate::progress::{step, wait_within};
use crate::run::run;

/// Stops and removes everything.
pub async fn down(paths: &Paths) -> Result<()> {
    paths.check_owner()?;
    step("programs, containers and volumes", stop(paths)).await?;
    step("kernel settings", kernel::restore(paths)).await?;
    step("state folder", async { remove_state(paths.state()) }).await
}

/// Ends every process, and with them the namespaces. Only the state folder remains, from which
/// `up` can start again as after a power cut.
pub async fn stop(paths: &Paths) -> Result<()> {
    thaw(paths).await;
    // A dying program may just have started another process or container.
    wait_within("ending the cluster", Duration::from_secs(60), || async {
        let pids = [marked(paths), cgroups::processes(&paths.cgroup())].concat();
        kill_all(&pids, "its processes").await?;
        ensure!(pids.is_empty(), "{pids:?} still run");
        Ok(())
    })
    .await?;
    network::down(paths).await?;
    cgroups::remove(paths).await?;
    wait_for_volumes(paths).await
}

/// Thaws the volumes that a test has frozen, on which processes would hang for good.
pub async fn thaw(paths: &Paths) {
    let Ok(mounts) = namespaces::path(paths, &paths.state().join("mounts")) else {
        return;
    };
    for volume in entries(&mounts) {
        // Fails harmlessly if the volume is not frozen.
        let _ = util_linux("fsfreeze", "--unfreeze", &volume).await;
    }
}

/// The kernel unmounts a volume and frees its loop device soon after the namespaces have ended.
async fn wait_for_volumes(paths: &Paths) -> Result<()> {
    wait_within("freeing the volumes", Duration::from_secs(30), || async {
        for image in entries(&paths.state().join("volumes")) {
            let devices = util_linux("losetup", "--associated", &image).await?;
            ensure!(
                devices.is_empty(),
                "{} is in use; leave any shell in the cluster's namespaces or volumes, and try again",
                devices.trim()
            );
        }
        Ok(())
    })
    .await
}

async fn util_linux(name: &str, flag: &str, path: &Path) -> Result<String> {
    let program = find_program(system_path(), name).unwrap_or_else(|| name.into());
    run(program, &[Path::new(flag), path]).await
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Removes the marker last, so that `down` can resume after an interruption.
fn remove_state(folder: &Path) -> Result<()> {
    let marker = folder.join(state::MARKER);
    if !marker.exists() {
        return Ok(());
    }
    let mounts = read("/proc/self/mounts")?;
    for point in mounts.lines().filter_map(|line| line.split(' ').nth(1)) {
        ensure!(
            Path::new(point) == folder || !Path::new(point).starts_with(folder),
            "{point} is mounted inside the state folder; unmount it, and try again"
        );
    }
    let earlier_mode = read(&marker)?.parse().ok();
    let mut files = entries(folder);
    files.retain(|file| !file.ends_with(state::LOST_AND_FOUND));
    files.sort_by_key(|file| *file == marker);
    for file in files {
        let removed = match file.is_dir() {
            true => std::fs::remove_dir_all(&file),
            false => std::fs::remove_file(&file),
        };
        removed.with_context(|| format!("removing {}", file.display()))?;
    }
    match earlier_mode {
        Some(mode) => std::fs::set_permissions(folder, std::fs::Permissions::from_mode(mode)),
        None => std::fs::remove_dir(folder),
    }
    .with_context(|| format!("removing {}", folder.display()))
}
