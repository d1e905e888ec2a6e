//! Services: peers (headless), clients, and the leader. Pure.

use flower_api::ports;
use serde_json::{Value, json};

use super::{Kind, Manifest, manifest};
use crate::{controller::validate::ValidatedCluster, labels};

pub(super) fn port(name: &str, port: u16) -> Value {
    json!({ "name": name, "port": port, "targetPort": name, "protocol": "TCP" })
}

/// DNS names for all members, including unready ones, which must be reachable to become ready.
pub fn peers(cluster: &ValidatedCluster) -> Manifest {
    manifest(
        cluster,
        Kind::Service,
        cluster.name.peers(cluster.group),
        json!({ "labels": labels::group_object(&cluster.name, cluster.group) }),
        json!({
            "spec": {
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
                "selector": labels::group_selector(&cluster.name, cluster.group),
                "ports": [
                    port("client", ports::CLIENT),
                    port("peer", ports::PEER),
                    port("admin", ports::ADMIN),
                ],
            },
        }),
    )
}

/// The client Service, which selects the ready pods of all groups.
pub fn client(cluster: &ValidatedCluster) -> Manifest {
    let mut metadata = json!({ "labels": labels::object(&cluster.name) });
    if !cluster.service.annotations.is_empty() {
        metadata["annotations"] = json!(cluster.service.annotations);
    }
    manifest(
        cluster,
        Kind::Service,
        cluster.name.service(),
        metadata,
        json!({
            "spec": {
                "type": cluster.service.type_.as_str(),
                "selector": labels::selector(&cluster.name),
                "ports": [port("client", ports::CLIENT)],
            },
        }),
    )
}

/// The ready pods of one group, for clients that know where their partition is.
pub fn group(cluster: &ValidatedCluster) -> Manifest {
    manifest(
        cluster,
        Kind::Service,
        cluster.name.group(cluster.group),
        json!({ "labels": labels::group_object(&cluster.name, cluster.group) }),
        json!({
            "spec": {
                "type": "ClusterIP",
                "selector": labels::group_selector(&cluster.name, cluster.group),
                "ports": [port("client", ports::CLIENT)],
            },
        }),
    )
}

/// Selects group 0's leader by its role label. This only saves a hop, because every node forwards
/// to the leader.
pub fn leader(cluster: &ValidatedCluster) -> Manifest {
    let mut selector = labels::group_selector(&cluster.name, cluster.group);
    selector.insert(labels::ROLE.to_owned(), "leader".to_owned());
    manifest(
        cluster,
        Kind::Service,
        cluster.name.leader_service(),
        json!({ "labels": labels::object(&cluster.name) }),
        json!({
            "spec": {
                "type": "ClusterIP",
                "selector": selector,
                "ports": [port("client", ports::CLIENT)],
            },
        }),
    )
}
