//! The few kernel settings that no namespace covers. Their earlier values are recorded before
//! they change, and `down` puts them back.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use flower_e2e_setup::folders::{find_program, system_path};
use serde::{Deserialize, Serialize};

use super::cgroups;
use crate::paths::{Paths, read, write};
use crate::progress::note;
use crate::run::run;

const RECORD: &str = "kernel-before.json";

/// Every container's shim and every kubelet takes inotify instances, and the default is 128.
const INOTIFY: &str = "/proc/sys/fs/inotify/max_user_instances";
const INOTIFY_INSTANCES: u64 = 1024;

/// The settings of br_netfilter, the module that makes Services work between pods on a bridge.
const BRIDGE_FILTER: &str = "/proc/sys/net/bridge";

#[derive(Serialize, Deserialize)]
struct Before {
    /// A record from before a reboot no longer applies.
    boot: String,
    inotify_instances: u64,
    had_bridge_filter: bool,
    /// The controllers that the root of cgroup v2 enabled for its children.
    controllers: Option<String>,
}

/// Records the settings once, and then changes those that the cluster needs changed.
pub async fn prepare(paths: &Paths) -> Result<()> {
    if recorded(paths)?.is_none() {
        let before = Before {
            boot: boot()?,
            inotify_instances: inotify_instances()?,
            had_bridge_filter: Path::new(BRIDGE_FILTER).exists(),
            controllers: read(subtree_control()).ok(),
        };
        paths.write(RECORD, &serde_json::to_string(&before)?)?;
    }
    if inotify_instances()? < INOTIFY_INSTANCES {
        write(INOTIFY, &INOTIFY_INSTANCES.to_string())?;
    }
    if !Path::new(BRIDGE_FILTER).exists() {
        module_tool("modprobe").await?;
        // The module starts by sending the traffic of the host's bridges through its firewall too.
        for switch in bridge_switches() {
            write(switch, "0")?;
        }
    }
    Ok(())
}

/// Puts back the recorded settings, except those that another program has changed since.
pub async fn restore(paths: &Paths) -> Result<()> {
    let Some(before) = recorded(paths)? else {
        return Ok(());
    };
    if before.inotify_instances < INOTIFY_INSTANCES && inotify_instances()? == INOTIFY_INSTANCES {
        write(INOTIFY, &before.inotify_instances.to_string())?;
    }
    let is_off = |switch: &PathBuf| read(switch).is_ok_and(|value| value.trim() == "0");
    // `modprobe -r` would also unload the module `bridge`, and with it every bridge of the host.
    if !before.had_bridge_filter
        && bridge_switches().iter().all(is_off)
        && let Err(why) = module_tool("rmmod").await
    {
        note(&format!("br_netfilter stays loaded, and off: {why:#}"));
    }
    if let Some(controllers) = before.controllers {
        for name in read(subtree_control())?.split_whitespace() {
            // The kernel refuses if another cgroup has begun to use the controller.
            if !controllers.split_whitespace().any(|old| old == name)
                && let Err(why) = write(subtree_control(), &format!("-{name}"))
            {
                note(&format!("the controller {name} stays enabled: {why:#}"));
            }
        }
    }
    Ok(std::fs::remove_file(paths.state().join(RECORD))?)
}

fn recorded(paths: &Paths) -> Result<Option<Before>> {
    let file = paths.state().join(RECORD);
    if !file.exists() {
        return Ok(None);
    }
    // After a power cut, the file may be empty.
    let before = serde_json::from_str::<Before>(&read(file)?).ok();
    let boot = boot()?;
    Ok(before.filter(|before| before.boot == boot))
}

fn boot() -> Result<String> {
    read("/proc/sys/kernel/random/boot_id")
}

fn inotify_instances() -> Result<u64> {
    read(INOTIFY)?.trim().parse().context(INOTIFY)
}

fn subtree_control() -> PathBuf {
    Path::new(cgroups::MOUNT).join("cgroup.subtree_control")
}

fn bridge_switches() -> [PathBuf; 3] {
    ["iptables", "ip6tables", "arptables"]
        .map(|family| Path::new(BRIDGE_FILTER).join(format!("bridge-nf-call-{family}")))
}

async fn module_tool(name: &str) -> Result<()> {
    let program = find_program(system_path(), name);
    let program = program.with_context(|| format!("{name} is not on the PATH; install kmod"))?;
    run(program, &["br_netfilter"]).await.map(drop)
}
