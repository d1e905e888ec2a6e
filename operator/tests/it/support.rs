//! Shared fixtures: a fake admin API with real membership rules, an in-memory API server, and a
//! fake cluster that combines them.

pub mod admin;
pub mod apiserver;
pub mod case;
pub mod fake;
pub mod operations;
pub mod policy;
pub mod sizing;
pub mod space;
pub mod tenants;
pub mod test_env;

use flower_operator::{
    controller::validate::{ValidatedCluster, validate},
    crd::FlowerCluster,
};
use serde_json::{Value, json};

/// The default container image.
pub const IMAGE: &str = "registry.example/flower:test";

/// A FlowerCluster as the API server would return it. Its names deliberately differ from the
/// product's, so that swapped labels are noticed.
pub fn flower_cluster(name: &str, spec: Value) -> FlowerCluster {
    serde_json::from_value(json!({
        "apiVersion": "flowerdb.dev/v1alpha1",
        "kind": "FlowerCluster",
        "metadata": {
            "name": name,
            "namespace": "shop",
            "uid": "5f6e7d8c-uid",
            "generation": 1,
            "creationTimestamp": "2026-01-02T03:04:05Z",
        },
        "spec": spec,
    }))
    .expect("a FlowerCluster")
}

/// Like [`flower_cluster`], but validated.
pub fn validated(name: &str, spec: Value) -> ValidatedCluster {
    let object = flower_cluster(name, spec);
    validate(&object, IMAGE).unwrap_or_else(|refusal| panic!("refused: {}", refusal.message))
}
