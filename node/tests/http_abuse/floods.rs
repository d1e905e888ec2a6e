//! HTTP/2 floods from raw frames: streams that are reset at once, streams that stay open, more
//! streams than the connection limit, and responses that are never read.

use std::{net::SocketAddr, time::Duration};

use flower_runtime::config::ServeSettings;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    APP, Growth, Latencies, PATIENCE, descriptors, ran_in_own_process, serves,
    support::{TestNode, quick, until},
};

/// Streams per flood.
const STREAMS: u32 = 20_000;
/// The GOAWAY error code `ENHANCE_YOUR_CALM`.
const CALM_DOWN: u32 = 0xb;

const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(body);
    frame
}

/// Opens stream `number` with a mutation whose body never arrives.
fn opened(number: u32) -> Vec<u8> {
    // :method POST, :scheme http; then unindexed literals: :authority, :path and idempotency-key.
    let mut head = vec![0x83, 0x86];
    let text = |head: &mut Vec<u8>, text: &str| {
        head.push(u8::try_from(text.len()).unwrap());
        head.extend(text.bytes());
    };
    head.push(1);
    text(&mut head, "localhost");
    head.push(4);
    text(&mut head, "/v1/p/_/m/add");
    head.push(0);
    text(&mut head, "idempotency-key");
    text(&mut head, "k");
    frame(HEADERS, END_HEADERS, number * 2 + 1, &head)
}

/// Opens stream `number` with a complete query, which has a unique response of one megabyte.
fn asked(number: u32) -> Vec<u8> {
    // :method GET, :scheme http; then unindexed literals: :authority, :path.
    let mut head = vec![0x82, 0x86, 1, 9];
    head.extend(b"localhost\x04");
    let path = format!("/v1/p/_/q/long?args=%7B%22n%22%3A{number}%7D");
    head.push(u8::try_from(path.len()).unwrap());
    head.extend(path.bytes());
    frame(HEADERS, END_HEADERS | END_STREAM, number * 2 + 1, &head)
}

async fn connect(at: SocketAddr) -> TcpStream {
    connect_with(at, &[]).await
}

async fn connect_with(at: SocketAddr, settings: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(at).await.unwrap();
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, settings));
    stream.write_all(&bytes).await.unwrap();
    stream
}

/// Parses frames into type, flags and payload.
fn frames(mut received: &[u8]) -> Vec<(u8, u8, &[u8])> {
    let mut all = Vec::new();
    while let Some((head, rest)) = received.split_at_checked(9) {
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let Some((body, rest)) = rest.split_at_checked(length) else {
            break;
        };
        all.push((head[3], head[4], body));
        received = rest;
    }
    all
}

/// Opens streams until the node closes the connection, which the client never does. Returns the
/// GOAWAY error code, if there was one.
async fn flood(at: SocketAddr, stream: impl Fn(u32) -> Vec<u8>) -> Option<u32> {
    let (mut read, mut write) = connect(at).await.into_split();
    let reading = tokio::spawn(async move {
        let mut received = Vec::new();
        let ended = tokio::time::timeout(PATIENCE, read.read_to_end(&mut received)).await;
        assert!(ended.is_ok(), "a flood of streams is still served");
        received
    });
    for number in 0..STREAMS {
        if write.write_all(&stream(number)).await.is_err() {
            break;
        }
    }
    let received = reading.await.unwrap();
    let away = frames(&received)
        .into_iter()
        .find(|(kind, ..)| *kind == GOAWAY);
    away.map(|(_, _, body)| u32::from_be_bytes(body[4..8].try_into().unwrap()))
}

async fn floods_end(what: &str, stream: fn(u32) -> Vec<u8>) {
    if ran_in_own_process() {
        return;
    }
    let node = TestNode::serving(APP, quick()).await;
    serves(&node).await;
    let (quiet, mut meanwhile) = (Latencies::quiet(&node).await, Latencies::default());
    let (before, growth) = (descriptors(), Growth::from_now());
    let at = node.http.calls;
    let floods: Vec<_> = (0..4).map(|_| tokio::spawn(flood(at, stream))).collect();
    for _ in 0..100 {
        meanwhile.call(&node).await;
    }
    meanwhile.print(what, quiet);
    for flood in floods {
        assert_eq!(flood.await.unwrap(), Some(CALM_DOWN), "{what}");
    }
    serves(&node).await;
    until("connections are closed", async || {
        descriptors() <= before + 8
    })
    .await;
    growth.must_be_bounded();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_reset_streams_closes_the_connection() {
    floods_end("floods of streams that are reset", |number| {
        let id = number * 2 + 1;
        let reset = frame(RESET, 0, id, &8_u32.to_be_bytes());
        [opened(number), reset].concat()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_open_streams_closes_the_connection() {
    floods_end("floods of streams that stay open", opened).await;
}

/// Within the connection's limit, streams are accepted and wait for their bodies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_streams_do_not_block_other_clients() {
    if ran_in_own_process() {
        return;
    }
    let settings = ServeSettings {
        // Nothing times out during this test.
        deadline: 10 * PATIENCE,
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    let growth = Growth::from_now();
    let mut open = Vec::new();
    for _ in 0..4 {
        let mut stream = connect(node.http.calls).await;
        let mut bytes: Vec<u8> = (0..250).flat_map(opened).collect();
        bytes.extend(frame(PING, 0, 0, b"all read"));
        stream.write_all(&bytes).await.unwrap();
        let mut received = Vec::new();
        until("all streams are open", async || {
            let _ = tokio::time::timeout(Duration::from_millis(20), stream.read_buf(&mut received))
                .await;
            let pong = (PING, ACK, &b"all read"[..]);
            frames(&received).contains(&pong)
        })
        .await;
        open.push(stream);
    }
    for _ in 0..20 {
        let served = tokio::time::timeout(PATIENCE, serves(&node)).await;
        assert!(served.is_ok(), "others wait for bodies that do not come");
    }
    growth.must_be_bounded();
}

/// The clients open no flow-control window, so the TCP connection itself never stalls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_many_responses_unread_is_disconnected() {
    if ran_in_own_process() {
        return;
    }
    let node = TestNode::serving(APP, quick()).await;
    serves(&node).await;
    let growth = Growth::from_now();
    let no_window = [[0, 4], [0, 0], [0, 0]].concat();
    let mut idle = Vec::new();
    for _ in 0..4 {
        let mut stream = connect_with(node.http.calls, &no_window).await;
        let asked: Vec<u8> = (0..250).flat_map(asked).collect();
        stream.write_all(&asked).await.unwrap();
        idle.push(stream);
    }
    let ends = idle.into_iter().map(|mut stream| {
        Box::pin(async move {
            let mut received = [0; 4096];
            while matches!(stream.read(&mut received).await, Ok(some) if some > 0) {}
        })
    });
    let closed = futures::future::select_all(ends);
    // A client that reads is refused briefly at most, and then the idle ones are closed to make
    // room.
    let asks = async {
        for n in 1_000..u32::MAX {
            node.http.query("long", "local", json!({ "n": n })).await;
        }
    };
    let closed = async {
        tokio::select! {
            _ = closed => {}
            () = asks => {}
        }
    };
    let closed = tokio::time::timeout(PATIENCE, closed).await;
    assert!(closed.is_ok(), "answers that nobody reads are kept");
    serves(&node).await;
    growth.must_be_bounded();
}
