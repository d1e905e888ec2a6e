//! Reads and writes tables through the admin API. Every request here is safe to retry.

use std::time::Duration;

use bytes::Bytes;
use flower_api::{
    admin::{ActiveDeployment, AdminError, Endpoint, path},
    manifest::Table,
    partitions::path::scoped,
    plain,
    transport::AdminResponse,
    wire::{ReadClass, code, header},
};
use http::{Method, StatusCode};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error},
};
use serde_json::{Map, Value, json, value::RawValue};

use crate::{
    Failure, PartitionTarget,
    admin_client::unreachable,
    client::{Api, BufferedResponse},
    progress::with_spinner,
};

/// The time limit of one attempt; the node's own deadline is shorter.
const ATTEMPT: Duration = Duration::from_secs(15);
/// How long the first request is retried, so that a wrong address is reported soon.
const REACH: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(250);

/// One partition of a cluster.
pub(crate) struct Remote {
    api: Api,
    at: Endpoint,
    partition: String,
    timeout: Duration,
}

/// A request for a page of rows.
#[derive(Serialize)]
pub(super) struct PageRequest<'a> {
    pub table: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    pub size: u64,
    pub desc: bool,
    #[serde(rename = "where", skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Value>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Page {
    #[serde(deserialize_with = "rows")]
    pub rows: Vec<Map<String, Value>>,
    pub cursor: Option<String>,
}

/// Parses each row on its own and as the node does, so that every stored row can be read.
fn rows<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Map<String, Value>>, D::Error> {
    let rows = Vec::<&RawValue>::deserialize(from)?;
    let parse = |row: &RawValue| plain::object(row.get()).map_err(D::Error::custom);
    rows.into_iter().map(parse).collect()
}

/// The outcome of an insertion.
pub(super) struct Inserted {
    pub revision: u64,
    pub ids: Vec<String>,
}

/// The stored outcome of a write.
#[derive(Deserialize)]
pub(super) struct Receipt {
    pub revision: u64,
    /// The ids of the written rows; absent if the write was rejected or rolled back.
    pub result: Option<Vec<String>>,
}

/// The code of the error, if the node sent one.
pub(super) fn error_code(error: &AdminError) -> &str {
    match error {
        AdminError::Refused(problem) => &problem.code,
        _ => "",
    }
}

