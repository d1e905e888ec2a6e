//! kube-router as a NetworkPolicy firewall. It runs only while a test needs it.

use anyhow::Result;

use super::namespaces::{run, start};
use crate::net::{HOST, Node, SERVICES};
use crate::paths::Paths;
use crate::process::{Daemon, stop};
use crate::programs;

const NAME: &str = "kube-router";

/// The packet mark by which kube-router knows that a policy has admitted a packet. It holds only
/// for routed packets, such as the host's: bridged ones are checked again after it is cleared.
const ADMITTED: &str = "0x10000/0x10000";

/// Starts enforcing NetworkPolicies. All nodes share one address, so one process covers them.
pub async fn up(paths: &Paths) -> Result<()> {
    programs::install(NAME).await?;
    // The tests call every pod from the host, as a node may.
    let admit =
        format!("iptables -w -t mangle -A FORWARD -s {HOST} -j MARK --set-xmark {ADMITTED}");
    run(paths, &admit, None).await?;
    let fixed = "--run-firewall=true --run-router=false --run-service-proxy=false \
                 --run-loadbalancer=false --enable-cni=false --health-port=0";
    let mut args: Vec<String> = fixed.split(' ').map(Into::into).collect();
    args.extend([
        format!("--kubeconfig={}", paths.kubeconfig("admin").display()),
        format!("--hostname-override={}", Node::ALL[0].name()),
        format!("--service-cluster-ip-range={SERVICES}"),
    ]);
    let daemon = Daemon {
        name: NAME.to_owned(),
        exe: programs::path(NAME)?,
        args,
        files: Vec::new(),
        env: Vec::new(),
    };
    start(paths, &daemon).await
}

/// Stops it, if it has run in this cluster. Its other chains are unreachable without these three.
pub async fn down(paths: &Paths) -> Result<()> {
    if !paths.log(NAME).exists() {
        return Ok(());
    }
    stop(paths, NAME).await?;
    run(paths, "iptables -w -t mangle -F FORWARD", None).await?;
    let saved = run(paths, "iptables-save -t filter", None).await?;
    for chain in ["INPUT", "FORWARD", "OUTPUT"].map(|hook| format!("KUBE-ROUTER-{hook}")) {
        if saved.contains(&format!(":{chain} ")) {
            run(paths, &format!("iptables -w -F {chain}"), None).await?;
        }
    }
    Ok(())
}
