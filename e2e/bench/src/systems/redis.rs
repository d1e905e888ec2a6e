//! One Redis server without persistence, as the reference for memory use.

use std::fmt::Write;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;

use super::{Group, System};
use crate::host::{free_port, process};
use crate::http::socket::Socket;
use crate::options::Options;
use crate::workload::{Call, Operation};

/// Starts the server.
pub async fn start(options: &Options) -> Result<Group> {
    let mut group = Group::empty(System::Redis, options)?;
    let port = free_port()?;
    let mut command = process::command(&options.redis);
    command.args([
        "--bind",
        "127.0.0.1",
        "--port",
        &port.to_string(),
        "--save",
        "",
        "--dir",
    ]);
    command.arg(group.directory.path());
    group.add(command, port).await?;
    Ok(group)
}

fn enqueue(socket: &mut Socket, words: &[&str]) -> Result<()> {
    write!(socket.output, "*{}\r\n", words.len())?;
    for word in words {
        write!(socket.output, "${}\r\n{word}\r\n", word.len())?;
    }
    Ok(())
}

async fn reply(socket: &mut Socket) -> Result<Bytes> {
    let line = socket.line().await?;
    match &line[..] {
        [b'+' | b':', ..] => Ok(line.slice(1..)),
        // No value of the workload contains a line break.
        [b'$', b'0'..=b'9', ..] => socket.line().await,
        _ => bail!("Redis returned {line:?}"),
    }
}

/// Loads values or counters and returns the number of stored keys.
pub async fn fill(port: u16, keys: u32, counters: bool) -> Result<u32> {
    let socket = &mut Socket::connect(port).await?;
    for from in (0..keys).step_by(1000) {
        let batch = from..keys.min(from + 1000);
        for index in batch.clone() {
            let Call { key, value, .. } = Call::new(Operation::Read, index);
            if counters {
                enqueue(socket, &["INCR", &key])?;
            } else {
                enqueue(socket, &["SET", &key, &value])?;
            }
        }
        socket.flush().await?;
        for _ in batch {
            reply(socket).await?;
        }
    }
    enqueue(socket, &["DBSIZE"])?;
    socket.flush().await?;
    Ok(str::from_utf8(&reply(socket).await?)?.parse()?)
}

/// Looks up a key.
pub async fn call(socket: &mut Socket, call: &Call) -> Result<()> {
    ensure!(
        call.operation != Operation::Write,
        "Redis is measured only on reads"
    );
    enqueue(socket, &["GET", &call.key])?;
    socket.flush().await?;
    call.check(&reply(socket).await?)
}