/// The arguments that insert rows, given as JSON text.
pub(super) fn insertion<'a>(table: &str, rows: impl Iterator<Item = &'a str>) -> Bytes {
    let mut text = format!(r#"{{"table":{},"writes":["#, json!(table));
    for (at, row) in rows.enumerate() {
        let comma = if at > 0 { "," } else { "" };
        text.extend([comma, r#"{"op":"insert","row":"#, row, "}"]);
    }
    (text + "]}").into()
}

/// Finds one of the application's tables.
pub(super) fn declared<'a>(
    deployment: &'a ActiveDeployment,
    name: &str,
) -> Result<&'a Table, Failure> {
    let tables = &deployment.manifest.tables;
    let is_visible = |name: &&str| !name.starts_with("__");
    let found = tables.get(name).filter(|_| is_visible(&name));
    found.ok_or_else(|| {
        let names = Vec::from_iter(tables.keys().map(String::as_str).filter(is_visible));
        Failure::refused(match names.is_empty() {
            true => "the application declares no tables".to_owned(),
            false => format!("unknown table '{name}'; use one of {}", names.join(", ")),
        })
    })
}

impl Remote {
    pub fn new(target: &PartitionTarget) -> Result<Self, Failure> {
        let (client, at) = target.client()?;
        Ok(Self {
            api: client.api(&at)?,
            at,
            partition: target.partition(),
            timeout: Duration::from_secs(60),
        })
    }

    /// Sets how long each request is retried.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub fn partition(&self) -> &str {
        &self.partition
    }

    pub async fn deployment(&self) -> Result<ActiveDeployment, Failure> {
        let path = scoped(&self.partition, path::DEPLOYMENT);
        let request = self.send(&path, &[], None, REACH);
        let response = with_spinner("querying the node", request).await?;
        self.decode::<Option<_>>(&response)?.ok_or_else(|| {
            Failure::refused("no application is deployed; deploy one with `flower deploy`")
        })
    }

    /// The declaration of one of the application's tables.
    pub(super) async fn table(&self, name: &str) -> Result<Table, Failure> {
        declared(&self.deployment().await?, name).cloned()
    }

    /// Reads a page, and lowers `request.size` until it fits the node's limits.
    pub(super) async fn page(
        &self,
        request: &mut PageRequest<'_>,
        read: ReadClass,
    ) -> Result<Page, AdminError> {
        let path = self.call_path("q/__tables.page");
        let headers = [(header::READ, read.to_string())];
        loop {
            let body = Some(json!(request).to_string().into());
            match self.send(&path, &headers, body, self.timeout).await {
                Err(error)
                    if request.size > 1
                        && [code::TOO_LARGE, code::BUDGET].contains(&error_code(&error)) =>
                {
                    request.size /= 2;
                }
                response => return self.decode(&response?),
            }
        }
    }

    /// Sends an [`insertion`] as one mutation.
    pub(super) async fn insert(&self, insertion: Bytes, key: &str) -> Result<Inserted, AdminError> {
        let body = Some(insertion);
        let path = self.call_path("m/__tables.write");
        let headers = [(header::IDEMPOTENCY_KEY, key.to_owned())];
        let response = self.send(&path, &headers, body, self.timeout).await?;
        let revision = response
            .header(header::REVISION)
            .and_then(|r| r.parse().ok());
        Ok(Inserted {
            revision: revision.ok_or_else(|| self.garbled("the revision header is missing"))?,
            ids: self.decode(&response)?,
        })
    }

    /// Deletes rows in one mutation.
    pub(super) async fn delete(
        &self,
        table: &str,
        ids: &[String],
        key: &str,
    ) -> Result<(), AdminError> {
        let writes = Vec::from_iter(ids.iter().map(|id| json!({ "op": "delete", "id": id })));
        let body = json!({ "table": table, "writes": writes }).to_string();
        let path = self.call_path("m/__tables.write");
        let headers = [(header::IDEMPOTENCY_KEY, key.to_owned())];
        let sending = self.send(&path, &headers, Some(body.into()), self.timeout);
        sending.await.map(drop)
    }

    /// Looks up a receipt, waiting for a write that is still running.
    pub(super) async fn receipt(&self, key: &str) -> Result<Option<Receipt>, AdminError> {
        let path = self.call_path(&format!("receipts/{key}"));
        loop {
            match self.send(&path, &[], None, self.timeout).await {
                Err(error) if error_code(&error) == code::UNKNOWN_RECEIPT => return Ok(None),
                Ok(response) if response.status == StatusCode::ACCEPTED => {
                    tokio::time::sleep(PAUSE).await;
                }
                response => return self.decode(&response?).map(Some),
            }
        }
    }

    fn call_path(&self, route: &str) -> String {
        format!("/v1/admin/call/v1/p/{}/{route}", self.partition)
    }

    async fn send(
        &self,
        path: &str,
        headers: &[(&'static str, String)],
        body: Option<Bytes>,
        timeout: Duration,
    ) -> Result<BufferedResponse, AdminError> {
        let method = body.as_ref().map_or(Method::GET, |_| Method::POST);
        let body = body.unwrap_or_default();
        let attempt = || async {
            let attempt = self
                .api
                .send(method.clone(), path, headers, body.clone(), ATTEMPT);
            let response = attempt.await.map_err(|why| unreachable(&self.at, why))?;
            if response.status.is_success() {
                return Ok(response);
            }
            let (status, body) = (response.status.as_u16(), response.body.into());
            Err(AdminResponse { status, body }.refusal(&self.at))
        };
        crate::poll::retrying(timeout, timeout, attempt).await
    }

    fn decode<T: DeserializeOwned>(&self, response: &BufferedResponse) -> Result<T, AdminError> {
        serde_json::from_slice(&response.body).map_err(|e| self.garbled(e))
    }

    fn garbled(&self, why: impl ToString) -> AdminError {
        AdminError::Garbled {
            endpoint: self.at.0.clone(),
            why: why.to_string(),
        }
    }
}
