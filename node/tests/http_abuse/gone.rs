//! Callers that disconnect after sending their arguments. Their calls stay queued, and count
//! against the memory limit for arguments until they finish.

use std::{net::SocketAddr, time::Duration};

use flower_engine::Limits;
use flower_group::workers::Purpose;
use flower_runtime::config::ServeSettings;
use http::StatusCode;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::{
    APP, Growth, PATIENCE, descriptors, exchange, ran_in_own_process, serves,
    support::{TestNode, quick, until},
};
use crate::worker_gate::WorkerGate;

/// Number of calls with maximum-size arguments that are admitted at once.
const CALLS: usize = 48;
/// Maximum size of arguments, in bytes.
const LARGE: usize = 1 << 20;

/// A node whose workers for `purpose` are blocked until the gate is dropped.
async fn busy(purpose: Purpose) -> (TestNode, WorkerGate) {
    let settings = ServeSettings {
        // Nothing times out during a test.
        deadline: 10 * PATIENCE,
        limits: Limits {
            wall_ms: 600_000,
            ..Limits::default()
        },
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    serves(&node).await;
    let gate = WorkerGate::close(&node, purpose).await;
    (node, gate)
}

fn head(function: &str, number: usize) -> String {
    format!(
        "POST /v1/p/_/{function} HTTP/1.1\r\nhost: localhost\r\nidempotency-key: gone-{number}\r\n\
         content-length: {LARGE}\r\n"
    )
}

async fn call(at: SocketAddr, function: &str) -> Vec<TcpStream> {
    let mut callers = Vec::new();
    for number in 0..CALLS {
        let begin = format!(r#"{{"n":{number},"text":""#);
        let text = "x".repeat(LARGE - begin.len() - 2);
        let request = format!("{}\r\n{begin}{text}\"}}", head(function, number));
        let mut stream = TcpStream::connect(at).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        callers.push(stream);
    }
    callers
}

/// Whether another call is admitted. If so, the node waits for its body, which never arrives.
async fn has_capacity(at: SocketAddr, function: &str) -> bool {
    let head = head(function, CALLS);
    let request = format!("{head}flower-deadline-ms: 500\r\nconnection: close\r\n\r\n");
    let received = exchange(at, request.as_bytes()).await;
    let received = String::from_utf8_lossy(&received);
    match received.get(..12) {
        Some("HTTP/1.1 429") => false,
        Some("HTTP/1.1 504") => true,
        _ => panic!("{received}"),
    }
}

/// Disconnects all callers, and checks that their memory is released only once the workers resume.
async fn leave(node: &TestNode, function: &str, callers: Vec<TcpStream>, gate: WorkerGate) {
    let at = node.http.calls;
    let open = descriptors();
    drop(callers);
    until("their connections are closed", async || {
        descriptors() + 2 * CALLS <= open + 8
    })
    .await;
    assert!(
        !has_capacity(at, function).await,
        "more is let in meanwhile"
    );
    drop(gate);
    until("there is room again", async || {
        has_capacity(at, function).await
    })
    .await;
    serves(node).await;
}

/// A small chunk of a body must retain no more memory than its own bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_in_tiny_chunks_use_no_extra_memory() {
    if ran_in_own_process() {
        return;
    }
    let settings = ServeSettings {
        deadline: 10 * PATIENCE,
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    serves(&node).await;
    let (at, growth) = (node.http.calls, Growth::from_now());
    let mut senders = Vec::new();
    for number in 0..64 {
        senders.push(tokio::spawn(async move {
            let mut stream = TcpStream::connect(at).await.unwrap();
            stream.set_nodelay(true).unwrap();
            let head = format!("{}\r\n", head("m/add", number));
            stream.write_all(head.as_bytes()).await.unwrap();
            for _ in 0..2_000 {
                stream.write_all(b" ").await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    for sender in senders {
        sender.await.unwrap();
    }
    growth.must_be_bounded();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_mutations_keep_their_memory_permits() {
    if ran_in_own_process() {
        return;
    }
    let (node, gate) = busy(Purpose::Mutation).await;
    let callers = call(node.http.calls, "m/add").await;
    until("all are under way", async || {
        for number in 0..CALLS {
            let path = format!("/v1/p/_/receipts/gone-{number}");
            if node.http.get(&path).await.status != StatusCode::ACCEPTED {
                return false;
            }
        }
        true
    })
    .await;
    leave(&node, "m/add", callers, gate).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_queries_keep_their_memory_permits() {
    if ran_in_own_process() {
        return;
    }
    let (node, gate) = busy(Purpose::Query).await;
    let callers = call(node.http.calls, "q/long").await;
    let workers = &node.running.service().unwrap().group.workers;
    until("all wait for a worker", async || workers.waiting() == CALLS).await;
    leave(&node, "q/long", callers, gate).await;
}
