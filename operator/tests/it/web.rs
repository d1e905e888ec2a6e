//! The port for probes and metrics, which any pod in the cluster can reach.

use std::{
    io::{ErrorKind, Read},
    sync::{Arc, mpsc},
    time::Duration,
};

use flower_operator::runtime::web::{self, Health};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

use super::support::test_env::TestEnv;

#[tokio::test(start_paused = true)]
async fn probes_are_answered_despite_many_unfinished_requests() {
    // A blocking task stops the paused clock, so that no connection times out before the probe.
    let (resume, stopped) = mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || stopped.recv());
    let env = TestEnv::new(json!({}));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    let stop = CancellationToken::new();
    let serving = tokio::spawn(web::serve(
        listener,
        Arc::clone(&env.ctx),
        Arc::new(Health::default()),
        stop.clone(),
    ));
    let begin = async |text: &str| {
        let mut stream = TcpStream::connect(address).await.expect("a connection");
        let sent = stream.write_all(text.as_bytes()).await;
        sent.expect("a connection that is open");
        stream
    };
    let mut crowd = Vec::new();
    for _ in 0..100 {
        crowd.push(begin("GET /healthz HTTP/1.1\r\nhost: ").await);
    }
    let mut probe = begin("GET /healthz HTTP/1.1\r\nhost: operator\r\n\r\n").await;
    let mut response = String::new();
    let read = probe.read_to_string(&mut response).await;
    read.expect("an answer");
    assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
    drop(resume);
    let minute = Duration::from_secs(60);
    sleep(minute).await;
    for stream in crowd {
        // The connection must close, with or without a response.
        let mut stream = stream.into_std().expect("a socket");
        stream.set_nonblocking(false).expect("a socket");
        stream.set_read_timeout(Some(minute)).expect("a socket");
        let end = stream.read_to_end(&mut Vec::new());
        let open = end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        assert!(!open, "a connection is still open");
    }
    stop.cancel();
    serving.await.expect("without a panic");
}
