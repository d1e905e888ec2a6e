//! As on a real network, simulated messages between two hosts are reordered across connections, but
//! never within one.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use flower_sim::{
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

/// Messages sent, alternately on two connections.
const MESSAGES: u8 = 200;

/// The connection and number of each message, in arrival order.
fn arrivals(seed: u64) -> Vec<(u8, u8)> {
    entropy::with_seed(seed, || {
        let mut sim = Simulation::new(&Shape {
            seed,
            hosts: Vec::new(),
            limits: NodeLimits::default(),
            latency_ms: 5,
            disk_bytes: 1 << 20,
        });
        let received = Arc::new(Mutex::new(Vec::new()));
        let sink = received.clone();
        sim.spawn("server", async move {
            let listener = TcpListener::bind("0.0.0.0:9").await.unwrap();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let sink = sink.clone();
                tokio::spawn(async move {
                    let mut message = [0; 2];
                    while stream.read_exact(&mut message).await.is_ok() {
                        sink.lock().unwrap().push((message[0], message[1]));
                    }
                });
            }
        });
        sim.script(|_, _| async move {
            let mut connections = Vec::new();
            for _ in 0..2 {
                connections.push(TcpStream::connect("server:9").await.unwrap());
            }
            for number in 0..MESSAGES {
                let one = number % 2;
                let stream = &mut connections[usize::from(one)];
                stream.write_all(&[one, number]).await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        });
        std::mem::take(&mut *received.lock().unwrap())
    })
}

#[test]
fn messages_are_reordered_only_across_connections() {
    let received = arrivals(1);
    assert_eq!(received.len(), usize::from(MESSAGES), "none is lost");
    let mut last = BTreeMap::new();
    for (connection, number) in &received {
        let before = last.insert(*connection, *number);
        assert!(before < Some(*number), "in order on one connection");
    }
    let overtaken = received
        .windows(2)
        .filter(|pair| pair[0].1 > pair[1].1)
        .count();
    assert!(overtaken > 10, "only {overtaken} overtook others");
    assert_eq!(received, arrivals(1), "the seed determines the order");
}
