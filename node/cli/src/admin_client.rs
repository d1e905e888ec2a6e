//! The CLI's admin API client. Each call makes one attempt with a timeout, and the caller handles
//! retries.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use flower_api::{
    admin::{AdminError, Endpoint, path},
    export::{Import, Imported},
    logs,
    partitions::path::scoped,
    request::Request,
    requests,
    transport::{AdminRequest, AdminResponse, AdminTransport, TimeoutClass},
    wire::ReadClass,
};
use flower_engine::partition::Partition;
use http::Method;

use crate::client::{Api, BufferedResponse, Chunks, Connector, NoAnswer};

/// The timeout for reads, which do not wait on the server.
const READ_LIMIT: Duration = Duration::from_secs(2);
/// The timeout for changes, which wait for the group.
const CHANGE_LIMIT: Duration = Duration::from_secs(15);
/// The timeout for deployments, which may backfill, and stops, which transfer leadership.
const LONG_LIMIT: Duration = Duration::from_secs(60);

/// A call's timeout, shared by the CLI and the simulator.
pub fn limit(timeout_class: TimeoutClass) -> Duration {
    match timeout_class {
        TimeoutClass::Read => READ_LIMIT,
        TimeoutClass::Change => CHANGE_LIMIT,
        TimeoutClass::Long => LONG_LIMIT,
    }
}

/// Calls admin APIs with one token.
#[derive(Clone, Default)]
pub struct AdminClient {
    token: Option<String>,
    connector: Connector,
    partition: Option<Partition>,
}

/// Omits the token.
impl std::fmt::Debug for AdminClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AdminClient").finish_non_exhaustive()
    }
}

impl AdminClient {
    /// Calls with `token`, if there is one.
    pub fn new(token: Option<String>, connector: Connector) -> Self {
        Self {
            token,
            connector,
            partition: None,
        }
    }

    /// Applies exports, imports, explanations and job commands to a partition.
    #[must_use]
    pub fn in_partition(self, partition: Option<Partition>) -> Self {
        Self { partition, ..self }
    }

    fn path(&self, path: &str) -> String {
        match &self.partition {
            Some(partition) => scoped(partition.name(), path),
            None => path.to_owned(),
        }
    }

    /// The calls on all nodes that match a filter.
    pub(crate) async fn logs(
        &self,
        at: &Endpoint,
        filter: &logs::Filter,
    ) -> Result<logs::Page, AdminError> {
        let path = filter.path();
        let api = self.api(at)?;
        let sent = api
            .send(Method::GET, &path, &[], Bytes::new(), CHANGE_LIMIT)
            .await;
        whole(sent.map_err(|why| unreachable(at, why))?).decoded(at)
    }

    /// Opens an export with these query parameters.
    pub(crate) async fn export(
        &self,
        at: &Endpoint,
        parameters: &str,
        read: ReadClass,
    ) -> Result<Chunks, AdminError> {
        let read = read.to_string().replace(' ', "").replace(';', "%3B");
        let path = format!("{}?{parameters}&read={read}", self.path(path::EXPORT));
        let api = self.api(at)?;
        let opened = api.open(Method::GET, &path, &[], Bytes::new(), LONG_LIMIT);
        match opened.await.map_err(|why| unreachable(at, why))? {
            Ok(chunks) => Ok(chunks),
            Err(response) => Err(whole(response).refusal(at)),
        }
    }

    /// Runs an import step with these lines.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn import(
        &self,
        at: &Endpoint,
        call: &Import,
        lines: &str,
    ) -> Result<Imported, AdminError> {
        let mut request = requests::Import.encode(at, call)?;
        if let Some(body) = &mut request.body {
            body.push(b'\n');
            body.extend_from_slice(lines.as_bytes());
        }
        self.exchange(at, request).await?.decoded(at)
    }

    pub(super) fn api(&self, at: &Endpoint) -> Result<Api, AdminError> {
        Api::new(&at.0, self.token.as_deref(), &self.connector).map_err(|bad| {
            AdminError::Unreachable {
                endpoint: at.0.clone(),
                why: bad.to_string(),
            }
        })
    }
}

#[async_trait]
impl AdminTransport for AdminClient {
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let method = match request.body {
            Some(_) => Method::POST,
            None => Method::GET,
        };
        let path = self.path(&request.target());
        let body = request.body.unwrap_or_default().into();
        let limit = limit(request.patience);
        let api = self.api(at)?;
        let sent = api.send(method, &path, &[], body, limit).await;
        sent.map(whole).map_err(|why| unreachable(at, why))
    }
}

fn whole(response: BufferedResponse) -> AdminResponse {
    AdminResponse {
        status: response.status.as_u16(),
        body: response.body.into(),
    }
}

pub(super) fn unreachable(at: &Endpoint, why: NoAnswer) -> AdminError {
    let (NoAnswer::NotSent { why, .. } | NoAnswer::Lost { why, .. }) = why;
    AdminError::Unreachable {
        endpoint: at.0.clone(),
        why,
    }
}
