//! One HTTPS request on its own connection, so that every call checks the current certificate.

use std::sync::Arc;

use anyhow::{Context, Result};
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::{
    body::{Bytes, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::{context::Trust, pki::verify};

pub(super) async fn send(
    trust: &Trust,
    mut request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>> {
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(verify::roots(&trust.ca_bundle)?)
            .with_no_client_auth();
    let address = request.uri().authority().context("no address")?.to_string();
    let socket = TcpStream::connect(&address).await?;
    socket.set_nodelay(true)?;
    let stream = TlsConnector::from(Arc::new(config))
        .connect(trust.server_name.clone().try_into()?, socket)
        .await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Ends once the response has been read or dropped.
    tokio::spawn(connection);
    *request.uri_mut() = request.uri().path().parse()?;
    request.headers_mut().insert(header::HOST, address.parse()?);
    Ok(sender.send_request(request).await?)
}
