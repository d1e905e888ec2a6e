//! `flower deploy` through a proxy that loses the response to its first deployment request.

use std::{
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
};

use crate::common::{Node, group::form, json, run};

const ERROR_PAGE: &[u8] = b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n";

fn app(version: u32) -> String {
    format!(
        r#"import {{ mutation }} from "@flower/sdk";
export const version = mutation(() => {version});"#
    )
}

/// Reads one HTTP/1.1 message, unless the connection has ended.
fn read_message(from: &mut impl BufRead) -> Option<Vec<u8>> {
    let (mut head, mut length) = (String::new(), 0);
    while !head.ends_with("\r\n\r\n") {
        let mut line = String::new();
        from.read_line(&mut line).ok().filter(|&read| read > 0)?;
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        head += &line;
    }
    let mut body = vec![0; length];
    from.read_exact(&mut body).ok()?;
    Some([head.into_bytes(), body].concat())
}

/// Sends a request to a port, and returns the response.
fn forward(port: u16, request: &[u8]) -> Vec<u8> {
    let mut node = TcpStream::connect(("127.0.0.1", port)).unwrap();
    node.write_all(request).unwrap();
    read_message(&mut BufReader::new(node)).unwrap()
}

/// Serves one request at a time, and closes the connection if `respond` has no response.
fn proxy(respond: impl FnMut(Vec<u8>) -> Option<Vec<u8>> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let respond = Arc::new(Mutex::new(respond));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (mut client, respond) = (BufReader::new(client), respond.clone());
            std::thread::spawn(move || {
                while let Some(request) = read_message(&mut client)
                    && let Some(response) = respond.lock().unwrap()(request)
                {
                    client.get_mut().write_all(&response).unwrap();
                }
            });
        }
    });
    url
}

/// When the node gets the request whose response is lost.
#[derive(Clone, Copy, PartialEq)]
enum Arrival {
    AtOnce,
    Never,
    /// Just before the repeated request, and so after the command has read the deployment again.
    Late,
    /// Never, and another user deploys version 3 just before the repeated request.
    Overtaken,
}

/// Deploys version 2 over version 1. After the loss, the proxy responds once with an error page.
/// Returns the exit code, the standard error and the version that runs afterwards.
fn deploy(arrival: Arrival) -> (i32, String, u64) {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [Node::start(dir.path(), "a", &[])];
    form(&nodes, &app(1));
    let [ours, theirs] = [2, 3].map(|version| {
        let path = dir.path().join(format!("{version}.js"));
        std::fs::write(&path, app(version)).unwrap();
        path.to_str().unwrap().to_owned()
    });
    let (port, admin) = (nodes[0].base + 2, nodes[0].admin().0);
    let (mut lost, mut deployments, mut owes_page) = (Vec::new(), 0, false);
    let url = proxy(move |request| {
        if std::mem::take(&mut owes_page) {
            return Some(ERROR_PAGE.to_vec());
        }
        if request.starts_with(b"POST /v1/admin/deploy ") {
            deployments += 1;
            match (deployments, arrival) {
                (1, _) => {
                    if arrival == Arrival::AtOnce {
                        forward(port, &request);
                    }
                    (lost, owes_page) = (request, true);
                    return None;
                }
                (2, Arrival::Late) => drop(forward(port, &lost)),
                (2, Arrival::Overtaken) => drop(json(&["deploy", &theirs, "--admin-url", &admin])),
                _ => {}
            }
        }
        Some(forward(port, &request))
    });
    let (code, _, stderr) = run(&["deploy", &ours, "--admin-url", &url]);
    assert!(stderr.contains("retrying: "), "{stderr}");
    let version = nodes[0].ok("call version")["result"].as_u64().unwrap();
    (code, stderr, version)
}

#[test]
fn a_deployment_outlasts_a_lost_response_and_a_proxys_error_page() {
    for arrival in [Arrival::AtOnce, Arrival::Never, Arrival::Late] {
        let (code, stderr, version) = deploy(arrival);
        assert_eq!((code, version), (0, 2), "{stderr}");
    }
}

#[test]
fn a_repeated_deployment_does_not_undo_a_later_one() {
    let (code, stderr, version) = deploy(Arrival::Overtaken);
    assert_eq!((code, version), (1, 3), "{stderr}");
    assert!(stderr.contains("superseded by another"), "{stderr}");
}
