//! HTTP client for the nodes' admin API. Every call has a timeout and none is retried. A call
//! without a response may have taken effect, which the next reconciliation observes.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use flower_api::{
    admin::{AdminError, Endpoint},
    transport::{AdminRequest, AdminResponse, AdminTransport, TimeoutClass},
};
use reqwest::{Certificate, Client, ClientBuilder, StatusCode, header, redirect, retry};

use crate::context::{Connect, Trust};

/// Timeout for reads, which a healthy node serves immediately.
const READ: Duration = Duration::from_secs(2);
/// Timeout for changes, which wait for a commit.
const CHANGE: Duration = Duration::from_secs(10);
/// Timeout for a deployment, which may backfill indexes.
const DEPLOY: Duration = Duration::from_secs(60);
/// Maximum size of a response body.
const RESPONSE_BYTES: usize = 8 << 20;

/// Creates clients that share one pool of plaintext connections.
#[derive(Clone)]
pub struct HttpConnect {
    plaintext: Client,
}

impl HttpConnect {
    /// Creates the pool.
    ///
    /// # Errors
    /// If the HTTP client cannot be set up.
    pub fn new() -> Result<Self> {
        let plaintext = builder(Vec::new())
            .connect_timeout(Duration::from_secs(1))
            .pool_idle_timeout(Duration::from_secs(30))
            .build()
            .context("cannot set up the HTTP client for the nodes")?;
        Ok(Self { plaintext })
    }
}

impl Connect for HttpConnect {
    fn connect(&self, tokens: &[String], trust: Option<Trust>) -> Arc<dyn AdminTransport> {
        Arc::new(HttpAdmin {
            plaintext: self.plaintext.clone(),
            tokens: tokens.to_vec(),
            trust,
        })
    }
}

/// A client that trusts only `roots`, and sends each request once and to its own address only.
fn builder(roots: Vec<Certificate>) -> ClientBuilder {
    Client::builder()
        .http1_only()
        .no_proxy()
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .tls_certs_only(roots)
}

struct HttpAdmin {
    plaintext: Client,
    tokens: Vec<String>,
    trust: Option<Trust>,
}

#[async_trait]
impl AdminTransport for HttpAdmin {
    /// While tokens are being rotated a node may know only an older one, so each is tried in
    /// turn.
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let limit = match request.patience {
            TimeoutClass::Read => READ,
            TimeoutClass::Change => CHANGE,
            TimeoutClass::Long => DEPLOY,
        };
        let mut response = None;
        for token in &self.tokens {
            let received = tokio::time::timeout(limit, self.send(at, &request, token))
                .await
                .map_err(|_| format!("no response within {} s", limit.as_secs()))
                .and_then(|sent| sent.map_err(|error| error.root_cause().to_string()))
                .map_err(|why| AdminError::Unreachable {
                    endpoint: at.0.clone(),
                    why,
                })?;
            let refused = received.status == StatusCode::UNAUTHORIZED.as_u16();
            response = Some(received);
            if !refused {
                break;
            }
        }
        response.ok_or_else(|| AdminError::Garbled {
            endpoint: at.0.clone(),
            why: "no admin token is configured".to_owned(),
        })
    }
}

impl HttpAdmin {
    /// The client and the base URL for an endpoint. Each HTTPS request has its own connection, so
    /// that every call checks the current certificate.
    fn route(&self, at: &Endpoint) -> Result<(Client, String)> {
        let Some(address) = at.0.strip_prefix("https://") else {
            return Ok((self.plaintext.clone(), at.0.clone()));
        };
        let trust = self.trust.as_ref().context("the cluster's CA is unknown")?;
        let address: SocketAddr = address.parse()?;
        let client = builder(Certificate::from_pem_bundle(trust.ca_bundle.as_bytes())?)
            .resolve(&trust.server_name, address)
            .build()?;
        Ok((
            client,
            format!("https://{}:{}", trust.server_name, address.port()),
        ))
    }

    async fn send(
        &self,
        at: &Endpoint,
        request: &AdminRequest,
        token: &str,
    ) -> Result<AdminResponse> {
        let (client, base) = self.route(at)?;
        let url = format!("{base}{}", request.target());
        let builder = match &request.body {
            Some(body) => client.post(url).body(body.clone()),
            None => client.get(url),
        };
        let mut response = builder
            .bearer_auth(token)
            .header(header::CONTENT_TYPE, "application/json")
            .send()
            .await?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            ensure!(
                body.len() + chunk.len() <= RESPONSE_BYTES,
                "the response is larger than {} MiB",
                RESPONSE_BYTES >> 20
            );
            body.extend_from_slice(&chunk);
        }
        let status = response.status().as_u16();
        Ok(AdminResponse { status, body })
    }
}
