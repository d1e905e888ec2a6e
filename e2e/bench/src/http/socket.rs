//! A buffered loopback connection.

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Connects to a loopback port with Nagle's algorithm off.
pub async fn dial(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect((std::net::Ipv4Addr::LOCALHOST, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A connection with reusable buffers.
pub struct Socket {
    stream: TcpStream,
    /// Received bytes that are not yet parsed.
    pub input: BytesMut,
    /// Bytes for the next [`Self::flush`].
    pub output: BytesMut,
    /// Whether the server has announced that it will close the connection.
    pub closing: bool,
}

impl Socket {
    /// Connects to a loopback port.
    pub async fn connect(port: u16) -> Result<Self> {
        Ok(Self {
            stream: dial(port).await?,
            input: BytesMut::with_capacity(4096),
            output: BytesMut::new(),
            closing: false,
        })
    }

    /// Whether an idle connection is still open, as far as is known without waiting.
    pub fn is_reusable(&self) -> bool {
        let is_silent = |error: std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        !self.closing && self.stream.try_read(&mut [0]).is_err_and(is_silent)
    }

    /// Sends the output buffer.
    pub async fn flush(&mut self) -> Result<()> {
        let written = self.stream.write_all(&self.output).await;
        self.output.clear();
        Ok(written?)
    }

    /// Receives at least one more byte.
    pub async fn fill(&mut self) -> Result<()> {
        self.input.reserve(2048);
        let count = self.stream.read_buf(&mut self.input).await?;
        ensure!(count > 0, "the server closed the connection");
        Ok(())
    }

    /// The next `length` bytes.
    pub async fn take(&mut self, length: usize) -> Result<Bytes> {
        while self.input.len() < length {
            self.fill().await?;
        }
        Ok(self.input.split_to(length).freeze())
    }

    /// The next line, without its CRLF.
    pub async fn line(&mut self) -> Result<Bytes> {
        loop {
            if let Some(end) = self.input.windows(2).position(|pair| pair == b"\r\n") {
                return Ok(self.take(end + 2).await?.slice(..end));
            }
            self.fill().await?;
        }
    }
}
