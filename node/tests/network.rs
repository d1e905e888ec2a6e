//! Address families, open-file limits, keep-alive and argument transport, against real processes.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::process::CommandExt,
    path::Path,
    process::Command,
    time::Duration,
};

use crate::common::{
    COUNTER, Node, PATIENCE, Process, eventually, flower,
    group::{form, leader},
    json, reserve_ports,
};

struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(host: &str, port: u16) -> Self {
        let stream = eventually("the port opens", || TcpStream::connect((host, port)).ok());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Self(BufReader::new(stream))
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    /// Returns the status and body of the response.
    fn request(&mut self, target: &str, body: &str) -> (u16, String) {
        let length = body.len();
        self.send(&format!(
            "{target} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{body}"
        ));
        let lines = self.0.by_ref().lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "));
        let body = self
            .0
            .by_ref()
            .take(length.expect("a response").parse().unwrap());
        (
            head[0][9..12].parse().unwrap(),
            io::read_to_string(body).unwrap(),
        )
    }

    fn assert_served(&mut self) {
        assert_eq!(self.request("GET /v1/missing", "").0, 404);
    }

    fn assert_closed(&mut self) {
        self.0
            .read_to_end(&mut Vec::new())
            .expect("the node closes the connection");
    }
}

fn has_ipv6() -> bool {
    let available = TcpListener::bind("[::1]:0").is_ok();
    if !available {
        io::stderr()
            .write_all(b"skipped IPv6 checks: this host has no ::1\n")
            .unwrap();
    }
    available
}

/// `flower serve` on the default listen address, which requires tokens.
fn serve(dir: &Path, port: u16) -> Command {
    for file in ["client", "admin", "peer"] {
        std::fs::write(dir.join(file), uuid::Uuid::new_v4().to_string()).unwrap();
    }
    let mut command = flower(&["serve", "--memory-limit-bytes", "512Mi", "--log", "error"]);
    command
        .env("FLOWER_AUTH_DIR", dir)
        .env("FLOWER_DATA", dir.join("data"));
    for (flag, port) in ["--client-port", "--peer-port", "--admin-port"]
        .iter()
        .zip(port..)
    {
        command.arg(flag).arg(port.to_string());
    }
    command
}

#[test]
fn the_default_address_accepts_both_families() {
    let (dir, port) = (tempfile::tempdir().unwrap(), reserve_ports());
    let _node = Process(serve(dir.path(), port).spawn().unwrap());
    for host in ["127.0.0.1"].into_iter().chain(has_ipv6().then_some("::1")) {
        Connection::open(host, port).assert_served();
        Connection::open(host, port + 1);
        assert_eq!(
            Connection::open(host, port + 2).request("GET /livez", "").0,
            200
        );
    }
}

#[test]
fn three_nodes_replicate_forward_and_fail_over_on_ipv6() {
    if !has_ipv6() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut nodes =
        ["a", "b", "c"].map(|name| Node::start_on("[::1]", dir.path(), name, &[], None));
    form(&nodes, COUNTER);
    let bump = |node: &Node| json(&["call", "bump", r#"{"key":"k"}"#, "--url", &node.client()]);
    for (n, node) in nodes.iter().enumerate() {
        assert_eq!(bump(node)["result"], n + 1);
    }
    let first = leader(&nodes, &[0, 1, 2]);
    let follower = (first + 1) % 3;
    let (app, admin) = (dir.path().join("app.js"), nodes[follower].admin().0);
    std::fs::write(&app, format!("{COUNTER}// changed")).unwrap();
    let deployed = json(&["deploy", app.to_str().unwrap(), "--admin-url", &admin]);
    assert_eq!(deployed["changed"], true);
    let status = json(&["status", "--admin-url", &admin]).to_string();
    for name in ["a", "b", "c"] {
        assert!(status.contains(&format!(r#""name":"{name}""#)), "{status}");
    }
    nodes[first].kill();
    leader(&nodes, &[follower, (first + 2) % 3]);
    assert_eq!(bump(&nodes[follower])["result"], 4);
}

#[test]
fn probes_work_with_more_connections_than_the_open_file_limit() {
    const SOFT: u64 = 128;
    rlimit::increase_nofile_limit(1024).unwrap();
    for hard in [SOFT, 1024] {
        let (dir, port) = (tempfile::tempdir().unwrap(), reserve_ports());
        let mut command = serve(dir.path(), port);
        command.args(["--http-idle-timeout-ms", "3600000"]);
        // SAFETY: the closure makes one system call and neither allocates nor locks.
        unsafe { command.pre_exec(move || rlimit::Resource::NOFILE.set(SOFT, hard)) };
        let _node = Process(command.spawn().unwrap());
        let mut clients = Vec::new();
        for _ in 0..SOFT + 20 {
            let mut client = Connection::open("127.0.0.1", port);
            client.assert_served();
            clients.push(client);
        }
        let mut probe = Connection::open("127.0.0.1", port + 2);
        assert_eq!(probe.request("GET /livez", "").0, 200);
        // The oldest connection is evicted only if the limit could not be raised.
        match hard {
            SOFT => clients[0].assert_closed(),
            _ => clients[0].assert_served(),
        }
    }
}

#[test]
fn idle_connections_outlive_slow_request_heads() {
    let dir = tempfile::tempdir().unwrap();
    let default = Node::start(dir.path(), "default", &[]);
    let short = Node::start(dir.path(), "short", &["--http-idle-timeout-ms", "1000"]);
    let [mut idle, mut slow, mut expiring] = [&default, &default, &short].map(|node| {
        let mut connection = Connection::open("127.0.0.1", node.base);
        connection.assert_served();
        connection
    });
    let mut slow_first = Connection::open("127.0.0.1", default.base);
    std::thread::sleep(Duration::from_secs(1));
    for connection in [&mut slow, &mut slow_first] {
        connection.send("GET /v1/missing HTTP/1.1\r\nhost: local");
    }
    expiring.assert_closed();
    slow.assert_closed();
    slow_first.assert_closed();
    idle.assert_served();
}

#[test]
fn arguments_are_read_from_the_url_or_the_body() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|name| Node::start(dir.path(), name, &[]));
    form(&nodes, COUNTER);
    let first = leader(&nodes, &[0, 1, 2]);
    let send = |node: usize, method: &str, path: &str, body: &str| {
        let path = path.replace("ARGS", "args=%7B%22key%22:%22k%22%7D");
        Connection::open("127.0.0.1", nodes[node].base)
            .request(&format!("{method} /v1/p/_/{path}"), body)
    };
    let (same, other) = (r#"{"key": "k"}"#, r#"{"key":"other"}"#);
    let one = (200, "1".to_owned());
    assert_eq!(send((first + 1) % 3, "POST", "m/bump?ARGS", ""), one);
    for (method, path, body, reason) in [
        ("POST", "m/bump?ARGS", other, "different arguments"),
        ("GET", "q/read?ARGS", other, "different arguments"),
        ("POST", "m/bump?ARGS&ARGS", "", "repeated"),
        ("GET", "q/read?key=k", "", "unknown query parameter"),
        ("POST", "watch?ARGS", r#"{"queries":[]}"#, "on each query"),
    ] {
        let (status, problem) = send(first, method, path, body);
        assert!(
            status == 400 && problem.contains(reason),
            "{path}: {problem}"
        );
    }
    for method in ["GET", "POST"] {
        assert_eq!(send(first, method, "q/read", same), one);
        for body in ["", "{}", same] {
            assert_eq!(send(first, method, "q/read?ARGS", body), one);
        }
    }
    assert_eq!(send(first, "POST", "q/read?trace=1", same), one);
}
