//! Users who each watch their list on an HTTP/1.1 connection of their own.

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::host::TIMEOUT;
use crate::http::socket::Socket;

/// The users who connect at once.
const OPENING: usize = 256;
/// A node that has no memory for a watch for this long is full.
const FULL_AFTER: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(200);

pub struct Users {
    tenants: Vec<String>,
    sockets: Vec<Socket>,
}

impl Users {
    /// Opens watches as fast as the node admits them and until it is full, and waits for their results.
    pub async fn open(port: u16, tenants: &[String], count: usize) -> Result<Self> {
        let mut users = Self {
            tenants: tenants.to_vec(),
            sockets: Vec::new(),
        };
        let opening = stream::iter(0..count).map(|index| watch(port, users.name(index)));
        let mut opening = opening.buffered(OPENING);
        let mut sockets = Vec::new();
        while let Some(socket) = opening.next().await.transpose()?.flatten() {
            sockets.push(socket);
        }
        drop(opening);
        users.sockets = sockets;
        Ok(users)
    }

    pub fn count(&self) -> usize {
        self.sockets.len()
    }

    /// A user's tenant, and their number in it.
    pub fn name(&self, index: usize) -> (&str, usize) {
        let tenants = self.tenants.len();
        (&self.tenants[index % tenants], index / tenants)
    }

    /// Waits until a user has received an update with this text.
    pub async fn wait_for(&mut self, index: usize, text: &str) -> Result<()> {
        let update = timeout(TIMEOUT, read_update(&mut self.sockets[index], text));
        update.await.context("a watch did not receive its update")?
    }
}

/// Sends a request on a new connection, and returns that with the response's first line.
pub async fn post(port: u16, path: &str, body: &Value) -> Result<(Socket, Bytes)> {
    let (mut socket, body) = (Socket::connect(port).await?, body.to_string());
    let headers = "host: 127.0.0.1\r\ncontent-type: application/json\r\ncontent-length";
    let length = body.len();
    write!(
        socket.output,
        "POST {path} HTTP/1.1\r\n{headers}: {length}\r\n\r\n{body}"
    )?;
    socket.flush().await?;
    let status = socket.line().await?;
    Ok((socket, status))
}

async fn watch(port: u16, (tenant, user): (&str, usize)) -> Result<Option<Socket>> {
    let body = json!({ "queries": [{ "name": "list", "args": { "user": user } }] });
    let start = Instant::now();
    loop {
        let (mut socket, status) = post(port, &format!("/v1/p/{tenant}/watch"), &body).await?;
        if status.starts_with(b"HTTP/1.1 200") {
            read_update(&mut socket, "event: step").await?;
            return Ok(Some(socket));
        }
        let problem = socket.input.escape_ascii().to_string();
        if problem.contains("no memory for more watches") && start.elapsed() > FULL_AFTER {
            return Ok(None);
        }
        ensure!(
            status.starts_with(b"HTTP/1.1 429") && start.elapsed() < TIMEOUT,
            "watch {user} of {tenant} was refused: {problem}"
        );
        sleep(RETRY).await;
    }
}

/// Reads events until one has this text.
async fn read_update(socket: &mut Socket, text: &str) -> Result<()> {
    let mut event = String::new();
    loop {
        // Each chunk is its size, its data and an empty line. Only the data has a bare line feed.
        let line = socket.line().await?;
        let line = str::from_utf8(&line)?;
        if usize::from_str_radix(line, 16).is_err() {
            event += line;
        }
        if event.ends_with("\n\n") {
            ensure!(
                !event.contains("event: moved") && !event.contains("event: error"),
                "a watch ended: {event}"
            );
            if std::mem::take(&mut event).contains(text) {
                // Thousands of buffers would otherwise each keep the size of a list.
                socket.input = socket.input[..].into();
                return Ok(());
            }
        }
    }
}
