//! Simulates a machine failure: everything on a node is killed at once, and restarted on request.

use anyhow::{Context, Result, ensure};

use super::{cgroups, containerd, kubectl, kubelet};
use crate::net::Node;
use crate::paths::{Paths, read};
use crate::process::{kill_all, marked, running};
use crate::progress::wait_for;

/// The node of this name.
pub fn named(name: &str) -> Result<Node> {
    let mut all = Node::ALL.into_iter();
    all.find(|node| node.name() == name)
        .with_context(|| format!("there is no node {name}"))
}

/// Kills the node's kubelet, containerd, shims and containers. The kubelet goes first, so that it
/// reports nothing.
pub async fn fail(paths: &Paths, node: Node) -> Result<()> {
    let name = node.name();
    for program in [format!("kubelet-{name}"), format!("containerd-{name}")] {
        let process = running(paths, &program).with_context(|| format!("{program} is gone"))?;
        kill_all(&[process.pid], &program).await?;
    }
    kill_all(&shims(paths, node), "the shims").await?;
    let containers = cgroups::processes(&cgroups::of_node(paths, node));
    kill_all(&containers, "the containers").await
}

/// The shims of a node's containers, which have its socket among their arguments.
fn shims(paths: &Paths, node: Node) -> Vec<i32> {
    let socket = containerd::socket(paths, node).display().to_string();
    let mut pids = marked(paths);
    pids.retain(|pid| {
        let line = read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split('\0').any(|word| word == socket)
    });
    pids
}

/// Restarts the node and waits until it is Ready.
pub async fn back(paths: &Paths, node: Node) -> Result<()> {
    containerd::up(paths, node).await?;
    containerd::ready(paths, node).await?;
    kubelet::up(paths, node).await?;
    is_ready(paths, node, "True").await
}

/// Waits until the node controller has noticed that the node is unresponsive.
pub async fn wait_until_not_ready(paths: &Paths, node: Node) -> Result<()> {
    is_ready(paths, node, "Unknown").await
}

async fn is_ready(paths: &Paths, node: Node, wanted: &str) -> Result<()> {
    let name = node.name();
    let path = r#"jsonpath={.status.conditions[?(@.type=="Ready")].status}"#;
    wait_for(&format!("{name} is {wanted} ready"), || async {
        let seen = kubectl(paths, &["get", "node", &name, "-o", path]).await?;
        ensure!(seen.trim() == wanted, "it is {}", seen.trim());
        Ok(())
    })
    .await
}
