//! Compressed bundles in `spec.app`.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use flower_api::limits::BUNDLE_BYTES;
use k8s_openapi::ByteString;
use serde_json::json;

use super::support::{admin::hash, test_env::TestEnv};

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn store(env: &TestEnv, file: Vec<u8>) {
    let map = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "name": "app", "namespace": "shop" },
        "binaryData": { "app.js": ByteString(file) },
    });
    env.api.put("v1/namespaces/shop/configmaps/app", map);
}

async fn deployed(source: &str) -> TestEnv {
    let app = json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    let mut env = TestEnv::new(json!({ "replicas": 1, "app": app }));
    store(&env, gzip(source.as_bytes()));
    env.settle().await;
    env
}

#[tokio::test(start_paused = true)]
async fn a_compressed_bundle_may_exceed_the_size_of_a_config_map() {
    let source = "// é\n".repeat(200_000);
    let env = deployed(&source).await;
    assert!(env.is("AppDeployed"));
    assert_eq!(env.status().app.unwrap().hash, Some(hash(&source)));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_or_oversized_file_leaves_the_application_unchanged() {
    let mut env = deployed("first").await;
    let good = gzip(b"export const second = 2;");
    let mut cases = vec![
        (
            gzip(&vec![b' '; BUNDLE_BYTES as usize + 1]),
            "BundleTooLarge",
        ),
        (gzip(b"\xff\xfe"), "BundleRefused"),
        (b"\xffplain".to_vec(), "BundleRefused"),
        (
            [good.as_slice(), b"trailing bytes"].concat(),
            "BundleRefused",
        ),
    ];
    cases.extend((0..good.len()).map(|end| (good[..end].to_vec(), "BundleRefused")));
    // Every byte after the header is covered by the checksum or the length.
    cases.extend((10..good.len()).map(|at| {
        let mut file = good.clone();
        file[at] ^= 1;
        (file, "BundleRefused")
    }));
    for (file, reason) in cases {
        store(&env, file);
        env.run(1).await;
        let condition = env.condition("AppDeployed");
        assert!(
            condition.starts_with(&format!("False {reason}")),
            "{condition}"
        );
    }
    assert_eq!(env.calls("deploy").len(), 1);
}
