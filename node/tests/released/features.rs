//! The records that ddbd74a added still take effect: its quota, text index, migrations, deletion
//! rule, versioned value and scheduled actions. The sample's action is empty and contacts nothing.

use std::collections::BTreeMap;

use flower_api::capacity::StorageFormat;
use serde_json::{Value, json};

use super::sample::{DDBD74A, DUE_MS, Sample, admin, rows};
use crate::support::{TestNode, quick, until};

/// The number of rows in each table of a partition that has any.
fn row_counts(node: &TestNode, partition: &str) -> Value {
    let mut counts = BTreeMap::<String, u32>::new();
    for row in rows(node, partition) {
        *counts
            .entry(row["table"].as_str().unwrap().into())
            .or_default() += 1;
    }
    json!(counts)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_storage_format_and_the_quota_are_kept() {
    let node = DDBD74A.open(quick()).await;
    let resources = node.http.report().await.resources.unwrap();
    assert_eq!(resources.storage_format, Some(StorageFormat::Dense));
    let shown = admin(&node, &["partition", "quota", "acme"]);
    assert_eq!(shown["quota"], json!({ "storedBytes": 500 << 20 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_finds_old_and_new_rows_by_the_same_terms() {
    let node = DDBD74A.open(quick()).await;
    let sale = json!({ "receipt": "again 39", "shop": "Zoë 0", "cents": 1 });
    node.http.mutate("sell", "again", sale).await.ok();
    let found = node
        .http
        .query("find", "fresh", json!({ "text": "ZOE 39" }));
    let found = found.await.ok();
    let rows = found.as_array().unwrap().iter();
    let mut receipts = Vec::from_iter(rows.map(|row| row["receipt"].as_str().unwrap()));
    receipts.sort_unstable();
    assert_eq!(receipts, ["_ 🌸 39", "again 39"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_index_keeps_its_tokenizer_until_the_application_asks() {
    let node = DDBD74A.open(quick()).await;
    let sale = json!({ "receipt": "Acme™ Widget", "shop": "Zoë 0", "cents": 1 });
    node.http.mutate("sell", "acme", sale).await.ok();
    let dir = tempfile::tempdir().unwrap();
    let app = dir.path().join("app.js");
    let declared = r#"search: ["shop", "receipt"]"#;
    for (declaration, matches) in [
        (declared, 0),
        (r#"search: ["receipt"]"#, 0),
        (r#"search: ["receipt"], tokenizer: 2"#, 1),
        (r#"search: ["receipt"]"#, 1),
    ] {
        let source = DDBD74A.source();
        std::fs::write(&app, source.replace(declared, declaration)).unwrap();
        admin(&node, &["deploy", app.to_str().unwrap()]);
        let found = node
            .http
            .query("find", "fresh", json!({ "text": "acme widget" }));
        let found = found.await.ok().as_array().unwrap().len();
        assert_eq!(found, matches, "{declaration}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_keeps_versioned_values_and_repeats_no_migration() {
    let node = DDBD74A.open(quick()).await;
    // A recomputed value would show the new rate, and a repeated migration would change the notes.
    let source = DDBD74A.source().replace("* 1.2", "* 2");
    let dir = tempfile::tempdir().unwrap();
    let app = dir.path().join("app.js");
    let deploy = |source: &str| {
        std::fs::write(&app, source).unwrap();
        admin(&node, &["deploy", app.to_str().unwrap(), "--keep-cells"]);
        admin(&node, &["migrations", "--wait"]);
    };
    deploy(&source);
    DDBD74A.check_queries(&node.http, |_| true).await;

    deploy(&source.replace("version: 1", "version: 2"));
    let sale = node
        .http
        .query("sale", "fresh", json!({ "receipt": "_ 🌸 39" }));
    assert_eq!(sale.await.ok()["taxed"], 2 * 27_301);
}

#[tokio::test(flavor = "multi_thread")]
async fn due_actions_run_and_due_timers_delete_sales_with_their_lines() {
    let later = Sample {
        now_ms: DUE_MS,
        ..DDBD74A
    };
    let node = later.open(quick()).await;
    for partition in ["_", "acme"] {
        until("only the messages remain", async || {
            row_counts(&node, partition) == json!({ "__queue_mail": 40 })
        })
        .await;
    }
}
