//! Admin API client over the simulated network, as the operator uses it.

use async_trait::async_trait;
use flower_api::{
    admin::{AdminError, Endpoint},
    transport::{AdminRequest, AdminResponse, AdminTransport},
};
use flower_cli::admin_client::limit;
use http::Method;

use crate::http::Http;

/// Calls admin APIs.
#[derive(Clone)]
pub struct SimAdmin(pub Http);

#[async_trait]
impl AdminTransport for SimAdmin {
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let authority = at.0.trim_start_matches("http://");
        let method = match request.body {
            Some(_) => Method::POST,
            None => Method::GET,
        };
        let (limit, target) = (limit(request.patience), request.target());
        let body = request.body.unwrap_or_default();
        let sent = self.0.send(authority, method, &target, &[], body, limit);
        let response = sent.await.map_err(|why| AdminError::Unreachable {
            endpoint: at.0.clone(),
            why: format!("{why:?}"),
        })?;
        Ok(AdminResponse {
            status: response.status.as_u16(),
            body: response.body.into(),
        })
    }
}
