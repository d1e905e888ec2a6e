//! Minimal HTTP clients. The driver shares the CPU with the servers, so it avoids pools and timers.

pub mod endpoint;
mod http1;
pub mod http2;
pub mod metrics;
pub mod socket;

use anyhow::Result;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};

use crate::host::TIMEOUT;
use socket::Socket;

/// Clients that share one HTTP/2 connection, for Flower and etcd alike.
pub const STREAMS_PER_CONNECTION: usize = 16;

/// The tokens of the nodes that have end users, and therefore need some. They listen on loopback.
pub const ADMIN_TOKEN: &str = "the-admin-token-of-the-benchmarks";
/// See [`ADMIN_TOKEN`].
pub const CLIENT_TOKEN: &str = "the-client-token-of-the-benchmarks";

/// An HTTP version.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Protocol {
    /// HTTP/1.1
    #[value(alias = "h1")]
    Http1,
    /// HTTP/2 without TLS
    #[value(alias = "h2")]
    H2c,
}

/// The constant part of a request, formatted once for both protocols.
pub struct Route {
    head: String,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
}

impl Route {
    /// A route on a loopback server.
    pub fn new(method: Method, path: &str, fields: &[(&'static str, &str)]) -> Self {
        let mut head = format!("{method} {path} HTTP/1.1\r\nhost: 127.0.0.1\r\n");
        let mut headers = HeaderMap::new();
        for (name, value) in fields {
            head += &format!("{name}: {value}\r\n");
            headers.insert(*name, HeaderValue::from_str(value).expect("a valid header"));
        }
        let uri = format!("http://127.0.0.1{path}")
            .parse()
            .expect("a valid path");
        Self {
            head,
            method,
            uri,
            headers,
        }
    }
}

/// A client with one request in flight.
pub enum Http {
    /// A connection of its own.
    Http1(Socket),
    /// A share of a connection.
    H2c(http2::Connection),
}

impl Http {
    /// Opens a connection.
    pub async fn connect(port: u16, protocol: Protocol) -> Result<Self> {
        Ok(match protocol {
            Protocol::Http1 => Self::Http1(Socket::connect(port).await?),
            Protocol::H2c => Self::H2c(http2::Connection::open(port).await?),
        })
    }

    /// Connects `count` clients.
    pub async fn connect_many(port: u16, protocol: Protocol, count: usize) -> Result<Vec<Self>> {
        let mut clients = Vec::new();
        for index in 0..count {
            clients.push(match clients.last() {
                Some(Self::H2c(shared)) if index % STREAMS_PER_CONNECTION != 0 => {
                    Self::H2c(shared.clone())
                }
                _ => Self::connect(port, protocol).await?,
            });
        }
        Ok(clients)
    }

    /// Sends a request with an optional idempotency key. Returns the body of a successful response.
    pub async fn send(&mut self, route: &Route, key: Option<&str>, body: Bytes) -> Result<Bytes> {
        let response = match self {
            Self::Http1(socket) => http1::send(socket, route, key, &body).await?,
            Self::H2c(connection) => connection.send(route, key, body).await?,
        };
        successful(route.uri.path(), response)
    }
}

/// The error for a complete response with an unsuccessful status.
#[derive(Debug)]
pub struct Rejected {
    path: String,
    status: StatusCode,
    body: Bytes,
}

impl Rejected {
    /// Whether the status is from 400 to 499.
    pub fn is_client_error(&self) -> bool {
        self.status.is_client_error()
    }

    /// Flower's error code, or else the status.
    pub fn code(&self) -> &str {
        #[derive(serde::Deserialize)]
        struct Problem<'a> {
            code: &'a str,
        }
        serde_json::from_slice(&self.body).map_or(self.status.as_str(), |Problem { code }| code)
    }
}

impl std::fmt::Display for Rejected {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = String::from_utf8_lossy(&self.body);
        write!(formatter, "{} returned {}: {text}", self.path, self.status)
    }
}

impl std::error::Error for Rejected {}

fn successful(path: &str, (status, body): (StatusCode, Bytes)) -> Result<Bytes> {
    if status.is_success() {
        return Ok(body);
    }
    let path = path.into();
    Err(Rejected { path, status, body }.into())
}

/// Sends one request on a new connection, and returns any response.
pub async fn exchange_once(
    port: u16,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<(StatusCode, Bytes)> {
    let bearer = format!("Bearer {ADMIN_TOKEN}");
    let mut headers = vec![("content-type", "application/json")];
    if path.starts_with("/v1/admin/") || path == "/metrics" {
        headers.push(("authorization", &bearer));
    }
    let route = Route::new(method, path, &headers);
    let mut socket = Socket::connect(port).await?;
    tokio::time::timeout(TIMEOUT, http1::send(&mut socket, &route, None, &body)).await?
}

/// Like [`exchange_once`], but returns the body of a successful response.
pub async fn once(port: u16, method: Method, path: &str, body: String) -> Result<Bytes> {
    successful(path, exchange_once(port, method, path, body.into()).await?)
}

#[cfg(test)]
mod tests {
    use axum::{Router, body::Body, routing::post};

    use super::*;

    #[tokio::test]
    async fn both_protocols_read_whole_bodies_and_report_errors() -> Result<()> {
        let twice = async |body: Bytes| {
            Body::from_stream(futures::stream::iter([body.clone(), body].map(anyhow::Ok)))
        };
        let router = Router::new()
            .route("/sized", post(async |body: Bytes| body))
            .route("/chunked", post(twice))
            .route("/grpc", post(async || [("grpc-status", "14")]));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        tokio::spawn(axum::serve(listener, router).into_future());
        let route = |path| Route::new(Method::POST, path, &[]);
        let body = Bytes::from("0123456789".repeat(10_000));
        for protocol in [Protocol::Http1, Protocol::H2c] {
            let mut client = Http::connect(port, protocol).await?;
            assert_eq!(
                client.send(&route("/chunked"), None, body.clone()).await?,
                body.repeat(2)
            );
            assert_eq!(
                client
                    .send(&route("/sized"), Some("k"), body.clone())
                    .await?,
                body
            );
            let missing = client.send(&route("/missing"), None, Bytes::new()).await;
            assert!(missing.unwrap_err().to_string().contains("404"));
        }
        let mut client = Http::connect(port, Protocol::H2c).await?;
        let refused = client.send(&route("/grpc"), None, Bytes::new()).await;
        assert!(refused.unwrap_err().to_string().contains("gRPC"));
        Ok(())
    }
}
