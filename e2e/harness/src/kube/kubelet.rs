//! One kubelet per node, each with its own ports on the bridge's address.

use anyhow::{Result, ensure};
use serde_json::json;

use super::namespaces::{self, start};
use super::{cgroups, kubectl, request_timeout};
use crate::net::{GATEWAY, Node};
use crate::paths::{Paths, read};
use crate::process::{Daemon, check};
use crate::programs;
use crate::progress::wait_for;

const DEVICE_SOCKET: &str = "device-plugins/kubelet.sock";

/// Starts the kubelet of `node`.
pub async fn up(paths: &Paths, node: Node) -> Result<()> {
    cgroups::create(paths, node)?;
    let name = node.name();
    let folder = paths.dir(format!("nodes/{name}/kubelet"))?;
    // Pods must use only the cluster's DNS, not the host's resolver.
    let resolv = paths.write(format!("nodes/{name}/resolv.conf"), "")?;
    let pki = |file: &str| paths.pki(file).display().to_string();
    let config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": GATEWAY,
        "port": node.kubelet_port(),
        "readOnlyPort": 0,
        "healthzBindAddress": "127.0.0.1",
        "healthzPort": node.health_port(),
        "tlsCertFile": pki(&format!("{name}.crt")),
        "tlsPrivateKeyFile": pki(&format!("{name}.key")),
        "authentication": {
            "anonymous": {"enabled": false},
            "webhook": {"enabled": true},
            "x509": {"clientCAFile": pki("ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "clusterDomain": "cluster.local",
        "clusterDNS": [GATEWAY],
        "resolvConf": resolv,
        "containerRuntimeEndpoint": format!("unix://{}", super::containerd::socket(paths, node).display()),
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": cgroups::of_node(paths, node),
        "volumePluginDir": "/run/volume-plugins",
        "failCgroupV1": false,
        "failSwapOn": false,
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": false,
        "podLogsDir": paths.dir(format!("nodes/{name}/pod-logs"))?,
        "nodeStatusUpdateFrequency": "5s",
        "syncFrequency": "20s",
        // Images are imported once, so they must never be garbage-collected. Nor may a full build
        // disk evict pods.
        "imageGCHighThresholdPercent": 100,
        "imageGCLowThresholdPercent": 99,
        "evictionHard": {
            "memory.available": "64Mi",
            "nodefs.available": "1%",
            "nodefs.inodesFree": "1%",
            "imagefs.available": "1%",
            "imagefs.inodesFree": "1%",
        },
        "maxPods": 100,
        "logging": {"verbosity": 1},
    });
    let daemon = Daemon {
        name: format!("kubelet-{name}"),
        exe: programs::path("kubelet")?,
        args: vec![
            format!("--config={}", folder.with_extension("json").display()),
            format!("--kubeconfig={}", paths.kubeconfig(&name).display()),
            format!("--root-dir={}", folder.display()),
            format!("--cert-dir={}", folder.join("pki").display()),
            format!("--hostname-override={name}"),
            format!("--node-ip={GATEWAY}"),
        ],
        files: vec![(
            format!("nodes/{name}/kubelet.json"),
            serde_json::to_string_pretty(&config)?,
        )],
        env: Vec::new(),
    };
    start(paths, &daemon).await
}

/// Waits until all nodes are Ready.
pub async fn ready(paths: &Paths) -> Result<()> {
    let path = r#"jsonpath={range .items[*]}{.metadata.name}={.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}"#;
    wait_for("three nodes Ready", || async {
        for node in Node::ALL {
            match check(paths, &format!("kubelet-{}", node.name())) {
                // Every kubelet unlinks and binds the same fixed socket path. If two do so at
                // the same moment, one of them exits.
                Err(exit) if format!("{exit:#}").contains(DEVICE_SOCKET) => up(paths, node).await?,
                other => other?,
            }
        }
        // After a restart, the Ready conditions are stale and would end the wait too early.
        let sockets = read(format!("/proc/{}/net/unix", namespaces::pid(paths)?))?;
        let started = sockets.matches(DEVICE_SOCKET).count();
        ensure!(
            started >= Node::ALL.len(),
            "{started} kubelets have started"
        );
        let seen = kubectl(paths, &["get", "nodes", "-o", path, &request_timeout()]).await?;
        let ready = Node::ALL
            .iter()
            .filter(|node| seen.contains(&format!("{}=True", node.name())))
            .count();
        ensure!(
            ready == Node::ALL.len(),
            "{ready} of {} are: {}",
            Node::ALL.len(),
            seen.trim().replace('\n', ", ")
        );
        Ok(())
    })
    .await
}
