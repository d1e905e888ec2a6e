//! The cluster's addresses and ports. Loopback is that of its own network namespace.

/// The bridge that all pods are attached to.
pub const BRIDGE: &str = "cluster0";
/// The host's address on its link, where pods can reach it.
pub const HOST: &str = "10.97.0.1";
/// The bridge's own address: the pods' gateway, and where API server, kubelets and DNS listen.
pub const GATEWAY: &str = "10.97.0.2";
/// The pod address range.
pub const PODS: &str = "10.97.0.0/16";
/// The Service address range.
pub const SERVICES: &str = "10.98.0.0/16";
/// The Service of the API server.
pub const API_SERVICE: &str = "10.98.0.1";
/// The API server's port on the bridge's address.
pub const API_PORT: u16 = 6443;
/// The port of etcd on loopback.
pub const ETCD_PORT: u16 = 12379;
/// The unused peer port of etcd on loopback.
pub const ETCD_PEER_PORT: u16 = 12380;
/// The controller manager's port on loopback.
pub const CONTROLLERS_PORT: u16 = 10257;
/// The scheduler's port on loopback.
pub const SCHEDULER_PORT: u16 = 10259;
/// The proxy's health port on loopback.
pub const PROXY_HEALTH_PORT: u16 = 10256;
/// The proxy's metrics port on loopback.
pub const PROXY_METRICS_PORT: u16 = 10249;
/// The DNS server's readiness port on the bridge's address.
pub const DNS_READY_PORT: u16 = 18181;
/// The port of Prometheus on the bridge's address.
pub const PROMETHEUS_PORT: u16 = 19090;

/// The caller's exceptions from its HTTP proxy, and the cluster's addresses, which no proxy reaches.
pub fn no_proxy() -> String {
    let given = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy"));
    match given.unwrap_or_default().as_str() {
        given if given == "*" || given.contains(PODS) => given.to_owned(),
        // Some programs know no ranges.
        given => format!("{GATEWAY},{HOST},{PODS},{SERVICES},{given}")
            .trim_end_matches(',')
            .to_owned(),
    }
}

/// One node, with its own kubelet and containerd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Node {
    /// Counts from 1.
    pub number: u16,
}

impl Node {
    /// The three nodes.
    pub const ALL: [Self; 3] = [Self { number: 1 }, Self { number: 2 }, Self { number: 3 }];

    /// Its name in Kubernetes.
    pub fn name(self) -> String {
        format!("node-{}", self.number)
    }

    /// The kubelet's port on the bridge's address.
    pub fn kubelet_port(self) -> u16 {
        10270 + self.number
    }

    /// The kubelet's health port on loopback.
    pub fn health_port(self) -> u16 {
        10280 + self.number
    }
}
