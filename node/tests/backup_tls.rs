//! Backups and TLS, with node processes and an S3 server on loopback.

mod backup;
mod bucket_rules;
mod clocks;
mod earlier_archives;
mod encryption;
mod faults;
mod groups;
mod in_place;
mod kept;
pub mod s3;
mod schedules;
mod second_store;
mod standby;
mod tenants;
mod tls;

use flower_cli::client::{Api, BufferedResponse};
use serde_json::Value;

use crate::{
    common::{self, Node, PATIENCE, group::wait},
    support,
};

/// Sends one request, without retrying. `path` starts with the partition.
fn send(node: &Node, path: &str, args: &Value, key: Option<&str>) -> BufferedResponse {
    let api = Api::new(&node.client(), None, &node.connector()).unwrap();
    let headers = Vec::from_iter(key.map(|key| ("idempotency-key", key.to_owned())));
    let (path, body) = (format!("/v1/p/{path}"), args.to_string().into());
    wait(api.send(http::Method::POST, &path, &headers, body, PATIENCE)).unwrap()
}

/// Like [`call_in`], in the default partition.
fn call(node: &Node, path: &str, args: &Value, key: Option<&str>) -> Value {
    call_in(node, &format!("_/{path}"), args, key)
}

/// The response to a request that must succeed.
fn call_in(node: &Node, path: &str, args: &Value, key: Option<&str>) -> Value {
    let response = send(node, path, args, key);
    assert_eq!(response.status, 200, "{response:?}\n{}", node.log());
    serde_json::from_slice(&response.body).unwrap()
}

/// Runs `flower`, which must fail with `reason`.
fn fails(args: &[&str], reason: &str) {
    let (code, _, error) = common::run(args);
    assert!(
        code != 0 && error.contains(reason),
        "expected '{reason}', got {code}: {error}"
    );
}
