//! HTTP client for the nodes' admin API. Every call has a timeout and none is retried. A call
//! without a response may have taken effect, which the next reconciliation observes.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use flower_api::{
    admin::{AdminApi, AdminError, Endpoint},
    transport::{AdminRequest, AdminResponse, AdminTransport, TimeoutClass},
};
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};

use crate::context::{Connect, Trust};

mod https;

/// Timeout for reads, which a healthy node serves immediately.
const READ: Duration = Duration::from_secs(2);
/// Timeout for changes, which wait for a commit.
const CHANGE: Duration = Duration::from_secs(10);
/// Timeout for a deployment, which may backfill indexes.
const DEPLOY: Duration = Duration::from_secs(60);
/// Maximum size of a response body.
const RESPONSE_BYTES: usize = 8 << 20;

/// Creates clients that share one connection pool.
#[derive(Clone)]
pub struct HttpConnect {
    client: Client<HttpConnector, Full<Bytes>>,
}

impl Default for HttpConnect {
    fn default() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(Duration::from_secs(1)));
        connector.set_nodelay(true);
        Self {
            client: Client::builder(TokioExecutor::new())
                .pool_idle_timeout(Duration::from_secs(30))
                .build(connector),
        }
    }
}

impl Connect for HttpConnect {
    fn connect(&self, tokens: &[String]) -> Arc<dyn AdminApi> {
        Arc::new(HttpAdmin {
            client: self.client.clone(),
            tokens: tokens.to_vec(),
            trust: None,
        })
    }
    fn connect_tls(&self, tokens: &[String], trust: Trust) -> Arc<dyn AdminApi> {
        Arc::new(HttpAdmin {
            client: self.client.clone(),
            tokens: tokens.to_vec(),
            trust: Some(trust),
        })
    }
    fn transport(
        &self,
        tokens: &[String],
        trust: Option<Trust>,
    ) -> Option<Arc<dyn AdminTransport>> {
        Some(Arc::new(HttpAdmin {
            client: self.client.clone(),
            tokens: tokens.to_vec(),
            trust,
        }))
    }
}

struct HttpAdmin {
    client: Client<HttpConnector, Full<Bytes>>,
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
        let body = request.body.map(Bytes::from);
        let mut response = None;
        for token in &self.tokens {
            let sent = self.send(at, request.path, body.clone(), token);
            let (status, text) = tokio::time::timeout(limit, sent)
                .await
                .unwrap_or_else(|_| {
                    Err(AdminError::Unreachable {
                        endpoint: at.0.clone(),
                        why: format!("no response within {} s", limit.as_secs()),
                    })
                })?;
            let refused = status == StatusCode::UNAUTHORIZED;
            response = Some(AdminResponse {
                status: status.as_u16(),
                body: text.into(),
            });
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
    async fn send(
        &self,
        at: &Endpoint,
        path: &str,
        body: Option<Bytes>,
        token: &str,
    ) -> Result<(StatusCode, Bytes), AdminError> {
        let unreachable = |why: String| AdminError::Unreachable {
            endpoint: at.0.clone(),
            why,
        };
        let method = if body.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", at.0))
            .header(header::AUTHORIZATION, format!("Bearer {token}"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body.unwrap_or_default()))
            .map_err(|error| unreachable(error.to_string()))?;
        let response = match self.trust.as_ref().filter(|_| at.0.starts_with("https:")) {
            Some(trust) => https::send(trust, request).await,
            None => self.client.request(request).await.map_err(Into::into),
        };
        let response = response.map_err(|error| unreachable(error.root_cause().to_string()))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES)
            .collect()
            .await
            .map_err(|error| unreachable(error.to_string()))?;
        Ok((status, body.to_bytes()))
    }
}
