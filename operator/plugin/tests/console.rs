//! The relay behind `kubectl flower console`. A script stands in for `kubectl`, and its forwarded
//! port leads to a local TLS server. The `plugin` cluster test covers real pods.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Stdio, sync::Arc};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    process::Command,
    task::JoinHandle,
};
use tokio_rustls::TlsAcceptor;

const SERVER_NAME: &str = "db.shop.svc";
const KUBECTL: &str = r#"#!/bin/sh
cd "${0%/*}"
case "$*" in
    *flowerclusters*) cat cluster.json ;;
    *secret*) cat secret.json ;;
    *pods*) cat pods.json ;;
    port-forward*) cat forwarding ;;
esac
"#;

/// Starts a TLS server that sends its name, and makes it the cluster's only pod. Returns its
/// certificate and its task.
async fn start_pod(dir: &Path, name: &'static str) -> (String, JoinHandle<()>) {
    let key = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).unwrap();
    let secret = PrivatePkcs8KeyDer::from(key.signing_key.serialize_der());
    let config =
        ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![key.cert.der().clone()], secret.into())
            .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let forwarding =
        format!("Forwarding from {address} -> 7700\nForwarding from {address} -> 7702\n");
    fs::write(dir.join("forwarding"), forwarding).unwrap();
    let pods = json!({ "items": [{
        "metadata": { "name": name, "labels": { "flowerdb.dev/group": "0" } },
        "status": { "phase": "Running" },
    }] });
    fs::write(dir.join("pods.json"), pods.to_string()).unwrap();
    let server = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(mut stream) = acceptor.accept(stream).await {
                stream.write_all(name.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
            }
        }
    });
    (key.cert.pem(), server)
}

fn publish_ca(dir: &Path, certificate: &str) {
    let tls = json!({ "mode": "Required", "caBundle": certificate, "serverName": SERVER_NAME });
    let cluster = json!({ "status": { "tls": tls } });
    fs::write(dir.join("cluster.json"), cluster.to_string()).unwrap();
}

async fn read(address: &str) -> String {
    let mut text = String::new();
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn the_address_survives_its_pod_and_trusts_only_the_cluster_ca() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::write(dir.join("kubectl"), KUBECTL).unwrap();
    fs::set_permissions(dir.join("kubectl"), fs::Permissions::from_mode(0o755)).unwrap();
    let token = BASE64_STANDARD.encode("a+b/c&d-e");
    let secret = json!({ "data": { "client": token, "admin": token, "peer": token } });
    fs::write(dir.join("secret.json"), secret.to_string()).unwrap();
    let (certificate, first) = start_pod(dir, "db-g0-0").await;
    publish_ca(dir, &certificate);

    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-flower"))
        .args(["console", "db", "--no-open"])
        .env("PATH", format!("{}:/usr/bin:/bin", dir.display()))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(plugin.stdout.take().unwrap()).lines();
    let url = lines.next_line().await.unwrap().unwrap();
    let (origin, token) = url.split_once("/console/#token=").unwrap();
    assert_eq!(token, "a%2Bb%2Fc%26d-e");
    let address = origin.strip_prefix("http://").unwrap();
    assert!(address.starts_with("127.0.0.1:"), "{address}");
    assert_eq!(read(address).await, "db-g0-0");

    let (certificate, _second) = start_pod(dir, "db-g0-1").await;
    first.abort();
    first.await.unwrap_err();
    assert_eq!(read(address).await, "", "its certificate is not trusted");
    publish_ca(dir, &certificate);
    assert_eq!(read(address).await, "db-g0-1");
}
