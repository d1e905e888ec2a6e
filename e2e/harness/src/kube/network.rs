//! The pods' bridge, and the one link from the host, between which the cluster routes. It has no
//! default route, so none of its traffic leaves the machine.

use anyhow::Result;
use flower_e2e_setup::debian::CLUSTER;
use tokio::process::Command;

use super::namespaces;
use crate::net::{BRIDGE, GATEWAY, HOST, PODS, SERVICES};
use crate::paths::Paths;
use crate::run::output;

/// Creates the network, keeping any existing parts. The hardware addresses are fixed, because the
/// kernel and udev would change them while neighbours remember the old ones.
pub async fn up(paths: &Paths) -> Result<()> {
    let (link, pid) = (paths.link(), namespaces::pid(paths)?);
    if !has_link(&pid.to_string(), BRIDGE) {
        let add = format!("ip link add {BRIDGE} address 02:00:0a:61:00:02 type bridge");
        namespaces::run(paths, &add, None).await?;
    }
    if !has_link("self", &link) {
        on_host(&format!(
            "link add {link} address 02:00:0a:61:00:01 type veth peer name host netns {pid}"
        ))
        .await?;
    }
    let inside = format!(
        "link set lo up
         address replace {GATEWAY}/16 dev {BRIDGE}
         link set {BRIDGE} up
         address replace {GATEWAY}/30 dev host
         link set dev host up
         neighbour replace proxy {HOST} dev {BRIDGE}
         ntable change name arp_cache dev {BRIDGE} proxy_delay 0
         route replace {SERVICES} dev {BRIDGE} src {GATEWAY}"
    );
    namespaces::run(paths, "ip -batch -", Some(&inside)).await?;
    on_host(&format!(
        "address replace {HOST}/30 dev {link}
         link set {link} up
         route replace {PODS} via {GATEWAY} dev {link}
         route replace {SERVICES} via {GATEWAY} dev {link}"
    ))
    .await
}

/// Removes the host's link with its routes. The rest ends with the namespace.
pub async fn down(paths: &Paths) -> Result<()> {
    let link = paths.link();
    if !has_link("self", &link) {
        return Ok(());
    }
    match on_host(&format!("link delete {link}")).await {
        // The kernel may have removed it meanwhile, with the namespace.
        Err(error) if has_link("self", &link) => Err(error),
        _ => Ok(()),
    }
}

/// Whether the network of this process has a link.
fn has_link(process: &str, link: &str) -> bool {
    let links = std::fs::read_to_string(format!("/proc/{process}/net/dev")).unwrap_or_default();
    let mut names = links.lines().filter_map(|line| line.split(':').next());
    names.any(|name| name.trim() == link)
}

async fn on_host(commands: &str) -> Result<()> {
    let mut ip = Command::new(CLUSTER.program("ip")?);
    ip.args(["-batch", "-"]);
    let result = output(ip, Some(commands)).await;
    result
        .map(drop)
        .map_err(|why| why.context(commands.to_owned()))
}
