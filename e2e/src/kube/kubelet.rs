//! One kubelet per node, each with its own ports on the bridge's address.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::net::{GATEWAY, Node};
use crate::paths::Paths;
use crate::process::{Daemon, check, start};
use crate::programs;
use crate::progress::wait_for;
use crate::run::run;

const DEVICE_SOCKET: &str = "device-plugins/kubelet.sock";

/// The CPU weight of all pods together, for each cgroup version: 16 times the default. They stand
/// in for many machines, and with the weight of one process they miss heartbeats on a busy host.
const CPU_WEIGHTS: [(&str, &str); 2] = [("cpu.shares", "16384"), ("cpu.weight", "1600")];

/// Starts the kubelet of `node`.
pub async fn up(paths: &Paths, node: Node) -> Result<()> {
    cgroup(node)?;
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
        "cgroupRoot": node.cgroup(),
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

/// Creates the node's cgroup in every controller.
fn cgroup(node: Node) -> Result<()> {
    for root in crate::host::cgroup_roots()? {
        let parent = root.join("flower-e2e");
        let folder = root.join(node.cgroup().trim_start_matches('/'));
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("creating {}", folder.display()))?;
        // A new cpuset is empty, and nothing may run in an empty one.
        for (above, below) in [(&root, &parent), (&parent, &folder)] {
            for file in ["cpuset.cpus", "cpuset.mems"] {
                let ours =
                    std::fs::read_to_string(below.join(file)).unwrap_or_else(|_| "-".to_owned());
                if ours.trim().is_empty() {
                    std::fs::write(below.join(file), std::fs::read_to_string(above.join(file))?)?;
                }
            }
            // In the unified hierarchy, a controller is available only if the parent delegates it.
            if let Ok(controllers) = std::fs::read_to_string(above.join("cgroup.controllers")) {
                let all: Vec<_> = controllers
                    .split_whitespace()
                    .map(|name| format!("+{name}"))
                    .collect();
                std::fs::write(above.join("cgroup.subtree_control"), all.join(" "))?;
            }
        }
        for (file, weight) in CPU_WEIGHTS {
            if parent.join(file).exists() {
                std::fs::write(parent.join(file), weight)?;
            }
        }
    }
    Ok(())
}

/// Waits until all nodes are Ready.
pub async fn ready(paths: &Paths) -> Result<()> {
    let kubectl = programs::path("kubectl")?;
    let config = format!("--kubeconfig={}", paths.kubeconfig("admin").display());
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
        let sockets = std::fs::read_to_string("/proc/net/unix")?;
        let started = sockets.matches(DEVICE_SOCKET).count();
        ensure!(
            started >= Node::ALL.len(),
            "{started} kubelets have started"
        );
        let seen = run(
            &kubectl,
            &[&*config, "get", "nodes", "-o", path, "--request-timeout=5s"],
        )
        .await?;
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
