//! Calls to the admin API of a node on loopback.

use anyhow::Result;
use async_trait::async_trait;
use flower_api::admin::{AdminError, Endpoint};
use flower_api::report::Report;
use flower_api::request::Request as _;
use flower_api::requests;
use flower_api::transport::{AdminRequest, AdminResponse, AdminTransport};
use http::Method;
use serde_json::Value;

use crate::http::{exchange_once, once};

/// The transport for an [`endpoint`].
pub struct Loopback;

/// The admin API at a loopback port.
pub fn endpoint(port: u16) -> Endpoint {
    Endpoint(format!("http://127.0.0.1:{port}"))
}

#[async_trait]
impl AdminTransport for Loopback {
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let response = async {
            let port = at.0.rsplit(':').next().unwrap_or_default().parse()?;
            let method = request.body.as_ref().map_or(Method::GET, |_| Method::POST);
            exchange_once(
                port,
                method,
                &request.target(),
                request.body.unwrap_or_default(),
            )
            .await
        };
        let (status, body) = response.await.map_err(|error| AdminError::Unreachable {
            endpoint: at.0.clone(),
            why: format!("{error:#}"),
        })?;
        Ok(AdminResponse {
            status: status.as_u16(),
            body: body.into(),
        })
    }
}

/// A node's report.
pub async fn report(port: u16) -> Result<Report> {
    Ok(requests::GetReport
        .send(&Loopback, &endpoint(port), &())
        .await?)
}

/// Posts to `/v1/admin/{action}`.
pub async fn post(port: u16, action: &str, body: &Value) -> Result<Value> {
    let path = format!("/v1/admin/{action}");
    let response = once(port, Method::POST, &path, body.to_string()).await?;
    Ok(serde_json::from_slice(&response)?)
}

/// Makes a node write its state file.
pub async fn checkpoint(port: u16) -> Result<()> {
    once(port, Method::POST, "/v1/admin/checkpoint", String::new()).await?;
    Ok(())
}
