//! Passes an admin request on to other nodes.

use bytes::Bytes;
use flower_api::{errors, wire::Problem};
use flower_runtime::env::Mono;
use http::{HeaderValue, Method, header};
use http_body_util::Full;
use serde_json::Value;

use crate::service::Service;

/// Calls other nodes with the caller's own credentials.
pub(crate) struct Relay<'a> {
    pub node: &'a Service,
    pub authorization: Option<HeaderValue>,
    pub deadline: Mono,
}

impl Relay<'_> {
    pub async fn send(
        &self,
        method: Method,
        address: &str,
        path: &str,
        body: Bytes,
    ) -> Result<Value, Box<Problem>> {
        let silent = || {
            let detail = format!("{address} does not respond; check that the node is running");
            Box::new(errors::TIMEOUT.problem(detail).retryable())
        };
        let mut request = http::Request::builder()
            .method(method)
            .uri(format!("http://{address}{path}"));
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(body)).map_err(|_| silent())?;
        let response = self
            .node
            .cluster
            .groups
            .forwarder
            .send(request, self.deadline);
        let response = response.await.map_err(|_| silent())?;
        match response.status.is_success() {
            true => serde_json::from_slice(&response.body).map_err(|_| silent()),
            false => Err(serde_json::from_slice(&response.body).unwrap_or_else(|_| silent())),
        }
    }
}
