//! kube-router as a NetworkPolicy firewall. Its rules match only the addresses of the test
//! cluster's pods, and it runs only while a test needs it.

use anyhow::Result;

use super::network;
use crate::net::{Node, SERVICES};
use crate::paths::Paths;
use crate::process::{Daemon, start, stop};
use crate::programs;
use crate::run::run;

const NAME: &str = "kube-router";

/// Starts enforcing NetworkPolicies. All nodes share one address, so one process covers them.
pub async fn up(paths: &Paths) -> Result<()> {
    programs::install(NAME).await?;
    // kube-router accepts pod traffic ahead of the filter rules that keep it on this machine.
    network::isolate("mangle").await?;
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

/// Stops it and removes its chains and address sets, if it has run in this cluster.
pub async fn down(paths: &Paths) -> Result<()> {
    if !paths.log(NAME).exists() {
        return Ok(());
    }
    stop(paths, NAME).await?;
    network::remove_rules("iptables", is_firewall_object).await?;
    let sets = run("ipset", &["list", "-name"]).await?;
    for set in sets.lines().filter(|set| is_firewall_object(set)) {
        run("ipset", &["destroy", set]).await?;
    }
    Ok(())
}

fn is_firewall_object(name: &str) -> bool {
    [
        "KUBE-ROUTER-",
        "KUBE-POD-FW-",
        "KUBE-NWPLCY-",
        "KUBE-SRC-",
        "KUBE-DST-",
    ]
    .iter()
    .any(|prefix| name.starts_with(prefix))
}
