//! Enabling TLS, rotating certificates and refusing bad ones.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
};

use flower_api::tls::{Mode, TlsStatus};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConnection, RootCertStore, StreamOwned};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{
    call,
    common::{
        self, Node, eventually,
        group::{form, leader},
    },
    fails, send,
};

pub const HOST: &str = "127.0.0.1";

type Ca = CertifiedIssuer<'static, KeyPair>;
type Identity = (rcgen::Certificate, KeyPair);

pub fn ca(name: &str) -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    Ca::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

pub fn issue(ca: &Ca, host: &str, expiry_year: i32) -> Identity {
    let mut params = CertificateParams::new([host.to_owned(), "db.test".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(expiry_year, 1, 1);
    let key = KeyPair::generate().unwrap();
    (params.signed_by(&key, ca).unwrap(), key)
}

pub fn write(dir: &Path, name: &str, contents: &str) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("new"), contents).unwrap();
    fs::rename(dir.join("new"), dir.join(name)).unwrap();
}

pub fn install(dir: &Path, (certificate, key): &Identity) {
    write(dir, "tls.key", &key.serialize_pem());
    write(dir, "tls.crt", &certificate.pem());
}

fn confirm(nodes: &[Node], fits: impl Fn(&TlsStatus) -> bool) {
    for node in nodes {
        node.report("it has read the files", |r| {
            r.tls.as_ref().is_some_and(&fits)
        });
    }
}

/// Runs `change` while every node takes mutations, none of which may fail. Returns their number.
fn under_load(nodes: &[Node], change: impl FnOnce() + Send) -> usize {
    std::thread::scope(|scope| {
        let changing = Arc::new(scope.spawn(change));
        let writers = nodes.iter().map(|node| {
            let changing = changing.clone();
            scope.spawn(move || {
                let mut calls = 0;
                while !changing.is_finished() {
                    // Followers relay small calls over the peer port and large ones over HTTP.
                    let args = json!({ "padding": "x".repeat(calls % 2 * 8_000) });
                    call(node, "m/add", &args, None);
                    calls += 1;
                    std::thread::sleep(std::time::Duration::from_millis(5));
                }
                calls
            })
        });
        let writers: Vec<_> = writers.collect();
        writers.into_iter().map(|w| w.join().unwrap()).sum()
    })
}

#[test]
fn switching_on_and_rotating_the_ca_lose_no_call() {
    let dir = tempfile::tempdir().unwrap();
    let (tls, old, new) = (&dir.path().join("tls"), ca("old"), ca("new"));
    let both = old.pem() + &new.pem();
    write(dir.path(), "trusted", &both);
    write(tls, "ca.crt", &old.pem());
    write(tls, "mode", "accept\n");
    install(tls, &issue(&old, HOST, 2999));
    let settings = ["--tls-dir", tls.to_str().unwrap()];
    let mut nodes = common::group::start(dir.path());
    form(&nodes, include_str!("app.js"));
    for node in &mut nodes {
        node.stop();
        node.restart(&settings);
        node.report("it is ready", |report| report.ready);
        node.ca_file = Some(dir.path().join("trusted"));
    }
    let sha256 = |text: &str| hex::encode(Sha256::digest(text));
    let calls = under_load(&nodes, || {
        for mode in &Mode::ALL[1..] {
            write(tls, "mode", mode.as_str());
            confirm(&nodes, |status| status.mode == *mode);
        }
        write(tls, "ca.crt", &both);
        confirm(&nodes, |status| status.ca_sha256 == sha256(&both));
        let renewed = issue(&new, HOST, 2999);
        install(tls, &renewed);
        confirm(&nodes, |status| {
            status.certificate_sha256 == sha256(&renewed.0.pem())
        });
        write(tls, "ca.crt", &new.pem());
        confirm(&nodes, |status| status.ca_sha256 == sha256(&new.pem()));
    });

    // A failover needs new connections, under the new CA alone.
    write(dir.path(), "trusted", &new.pem());
    nodes.remove(leader(&nodes, &[0, 1, 2])).kill();
    leader(&nodes, &[0, 1]);
    assert_eq!(call(&nodes[0], "q/count", &json!({}), None), calls);
    nodes[0].ca_file = None;
    assert_eq!(send(&nodes[0], "_/q/count", &json!({}), None).status, 403);
    write(tls, "mode", "require");
    eventually("plaintext clients are served again", || {
        (send(&nodes[0], "_/q/count", &json!({}), None).status == 200).then_some(())
    });
}

