//! Loopback ports for tests that run in many processes at once.
//!
//! Ports come in blocks. A process owns a block while it listens on the block's first port, so no
//! other test takes the address of a stopped node. The blocks lie above the ports that the SDK's
//! test helper picks, and below Kubernetes node ports and ephemeral ports. `ports.mjs` does the
//! same for JavaScript.

use std::{
    hash::{BuildHasher, RandomState},
    net::TcpListener,
    ops::Range,
    sync::Mutex,
};

const FIRST_PORT: u16 = 20_020;
const BLOCK_SIZE: u16 = 20;
const BLOCKS: u16 = 499;

/// The first of three consecutive free ports (client, peer and admin), which no other test takes
/// until this process exits.
pub fn reserve_ports() -> u16 {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().unwrap();
    if unused.len() < 3 {
        *unused = reserve_block();
    }
    unused.start += 3;
    unused.start - 3
}

fn reserve_block() -> Range<u16> {
    let listen = |port| TcpListener::bind(("127.0.0.1", port));
    // A random start makes it unlikely that the clients of a finished test reach the next one.
    let start = RandomState::new().hash_one(()) as u16 % BLOCKS;
    for block in (start..BLOCKS).chain(0..start) {
        let first = FIRST_PORT + BLOCK_SIZE * block;
        let ports = first + 1..first + BLOCK_SIZE;
        if let Ok(lock) = listen(first)
            && ports.clone().all(|port| listen(port).is_ok())
        {
            std::mem::forget(lock);
            return ports;
        }
    }
    panic!("no block of ports is free");
}
