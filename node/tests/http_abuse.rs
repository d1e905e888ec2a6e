//! Abusive clients: random and corrupted requests, endless heads and bodies, many connections and
//! stream floods. The node keeps serving other clients, closes stalled connections, and keeps its
//! memory and connection count bounded.
// Memory, descriptors and sockets are measured through /proc.
#![cfg(target_os = "linux")]

mod admission;
mod floods;
mod gone;

use std::{
    collections::BTreeSet,
    io::Write,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_runtime::config::ServeSettings;
use flower_store::fuzz::SeededRng;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinHandle,
};

use crate::support::{self, PATIENCE, TestNode, quick, until};

const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { text: t.text(100) });
export const add = mutation({ args: { text: t.text(100) } }, (tx, { text }) => tx.rows.insert({ text }));
export const ping = query(() => "pong");
export const long = query({ args: { n: t.int() } }, (db, { n }) => "x".repeat(1 << 20) + n);
"#;

/// How long to wait for something that may never happen.
const SHORT: Duration = Duration::from_millis(100);
/// Maximum memory growth under abuse that sends many times as much.
const GROWTH: u64 = 160 << 20;

/// Runs the calling test in a child process, because it measures a whole process's memory and
/// descriptors. False in the child, which then runs the test's body.
fn ran_in_own_process() -> bool {
    const CHILD: &str = "ISOLATED_TEST";
    if std::env::var_os(CHILD).is_some() {
        return false;
    }
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap()])
        .env(CHILD, "1")
        .output()
        .unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|s| String::from_utf8_lossy(s));
    let passed = output.status.success() && printed.contains("ok. 1 passed");
    assert!(passed, "{printed}\n{errors}");
    for figures in printed.lines().filter(|line| line.contains(" p50 ")) {
        // Unlike `println`, this is not captured.
        let _ = writeln!(std::io::stdout(), "{figures}");
    }
    true
}

fn resident() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    let pages: u64 = statm.split(' ').nth(1).unwrap().parse().unwrap();
    pages * 4096
}

/// Continuously samples the process's peak memory since a baseline.
struct Growth {
    before: u64,
    most: Arc<AtomicU64>,
    looking: JoinHandle<()>,
}

impl Growth {
    fn from_now() -> Self {
        let most = Arc::new(AtomicU64::new(0));
        let seen = most.clone();
        Self {
            before: resident(),
            most,
            looking: tokio::spawn(async move {
                loop {
                    seen.fetch_max(resident(), Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }),
        }
    }

    fn must_be_bounded(self) {
        self.looking.abort();
        let most = self.most.load(Ordering::Relaxed);
        assert!(most > 0, "nobody has looked");
        let grown = most.saturating_sub(self.before);
        assert!(grown < GROWTH, "the process grew by {grown} bytes");
    }
}

/// Open descriptors of this process, including both ends of each connection.
fn descriptors() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

async fn serves(node: &TestNode) {
    let pong = node.http.query("ping", "fresh", json!({})).await;
    assert_eq!(pong.ok(), json!("pong"));
}

/// Call latencies of a well-behaved client.
#[derive(Default)]
struct Latencies(Vec<Duration>);

impl Latencies {
    async fn quiet(node: &TestNode) -> Self {
        let mut all = Self::default();
        for _ in 0..100 {
            all.call(node).await;
        }
        all
    }

    async fn call(&mut self, node: &TestNode) {
        let begun = std::time::Instant::now();
        serves(node).await;
        self.0.push(begun.elapsed());
    }

    /// Prints the latencies with and without abuse. They are not asserted, because the abuser
    /// shares the same cores. `cargo e2e test` finds these lines by "fresh reads of others".
    fn print(mut self, abuse: &str, mut quiet: Self) {
        let at = |all: &mut Self, percent: usize| {
            all.0.sort_unstable();
            let at = (all.0.len() * percent / 100).min(all.0.len().saturating_sub(1));
            all.0[at].as_secs_f64() * 1_000.0
        };
        // The test harness would capture `println` output of a passing test.
        let _ = writeln!(
            std::io::stdout(),
            "{abuse}: fresh reads of others p50 {:.1} ms, p99 {:.1} ms; before, p50 {:.1} ms, p99 {:.1} ms",
            at(&mut self, 50),
            at(&mut self, 99),
            at(&mut quiet, 50),
            at(&mut quiet, 99)
        );
    }
}

/// Ignores write errors, because the server may stop reading.
async fn send(at: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(at).await.unwrap();
    let _ = stream.write_all(bytes).await;
    stream
}

async fn read_until_closed(mut stream: TcpStream, mut received: Vec<u8>) -> Vec<u8> {
    let read = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut received)).await;
    assert!(read.is_ok(), "a connection that was given up is still open");
    received
}

/// Sends bytes and returns everything received until the server closes.
async fn exchange(at: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    read_until_closed(send(at, bytes).await, Vec::new()).await
}

