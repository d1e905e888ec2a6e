//! HTTP/2, for Flower and for gRPC.

use anyhow::{Result, bail};
use bytes::Bytes;
use h2::RecvStream;
use http::{HeaderMap, Request, Response, StatusCode, response::Parts};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Route, socket};

/// A connection; it closes when its last clone and stream are dropped.
#[derive(Clone)]
pub struct Connection(h2::client::SendRequest<Bytes>);

impl Connection {
    /// Connects to a loopback port.
    pub async fn open(port: u16) -> Result<Self> {
        Self::over(socket::dial(port).await?).await
    }

    /// Starts HTTP/2 on an open stream.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self> {
        let (sender, connection) = h2::client::Builder::new()
            .initial_connection_window_size(16 << 20)
            .handshake(stream)
            .await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Sends a request and waits for the response headers.
    pub async fn start(
        &mut self,
        route: &Route,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<Response<RecvStream>> {
        let mut request = Request::new(());
        *request.method_mut() = route.method.clone();
        *request.uri_mut() = route.uri.clone();
        *request.headers_mut() = route.headers.clone();
        if let Some(key) = key {
            request
                .headers_mut()
                .insert("idempotency-key", key.parse()?);
        }
        std::future::poll_fn(|context| self.0.poll_ready(context)).await?;
        let (response, mut stream) = self.0.send_request(request, false)?;
        stream.send_data(body, true)?;
        Ok(response.await?)
    }

    /// Sends a request and reads its response.
    pub async fn send(
        &mut self,
        route: &Route,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes)> {
        let (head, body) = self.exchange(route, key, body).await?;
        Ok((head.status, body))
    }

    /// Like [`Self::send`], but also returns the headers.
    pub async fn exchange(
        &mut self,
        route: &Route,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<(Parts, Bytes)> {
        let (head, mut stream) = self.start(route, key, body).await?.into_parts();
        let mut body = chunk(&mut stream).await?.unwrap_or_default();
        while let Some(more) = chunk(&mut stream).await? {
            body = [body, more].concat().into();
        }
        check_grpc(stream.trailers().await?.as_ref().unwrap_or(&head.headers))?;
        Ok((head, body))
    }
}

/// The next part of a response body.
pub async fn chunk(stream: &mut RecvStream) -> Result<Option<Bytes>> {
    let data = stream.data().await.transpose()?;
    if let Some(data) = &data {
        stream.flow_control().release_capacity(data.len())?;
    }
    Ok(data)
}

/// gRPC reports errors with status 200, in the last block of headers.
fn check_grpc(headers: &HeaderMap) -> Result<()> {
    match headers.get("grpc-status") {
        Some(status) if status != "0" => {
            bail!("gRPC status {status:?}: {:?}", headers.get("grpc-message"))
        }
        _ => Ok(()),
    }
}
