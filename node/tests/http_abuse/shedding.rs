//! A port whose connections are all busy refuses calls instead of leaving them unanswered.

use std::io;

use super::*;

const CONNECTIONS: usize = 40;
/// A call that stays in progress until its body is sent. The node asks for that once it admits the call.
const HEAD: &str = "POST /v1/p/_/q/ping HTTP/1.1\r\nhost: localhost\r\n\
                    expect: 100-continue\r\ncontent-length: 2\r\n\r\n";

async fn is_admitted(stream: &mut TcpStream, request: &str) -> io::Result<bool> {
    stream.write_all(request.as_bytes()).await?;
    let mut received = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        let text = String::from_utf8_lossy(&received);
        let is_refused = text.contains("HTTP/1.1 429") && text.contains(r#""code":"overloaded""#);
        if is_refused || text.contains("100 Continue") {
            return Ok(!is_refused);
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Fills the port, then starts a second call on one connection after another.
async fn calls_before_a_refusal(at: SocketAddr) -> io::Result<Option<usize>> {
    let mut streams = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut stream = TcpStream::connect(at).await?;
        is_admitted(&mut stream, HEAD).await?;
        streams.push(stream);
    }
    for (calls, stream) in streams.iter_mut().rev().enumerate() {
        if !is_admitted(stream, &format!("{{}}{HEAD}")).await? {
            return Ok(Some(calls));
        }
    }
    Ok(None)
}

#[tokio::test]
async fn a_full_port_refuses_calls_beyond_a_callers_share() {
    let settings = ServeSettings {
        connections: CONNECTIONS,
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    // A pause of the machine can get a connection evicted, which spoils that attempt.
    let attempts = async {
        while !matches!(calls_before_a_refusal(node.http.calls).await, Ok(Some(22))) {
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    };
    let refused = tokio::time::timeout(PATIENCE, attempts).await;
    assert!(refused.is_ok(), "the 23rd call was never the first refusal");
}

#[tokio::test]
async fn a_full_queue_starts_shedding_before_the_port_is_full() {
    let node = TestNode::fresh(ServeSettings {
        queue: 0,
        ..quick()
    })
    .await;
    node.bootstrap(1).await.ok();
    let mut held = Vec::new();
    loop {
        let refused = node.http.mutate("add", "key", json!({})).await;
        assert_eq!(refused.problem(), (429, "overloaded".into()));
        let mut stream = TcpStream::connect(node.http.calls).await.unwrap();
        if !is_admitted(&mut stream, HEAD).await.unwrap() {
            break;
        }
        held.push(stream);
        assert!(held.len() < 200, "no query was refused");
    }
    // A call that arrives after a pause of the machine takes no slot.
    assert!(held.len() >= 86, "{} calls were admitted", held.len());
}
