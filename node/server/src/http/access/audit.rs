//! The audit log: a line for each request, with names and ids but no arguments or row contents.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use axum::response::Response;
use flower_api::plain::wrapped;
use flower_group::users::grants::Grant;
use flower_runtime::{log::AUDIT, net::token_bucket::TokenBucket};
use http::{Method, StatusCode, Uri};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::http::wire::names;

/// The lines per second for requests without a valid token.
const UNAUTHENTICATED_RATE: u64 = 10;
/// The most names or ids in one field.
const MAX_ITEMS: usize = 1_000;
const ITEM_CHARS: usize = 128;
const PATH_CHARS: usize = 512;

fn clip(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}

/// The names or ids in one field.
#[derive(Default)]
pub(crate) struct Items {
    listed: BTreeSet<String>,
    omitted: usize,
}

impl Items {
    pub fn add<'a>(&mut self, items: impl IntoIterator<Item = &'a str>) {
        for item in items {
            if self.listed.len() < MAX_ITEMS {
                self.listed.insert(clip(item, ITEM_CHARS));
            } else {
                self.omitted += 1;
            }
        }
    }

    fn text(&self) -> Option<String> {
        let text = Vec::from_iter(self.listed.iter().map(String::as_str)).join(",");
        match self.omitted {
            0 => (!text.is_empty()).then_some(text),
            omitted => Some(format!("{text} and {omitted} more")),
        }
    }
}

/// The logged arguments of the built-in table functions.
#[derive(Deserialize)]
struct TableArgs {
    table: String,
    #[serde(default)]
    writes: Vec<Write>,
}

#[derive(Deserialize)]
struct Write {
    op: String,
    id: Option<String>,
}

/// The objects of a request. Handlers add them as they parse it.
#[derive(Default)]
pub(crate) struct Details {
    pub partition: Items,
    /// The id of the user as whom the call runs.
    pub user: Items,
    pub tables: Items,
    /// Functions, derived values, jobs or backups.
    pub names: Items,
    operations: Items,
    pub rows: Items,
    /// The audited fields of an admin request and of its response, as JSON.
    pub asked: Option<String>,
    pub result: Option<String>,
    /// The error code of an admin request.
    pub code: Option<String>,
    /// Present if the status alone does not tell it.
    pub outcome: Option<&'static str>,
    pub is_change: bool,
}

impl Details {
    pub fn add_call(&mut self, function: &str, args: &str) {
        self.names.add([function]);
        if !function.starts_with("__tables.") {
            return;
        }
        // The first parse skips the rows, but unlike the function it rejects repeated fields.
        let parsed = serde_json::from_str(args)
            .or_else(|_| wrapped::arguments(function, args).and_then(serde_json::from_value));
        let Ok(TableArgs { table, writes }) = parsed else {
            return;
        };
        self.tables.add([table.as_str()]);
        for write in &writes {
            self.operations.add([write.op.as_str()]);
            self.rows.add(write.id.as_deref());
        }
    }

    /// Adds a change on a route that is otherwise not logged.
    pub fn add_change(&mut self, operation: &str) {
        self.operations.add([operation]);
        self.is_change = true;
    }
}

/// One line. It is written when dropped, so that a caller cannot avoid it by disconnecting.
pub(crate) struct Entry {
    pub is_logged: bool,
    /// `None` without a valid token.
    pub grant: Option<Arc<Grant>>,
    pub details: Arc<Mutex<Details>>,
    /// The requests without a valid token that were left out before this one.
    pub suppressed: u64,
    method: Method,
    uri: Uri,
    peer: IpAddr,
    request_id: Arc<str>,
    status: Option<StatusCode>,
    revision: Option<u64>,
}

impl Entry {
    pub fn new(request: &http::request::Parts, peer: IpAddr, request_id: Arc<str>) -> Self {
        Self {
            is_logged: false,
            grant: None,
            details: Arc::default(),
            suppressed: 0,
            method: request.method.clone(),
            uri: request.uri.clone(),
            peer,
            request_id,
            status: None,
            revision: None,
        }
    }

    pub fn finish(mut self, response: &Response) {
        let revision = response.headers().get(names::REVISION);
        self.revision = revision.and_then(|value| value.to_str().ok()?.parse().ok());
        self.status = Some(response.status());
        self.is_logged |= self.grant.is_some() && matches!(response.status().as_u16(), 401 | 403);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let details = self.details.lock();
        if !(self.is_logged || details.is_change && self.grant.is_some()) {
            return;
        }
        let status = self.status.map(|status| status.as_u16());
        let outcome = match status {
            Some(..400) => "ok",
            Some(401 | 403) => "denied",
            Some(400..500) => "failed",
            Some(_) | None => "unknown",
        };
        tracing::info!(
            target: AUDIT,
            token = self.grant.as_ref().map(|grant| grant.name.as_str()),
            role = self.grant.as_ref().map(|grant| grant.role.name()),
            user = details.user.text(),
            method = self.method.as_str(),
            path = clip(self.uri.path(), PATH_CHARS),
            partition = details.partition.text(),
            names = details.names.text(),
            tables = details.tables.text(),
            operations = details.operations.text(),
            rows = details.rows.text(),
            asked = details.asked,
            result = details.result,
            outcome = details.outcome.unwrap_or(outcome),
            code = details.code,
            status,
            revision = self.revision,
            peer = %self.peer,
            request_id = &*self.request_id,
            suppressed = (self.suppressed > 0).then_some(self.suppressed),
            "audit"
        );
    }
}

/// Limits the lines for requests without a valid token, which anyone can send.
pub(crate) struct Throttle {
    admission: TokenBucket,
    suppressed: u64,
}

impl Throttle {
    pub fn new() -> Self {
        Self {
            admission: TokenBucket::new(UNAUTHENTICATED_RATE),
            suppressed: 0,
        }
    }

    /// Decides whether the entry is written.
    pub fn apply(&mut self, entry: &mut Entry, now_ms: u64) {
        entry.is_logged = self.admission.admit(now_ms).is_ok();
        match entry.is_logged {
            true => entry.suppressed = std::mem::take(&mut self.suppressed),
            false => self.suppressed += 1,
        }
    }
}
