//! StorageClasses, volume expansion and in-place pod resizes for the fake cluster.

use flower_operator::amount::Amount;
use serde_json::{Value, json};

use super::{
    admin::Node,
    test_env::{TestEnv, address, claim, pod},
};

/// Long before the fixed clock.
pub const LONG_AGO: &str = "2026-06-01T00:00:00Z";

impl TestEnv {
    /// A ready cluster whose nodes report capacity. The default class `elastic` can expand volumes,
    /// and `rigid` cannot.
    pub async fn sizable(spec: Value) -> Self {
        let mut env = Self::new(spec);
        env.nodes.0.lock().reports_capacity = true;
        env.add_classes();
        env.settle().await;
        env.nodes.0.lock().log.clear();
        env
    }

    pub fn report(&self, ordinal: u32) -> flower_api::report::Report {
        self.nodes.0.lock().report(&address(ordinal)).unwrap()
    }

    pub fn add_classes(&self) {
        for (name, elastic) in [("elastic", true), ("rigid", false)] {
            let default =
                json!({ "storageclass.kubernetes.io/is-default-class": elastic.to_string() });
            let class = json!({
                "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "test",
                "metadata": { "name": name, "annotations": default },
                "allowVolumeExpansion": elastic,
            });
            self.api
                .put(&format!("storage.k8s.io/v1/storageclasses/{name}"), class);
        }
    }

    /// Applies requested sizes, as the kubelet and a volume resizer would.
    pub(super) fn resize(&self, ordinal: u32) {
        let is_pod_stale = |pod: &Value| {
            let container = &pod["status"]["containerStatuses"][0];
            let resources = &pod["spec"]["containers"][0]["resources"];
            container.is_object() && container.get("resources") != Some(resources)
        };
        if self.api.read(&pod(ordinal), is_pod_stale) == Some(true) {
            self.change(&pod(ordinal), |pod| {
                pod["status"]["containerStatuses"][0]["resources"] =
                    pod["spec"]["containers"][0]["resources"].clone();
            });
        }
        let is_claim_stale = |claim: &Value| {
            let requests = &claim["spec"]["resources"]["requests"];
            claim["spec"].is_object() && claim["status"].get("capacity") != Some(requests)
        };
        if self.api.read(&claim(ordinal), is_claim_stale) == Some(true) {
            self.change(&claim(ordinal), |claim| {
                claim["status"]["capacity"] = claim["spec"]["resources"]["requests"].clone()
            });
        }
        let capacity =
            |claim: &Value| Amount::from(claim["status"]["capacity"]["storage"].as_str()?).bytes();
        if let Some(bytes) = self.api.read(&claim(ordinal), capacity).flatten()
            && let Some(node) = self.nodes.0.lock().nodes.get_mut(&address(ordinal))
        {
            node.volume_bytes = bytes;
        }
    }

    pub fn node<T>(&self, ordinal: u32, with: impl FnOnce(&mut Node) -> T) -> T {
        with(
            self.nodes
                .0
                .lock()
                .nodes
                .get_mut(&address(ordinal))
                .expect("a node"),
        )
    }

    /// Sets `flowerdb.dev/REQUEST=true` on a pod, if it exists.
    pub fn request(&self, ordinal: u32, request: &str) {
        if self.api.get(&pod(ordinal)).is_some() {
            self.change(&pod(ordinal), |pod| {
                pod["metadata"]["annotations"][format!("flowerdb.dev/{request}")] = json!("true")
            });
        }
    }

    /// Every claim as `REQUEST CLASS`.
    pub fn volumes(&self) -> Vec<String> {
        (0..7)
            .filter_map(|ordinal| {
                let spec = &self.api.get(&claim(ordinal))?["spec"];
                let size = spec["resources"]["requests"]["storage"].as_str()?;
                Some(format!("{size} {}", spec["storageClassName"].as_str()?))
            })
            .collect()
    }

    /// The logged admin calls that start with `name`.
    pub fn calls(&self, name: &str) -> Vec<String> {
        self.nodes
            .0
            .lock()
            .log
            .iter()
            .filter(|call| call.starts_with(name))
            .cloned()
            .collect()
    }

    pub fn published(&self, reason: &str) -> bool {
        self.api
            .0
            .lock()
            .objects
            .values()
            .any(|object| object["reason"] == reason)
    }

    #[track_caller]
    pub fn assert_holds(&self, text: &str) {
        let reported = self.condition("Progressing");
        assert!(reported.contains(text), "{reported}");
    }
}