fn plaintext_get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect((HOST, port)).unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nhost: {HOST}\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap_or_default()
}

fn dial_peer_port(node: &Node, ca: &Ca, identity: Option<Identity>) {
    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).unwrap();
    let builder = flower_runtime::env::tls::files::client_builder().with_root_certificates(roots);
    let config = match identity {
        Some((certificate, key)) => {
            let key = key.serialize_der().try_into().unwrap();
            builder
                .with_client_auth_cert(vec![certificate.into()], key)
                .unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let client = ClientConnection::new(config.into(), HOST.try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(client, TcpStream::connect(node.peer()).unwrap());
    assert!(stream.read(&mut [0]).is_err());
}

#[test]
fn bad_certificates_are_refused_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (tls, own, foreign) = (&dir.path().join("tls"), ca("own"), ca("foreign"));
    write(tls, "ca.crt", &own.pem());
    write(tls, "foreign.crt", &foreign.pem());
    install(tls, &issue(&own, HOST, 2100));
    let settings = ["--tls-dir", tls.to_str().unwrap()];
    let mut nodes = [Node::start(dir.path(), "a", &settings)];
    let plain = nodes[0].admin().0;
    nodes[0].ca_file = Some(tls.join("ca.crt"));
    form(&nodes, common::COUNTER);
    let (node, url) = (&nodes[0], nodes[0].admin().0);

    let file = |name| tls.join(name).display().to_string();
    let status = ["status", "--admin-url", &url, "--ca-file"];
    let trusted = file("ca.crt");
    let named = |name| [&status[..], &[&trusted, "--tls-server-name", name]].concat();
    assert_eq!(common::json(&named("db.test"))["formed"], true);
    fails(&named("other.test"), "not valid for name \"other.test\"");
    fails(
        &[&status[..], &[&file("foreign.crt")]].concat(),
        "not signed by a trusted CA",
    );
    fails(
        &[&status[..], &[&file("tls.key")]].concat(),
        "expected complete PEM certificates",
    );
    fails(&["status", "--admin-url", &plain], "requires TLS");
    let metrics = plaintext_get(node.base + 2, "/metrics");
    assert!(metrics.contains("flower_tls_certificate_expiry_timestamp_seconds 4102444800"));

    let logged = |reason: &str| eventually(reason, || node.log().contains(reason).then_some(()));
    assert_eq!(plaintext_get(node.base + 1, "/"), "");
    logged("it connected in plaintext");
    for (identity, reason) in [
        (None, "no certificates"),
        (Some(issue(&own, HOST, 2001)), "expired at 2001-01-01"),
        (
            Some(issue(&foreign, HOST, 2999)),
            "not signed by a trusted CA",
        ),
    ] {
        dial_peer_port(node, &own, identity);
        logged(reason);
    }

    // Each report arrives over a new connection, so the previous certificate is still served.
    for (identity, reason) in [
        (
            (issue(&own, HOST, 2999).0, KeyPair::generate().unwrap()),
            "does not match",
        ),
        (issue(&foreign, HOST, 2999), "not signed by a trusted CA"),
        (issue(&own, "other.test", 2999), "not valid for name"),
        (issue(&own, HOST, 2002), "expired at 2002-01-01"),
    ] {
        install(tls, &identity);
        confirm(&nodes, |s| {
            s.error.as_ref().is_some_and(|why| why.contains(reason))
        });
    }
    assert_eq!(
        common::json(&["prepare-stop", "--admin-url", &plain])["safeToStop"],
        true
    );
    assert_eq!(nodes[0].stop(), Some(0));
    nodes[0].restart(&settings);
    assert_eq!(nodes[0].ended(), Some(70));
    assert!(
        nodes[0]
            .log()
            .contains("cannot use TLS: tls.crt: the certificate expired")
    );
}