/// Like [`exchange`], but closes the sending side, which the server treats as a disconnect. If the
/// request `is_complete`, its response begins before that.
async fn say_and_leave(at: SocketAddr, bytes: &[u8], is_complete: bool) -> Vec<u8> {
    let mut stream = send(at, bytes).await;
    let mut received = Vec::new();
    let limit = if is_complete { PATIENCE } else { SHORT };
    let begun = tokio::time::timeout(limit, stream.read_buf(&mut received)).await;
    assert!(begun.is_ok() || !is_complete, "no response");
    let _ = stream.shutdown().await;
    read_until_closed(stream, received).await
}

fn requests() -> Vec<Vec<u8>> {
    let post = |path: &str, more: &str, body: &str| {
        format!(
            "POST {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{more}content-length: {}\r\n\r\n{body}",
            body.len()
        )
        .into_bytes()
    };
    vec![
        b"GET /readyz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n".to_vec(),
        post("/v1/p/_/q/ping", "flower-read: local\r\n", "{}"),
        post("/v1/p/_/m/add", "idempotency-key: k\r\n", r#"{"text":"a"}"#),
        post(
            "/v1/p/_/watch",
            "",
            r#"{"queries":[{"q":"a","name":"ping","args":{}}]}"#,
        ),
        post("/v1/admin/formed", "", r#"{"uid":"","generation":0}"#),
        post(
            "/v1/admin/recover",
            "",
            r#"{"member":"0000000000000001","acceptLossAfter":1}"#,
        ),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec(),
    ]
}

/// Corrupts a request's body and updates its content length.
fn damaged_behind(request: &[u8], rng: &mut SeededRng, others: &[Vec<u8>]) -> Vec<u8> {
    let end = b"\r\n\r\n";
    let Some(at) = request.windows(4).position(|four| four == end) else {
        return request.to_vec();
    };
    let head = String::from_utf8_lossy(&request[..at]).into_owned();
    let mut body = request[at + 4..].to_vec();
    rng.damage(&mut body, others);
    let kept = head
        .lines()
        .filter(|line| !line.starts_with("content-length"));
    let head = kept.collect::<Vec<_>>().join("\r\n");
    let head = format!("{head}\r\ncontent-length: {}\r\n\r\n", body.len());
    [head.into_bytes(), body].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupted_requests_are_answered_or_closed() {
    if ran_in_own_process() {
        return;
    }
    let node = TestNode::serving(APP, quick()).await;
    let valid = requests();
    let mut rng = SeededRng::new(21);
    let before = descriptors();
    let (quiet, mut meanwhile) = (Latencies::quiet(&node).await, Latencies::default());
    let (mut damaged, mut answered, mut understood) = (0, 0, 0);
    for round in 0..400 {
        let mut bytes = match round % 8 {
            0 => rng.bytes(),
            _ => valid[rng.below(valid.len())].clone(),
        };
        match round % 8 {
            0 => {}
            // Corrupt only the body, and keep its length correct.
            1..=4 => bytes = damaged_behind(&bytes, &mut rng, &valid),
            _ => rng.damage(&mut bytes, &valid),
        }
        let at = [node.http.calls, node.http.admin][rng.below(2)];
        let received = say_and_leave(at, &bytes, matches!(round % 8, 1..=4)).await;
        if round % 4 == 0 {
            meanwhile.call(&node).await;
        }
        damaged += 1;
        answered += u32::from(!received.is_empty());
        // This status shows that the head was parsed, whatever was wrong with the body.
        let line = String::from_utf8_lossy(&received[..received.len().min(12)]).into_owned();
        understood += u32::from(line.starts_with("HTTP/1.1 ") && !line.ends_with("400"));
        assert!(
            !line.ends_with("500"),
            "{:?} made {line}",
            String::from_utf8_lossy(&bytes)
        );
    }
    meanwhile.print("damaged requests", quiet);
    assert!(
        understood * 10 >= damaged,
        "{understood} of {damaged}, {answered} answered"
    );
    serves(&node).await;
    until("connections are closed", async || {
        descriptors() <= before + 8
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_utf8_and_oversized_bodies_are_refused() {
    if ran_in_own_process() {
        return;
    }
    let node = TestNode::serving(APP, quick()).await;
    let at = node.http.calls;
    let call = |body: &[u8], length: usize| {
        let head = format!(
            "POST /v1/p/_/m/add HTTP/1.1\r\nhost: localhost\r\nidempotency-key: u\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
        );
        [head.as_bytes(), body].concat()
    };
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let body = b"{\"text\":\"\xff\xfe\"}";
    let response = text(exchange(at, &call(body, body.len())).await);
    assert!(
        response.starts_with("HTTP/1.1 400") && response.contains("UTF-8"),
        "{response}"
    );
    // A huge declared length is refused without waiting for the body.
    let response = text(exchange(at, &call(b"{", 1 << 40)).await);
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
    // An endless header.
    let mut head = b"GET /readyz HTTP/1.1\r\nhost: localhost\r\nx: ".to_vec();
    head.extend(std::iter::repeat_n(b'a', 1 << 20));
    let response = text(exchange(at, &head).await);
    assert!(
        response.is_empty() || response.starts_with("HTTP/1.1 4"),
        "{response}"
    );
    serves(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_and_endless_senders_use_bounded_memory_and_are_closed() {
    if ran_in_own_process() {
        return;
    }
    let node = TestNode::serving(APP, quick()).await;
    serves(&node).await;
    let (quiet, mut meanwhile) = (Latencies::quiet(&node).await, Latencies::default());
    let (before, growth) = (descriptors(), Growth::from_now());
    let at = node.http.calls;
    // A hundred heads that stop in the middle.
    let mut slow = Vec::new();
    for number in 0..100 {
        let mut stream = TcpStream::connect(at).await.unwrap();
        let begin: &[u8] = match number % 2 {
            0 => b"POST /v1/p/_/m/add HTTP/1.1\r\nhos",
            // Two thirds of the HTTP/2 preface.
            _ => b"PRI * HTTP/2.0\r\n",
        };
        stream.write_all(begin).await.unwrap();
        slow.push(stream);
    }
    // Forty endless bodies, each sending up to 32 MiB.
    let endless: Vec<_> = (0..40)
        .map(|_| {
            tokio::spawn(async move {
                let mut stream = TcpStream::connect(at).await.unwrap();
                let head = b"POST /v1/p/_/m/add HTTP/1.1\r\nhost: localhost\r\nidempotency-key: e\r\ntransfer-encoding: chunked\r\n\r\n";
                stream.write_all(head).await.unwrap();
                let chunk = [b"10000\r\n".to_vec(), vec![b' '; 0x10000], b"\r\n".to_vec()].concat();
                for _ in 0..512 {
                    if stream.write_all(&chunk).await.is_err() {
                        return true;
                    }
                }
                false
            })
        })
        .collect();
    // Others are served meanwhile.
    for n in 0..20 {
        let added = node
            .http
            .mutate("add", &format!("k{n}"), json!({ "text": "a" }))
            .await;
        added.ok();
        for _ in 0..5 {
            meanwhile.call(&node).await;
        }
    }
    meanwhile.print("slow heads and bodies without end", quiet);
    let mut cut = 0;
    for one in endless {
        cut += u32::from(one.await.unwrap());
    }
    assert!(cut > 20, "{cut} of 40 bodies without end were cut off");
    for mut stream in slow {
        let mut received = Vec::new();
        let ended = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut received)).await;
        assert!(
            ended.is_ok(),
            "a head that stopped in the middle is still waited for"
        );
    }
    until("connections are closed", async || {
        descriptors() <= before + 8
    })
    .await;
    growth.must_be_bounded();
}

/// Counts the connections that the node has accepted on a port. Those in the backlog have no inode
/// yet.
fn accepted(at: SocketAddr) -> usize {
    let port = format!(":{:04X}", at.port());
    let table = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
    let rows = table.lines().skip(1);
    let inodes = rows.filter_map(|row| {
        let fields: Vec<&str> = row.split_whitespace().collect();
        (fields[1].ends_with(&port) && fields[3] == "01" && fields[9] != "0").then(|| fields[9])
    });
    // Rows can repeat while other processes open sockets.
    BTreeSet::from_iter(inodes).len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_connections_do_not_lock_out_other_clients() {
    if ran_in_own_process() {
        return;
    }
    let settings = ServeSettings {
        connections: 32,
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    serves(&node).await;
    // A call in progress keeps its connection, however long it takes.
    let queries = json!({ "queries": [{ "id": "a", "name": "ping" }] }).to_string();
    let open = format!(
        "POST /v1/p/_/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{queries}",
        queries.len()
    );
    let mut watch = TcpStream::connect(node.http.calls).await.unwrap();
    watch.write_all(open.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains("pong") {
        assert_ne!(watch.read_buf(&mut received).await.unwrap(), 0);
    }
    for (at, path) in [
        (node.http.calls, "/v1/p/_/q/ping"),
        (node.http.admin, "/livez"),
    ] {
        let mut crowd = Vec::new();
        for number in 0..100 {
            let mut stream = TcpStream::connect(at).await.unwrap();
            let begin: &[u8] = match number % 2 {
                0 => b"GET /livez HTTP/1.1\r\nhos",
                _ => b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
            };
            // Some are closed already.
            let _ = stream.write_all(begin).await;
            crowd.push(stream);
        }
        // Other clients are served while these connections stay open.
        for _ in 0..50 {
            let request =
                format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
            let response =
                String::from_utf8_lossy(&exchange(at, request.as_bytes()).await).into_owned();
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            assert!(accepted(at) <= 32, "{} connections", accepted(at));
        }
    }
    let mut more = [0; 1];
    let silent = tokio::time::timeout(SHORT, watch.read(&mut more)).await;
    assert!(
        !matches!(silent, Ok(Ok(0) | Err(_))),
        "the watch was closed"
    );
}
