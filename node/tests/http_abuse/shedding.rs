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
async fn a_full_port_refuses_calls_beyond_a_partitions_share() {
    let settings = ServeSettings {
        connections: CONNECTIONS,
        ..quick()
    };
    let node = TestNode::serving(APP, settings).await;
    // A pause of the machine can get a connection evicted, which spoils that attempt.
    let attempts = async {
        while !matches!(calls_before_a_refusal(node.http.calls).await, Ok(Some(32))) {
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    };
    let refused = tokio::time::timeout(PATIENCE, attempts).await;
    assert!(refused.is_ok(), "the 33rd call was never the first refusal");
}
