//! Files and pins in a bucket with Object Lock, lifecycle rules or a gateway.

use std::{fs, sync::atomic::Ordering::SeqCst};

use flower_cli::client::{Api, BufferedResponse};
use http::Method;
use serde_json::Value;

use super::{
    backup::{Fixture, archived, status},
    common::{
        self, Node, PATIENCE,
        group::{form, wait},
    },
    kept::{files, pin, run},
};

const APP: &str = r#"import { files } from "@flower/sdk"; files("docs", { maxBytes: 9e6 });"#;

fn start(fixture: &Fixture) -> Node {
    let store = [
        ["--files-url", "s3://bucket/uploads"],
        ["--files-endpoint", &fixture.s3.endpoint],
        ["--files-credentials-dir", &fixture.s3.credentials],
    ];
    let settings = [fixture.settings(), store.concat()].concat();
    let node = Node::start(fixture.dir.path(), "a", &settings);
    form(std::slice::from_ref(&node), APP);
    archived(&node);
    node
}

fn request(node: &Node, method: Method, rest: &str, body: &[u8]) -> BufferedResponse {
    let api = Api::new(&node.client(), None, &node.connector()).unwrap();
    let path = format!("/v1/p/_/files/docs{rest}");
    wait(api.send(method, &path, &[], body.to_vec().into(), PATIENCE)).unwrap()
}

/// Returns the end of the file's path.
fn upload(node: &Node, body: &[u8]) -> String {
    let response = request(node, Method::POST, "?name=a", body);
    assert_eq!(response.status, 200, "{response:?}\n{}", node.log());
    let row: Value = serde_json::from_slice(&response.body).unwrap();
    format!("/{}", row["id"].as_str().unwrap())
}

fn await_keep_error(node: &Node, expected: Option<&str>) {
    status(node, expected.unwrap_or("the error ends"), |status| match (
        status.kept.clone().unwrap_or_default().error,
        expected,
    ) {
        (Some(why), Some(expected)) => why.contains(expected),
        (why, _) => why.is_none() && expected.is_none(),
    });
}

#[test]
fn uploads_get_checksums_and_a_gateways_404_is_no_loss() {
    for (size, hangs_up) in [(100, false), (1 << 20, true), (5 << 20 | 1, true)] {
        let fixture = Fixture::new();
        let node = start(&fixture);
        upload(&node, b"before the lock");
        fixture.s3.controls.object_lock.store(true, SeqCst);
        fixture.s3.controls.hang_up.store(hangs_up, SeqCst);
        let body = vec![7; size];
        let file = upload(&node, &body);
        fixture.s3.controls.hang_up.store(false, SeqCst);
        assert!(request(&node, Method::GET, &file, &[]).body == body);
        fixture.s3.controls.status.store(404, SeqCst);
        assert_eq!(request(&node, Method::GET, &file, &[]).status, 503);
    }
}

#[test]
fn a_pin_in_cold_storage_is_named_and_stops_no_sweep() {
    let fixture = Fixture::new();
    let node = start(&fixture);
    let cold = &fixture.s3.controls.cold;
    upload(&node, b"contract");
    let at = super::backup::time(pin(&node, "audit", &[]));
    cold.store(true, SeqCst);
    run(&node, &["files", "sweep"]);
    await_keep_error(&node, None);
    let advice = "thaw the objects under flower/test/kept-";
    fixture.restore_fails(&["--kept", "audit"], advice);
    let listed = common::json(&fixture.with_store(&["backup", "list"], &[]));
    assert!(
        listed[0]["kept"][0]["warnings"]
            .to_string()
            .contains(advice),
        "{listed}"
    );

    // Release 0.3.0 wrote no duplicates of the lists.
    let duplicates = fixture.s3.objects.join("test/lists");
    fs::remove_dir_all(&duplicates).unwrap();
    run(&node, &["files", "sweep"]);
    await_keep_error(&node, Some(advice));
    cold.store(false, SeqCst);
    pin(&node, "audit", &["--time", &at]);
    await_keep_error(&node, None);
    assert_eq!(files(&duplicates).len(), 1);
}

#[test]
fn a_vanished_pin_is_reported_until_it_returns() {
    let fixture = Fixture::new();
    let node = start(&fixture);
    let at = super::backup::time(pin(&node, "audit", &[]));
    let mut paths = files(&fixture.s3.objects);
    paths.retain(|path| path.contains("/test/kept"));
    let objects = Vec::from_iter(paths.iter().map(|path| (path, fs::read(path).unwrap())));
    paths.iter().for_each(|path| fs::remove_file(path).unwrap());
    run(&node, &["files", "sweep"]);
    await_keep_error(&node, Some("'audit' is damaged"));

    for (path, bytes) in objects.iter().filter(|(path, _)| !path.contains(".pin-")) {
        fs::write(path, bytes).unwrap();
    }
    let damage = run(&node, &["backup", "kept"])[0]["damage"].to_string();
    assert!(damage.contains("its pin 'audit' is missing"), "{damage}");
    pin(&node, "audit", &["--time", &at]);
    await_keep_error(&node, None);
}
