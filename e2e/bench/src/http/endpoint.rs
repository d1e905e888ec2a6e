//! A server at any address, with or without TLS.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use http::Uri;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::http2::Connection;

/// The address of an HTTP/2 server.
#[derive(Clone)]
pub struct Endpoint {
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
}

impl Endpoint {
    /// A loopback port without TLS.
    pub fn loopback(port: u16) -> Self {
        Self {
            host: "127.0.0.1".into(),
            port,
            tls: None,
        }
    }

    /// Parses a URL. An `https` server must have a certificate from a CA in `ca_file`.
    pub fn parse(url: &str, ca_file: Option<&Path>) -> Result<Self> {
        let invalid = || format!("invalid URL {url:?}; use http://HOST:PORT or https://HOST:PORT");
        let uri: Uri = url.parse().with_context(invalid)?;
        ensure!(uri.path() == "/", invalid());
        let tls = match uri.scheme_str() {
            Some("http") => None,
            Some("https") => {
                let file = ca_file.context("an https URL requires --ca-file")?;
                Some(connector(file).with_context(|| format!("cannot load {}", file.display()))?)
            }
            _ => bail!(invalid()),
        };
        Ok(Self {
            host: uri
                .host()
                .with_context(invalid)?
                .trim_matches(['[', ']'])
                .into(),
            port: uri.port_u16().with_context(invalid)?,
            tls,
        })
    }

    /// Opens a connection.
    pub async fn connect(&self) -> Result<Connection> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await;
        let stream = stream.with_context(|| format!("cannot connect to {self}"))?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => {
                Connection::over(tls.connect(self.host.clone().try_into()?, stream).await?).await
            }
            None => Connection::over(stream).await,
        }
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

fn connector(ca_file: &Path) -> Result<TlsConnector> {
    let mut roots = rustls::RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(ca_file)? {
        roots.add(certificate?)?;
    }
    ensure!(!roots.is_empty(), "the file contains no PEM certificate");
    let mut config = rustls::ClientConfig::builder_with_provider(
        rustls::crypto::aws_lc_rs::default_provider().into(),
    )
    .with_safe_default_protocol_versions()?
    .with_root_certificates(roots)
    .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".into()];
    Ok(Arc::new(config).into())
}
