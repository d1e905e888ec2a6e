//! The routes for files. The node that receives a request serves it, whichever group has the partition.

use crate::http::wire::query;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    response::Response,
};
use flower_api::{
    errors,
    wire::{Problem, header as own},
};
use flower_cluster::{
    calls::OwnCalls,
    files::{File, FileCaller, Files, Rows, Upload, grant},
};
use flower_engine::{LogScope, txn::receipt::IdempotencyKey};
use futures::{StreamExt, TryStreamExt};
use http::{HeaderName, HeaderValue, Method, StatusCode, Version, header, request::Parts};

use super::calls::{HandlerResult, json};
use crate::http::{
    access::callers::Identity,
    client::ClientPort,
    wire::{
        names,
        problem::{malformed, only, respond, set, set_text},
    },
};

type Result<T> = std::result::Result<T, Box<Problem>>;

#[derive(Clone, Copy)]
pub(crate) enum FileOperation {
    Upload,
    Download,
    Link,
}

impl FileOperation {
    fn parameters(self) -> &'static [&'static str] {
        match self {
            Self::Upload => &["name", "fields", "check", "size"],
            Self::Download => &["grant", "download"],
            Self::Link => &["expiresInMs"],
        }
    }
}

/// One request for a file.
struct FileCall<'a> {
    port: &'a Arc<ClientPort>,
    parts: &'a Parts,
    files: Arc<Files>,
    rows: Rows,
    kind: String,
    id: String,
    parameters: BTreeMap<String, String>,
}

pub(crate) async fn serve(
    port: Arc<ClientPort>,
    request: Request,
    step: FileOperation,
) -> Response {
    let (parts, body) = request.into_parts();
    let (id, has_body) = (port.context.request_id(&parts), !body.is_end_stream());
    let reply = async {
        let mut call = FileCall::new(&port, &parts, &id, step)?;
        match step {
            FileOperation::Upload => Box::pin(call.upload(body)).await,
            FileOperation::Download => Box::pin(call.download()).await,
            FileOperation::Link => Box::pin(call.link()).await,
        }
    };
    let mut response = reply.await.unwrap_or_else(|problem| {
        let mut response = respond(*problem, &id);
        // The unread rest of the body makes the connection unusable.
        if has_body && parts.version < Version::HTTP_2 {
            set_text(response.headers_mut(), header::CONNECTION, "close");
        }
        response
    });
    set_text(response.headers_mut(), names::REQUEST_ID, &id);
    response
}

/// The query parameters. A download may carry unrelated ones, such as a cache buster.
fn parameters(parts: &Parts, known: &[&str]) -> Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for (name, value) in query::pairs(&parts.uri)? {
        if !known.contains(&name.as_str()) && !parts.method.is_safe() {
            let known = known.join(", ");
            let why = format!("unknown query parameter '{name:.64}'; expected {known}");
            return Err(malformed(why));
        }
        if all.insert(name.clone(), value).is_some() {
            let why = format!("the '{name:.64}' parameter is repeated; send it once");
            return Err(malformed(why));
        }
    }
    Ok(all)
}

impl<'a> FileCall<'a> {
    fn new(
        port: &'a Arc<ClientPort>,
        parts: &'a Parts,
        id: &Arc<str>,
        step: FileOperation,
    ) -> Result<Self> {
        let node = port.context.node()?;
        node.group.takes_part()?;
        let segment = |at: usize| parts.uri.path().split('/').nth(at).unwrap_or_default();
        Ok(Self {
            port,
            parts,
            files: node.files.clone().ok_or_else(Files::disabled)?,
            rows: Rows(OwnCalls {
                scope: LogScope::of_request(id.clone(), None, tracing::Span::none),
                ..OwnCalls::new(
                    &node.dispatcher,
                    &flower_group::partition::parse(segment(3))?,
                )
            }),
            kind: segment(5).to_owned(),
            id: segment(6).to_owned(),
            parameters: parameters(parts, step.parameters())?,
        })
    }

    /// From now on, the calls for rows carry the issue time of the caller's token.
    async fn identify(&mut self) -> Result<Identity> {
        let identity = self.port.access.identify(self.parts).await?;
        identity.check_partition(&self.port.access, &self.rows.partition)?;
        self.rows.0.issued_ms = identity.issued_ms();
        Ok(identity)
    }

    fn header(&self, name: &HeaderName) -> Result<Option<&str>> {
        let text = only(&self.parts.headers, name)?.map(HeaderValue::to_str);
        text.transpose()
            .map_err(|_| malformed(format!("header {name} is not printable ASCII")))
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    fn number(&self, name: &str) -> Result<Option<u64>> {
        let number = self.parameter(name).map(str::parse).transpose();
        number.map_err(|_| malformed(format!("'{name}' must be a whole number")))
    }

    fn stall(&self) -> Duration {
        Duration::from_millis(self.port.context.settings.watches.stall_ms)
    }

    fn path(&self) -> String {
        grant::path(&self.rows.partition, &self.kind, &self.id)
    }

    async fn upload(&mut self, body: Body) -> HandlerResult {
        let identity = self.identify().await?;
        let who = FileCaller::of(&identity.caller());
        if self
            .header(&header::CONTENT_ENCODING)?
            .is_some_and(|encoding| encoding != "identity")
        {
            let detail = "an upload cannot have a Content-Encoding; send the file as it is";
            return Err(errors::UNSUPPORTED_TYPE.problem(detail).into());
        }
        let key = self.header(&names::IDEMPOTENCY_KEY)?;
        let key: Option<IdempotencyKey> = key.map(str::parse).transpose()?;
        // Anonymous callers share one scope, so only unguessable keys keep their files apart.
        let is_random =
            |key: &IdempotencyKey| uuid::Uuid::try_parse(key.as_str().trim_matches('"')).is_ok();
        if who.is_anonymous() && !key.as_ref().is_none_or(is_random) {
            let why = "an anonymous caller's Idempotency-Key must be a random UUID";
            return Err(malformed(why));
        }
        let mut upload = Upload::new(
            &self.kind,
            who,
            self.parameter("name").unwrap_or_default(),
            self.header(&header::CONTENT_TYPE)?.unwrap_or_default(),
            self.parameter("fields").unwrap_or("{}"),
        )?;
        upload.length = self.number("size")?.or(body.size_hint().exact());
        upload.key = key.map(|key| (identity.subject().to_owned(), key.as_str().to_owned()));
        upload.quota = identity.quota().map(str::to_owned);
        upload.stall = self.stall();
        if self.parameter("check").is_some() {
            if !body.is_end_stream() {
                return Err(malformed(
                    "a request with 'check' stores nothing; send no body",
                ));
            }
            upload.check(&self.rows).await?;
            return Ok(json(StatusCode::OK, "true"));
        }
        let body = body.into_data_stream().map_err(|why| why.to_string());
        let uploaded = self.files.upload(&self.rows, &upload, body.boxed()).await?;
        let mut response = json(StatusCode::OK, uploaded.row.body);
        let headers = response.headers_mut();
        set(headers, own::REPLAYED, uploaded.replayed);
        set(headers, names::REVISION, uploaded.row.revision);
        Ok(response)
    }

    async fn link(&mut self) -> HandlerResult {
        let identity = self.identify().await?;
        let who = FileCaller::of(&identity.caller());
        let lifetime_ms = self.number("expiresInMs")?;
        let file = self.rows.open(&who, &self.kind, &self.id).await?;
        let context = &self.port.context;
        let is_open = file.public && (context.settings.users.anonymous || context.tokens.are_off());
        let link = match (is_open, lifetime_ms) {
            (true, None) => grant::Link {
                path: self.path(),
                expires_at: None,
            },
            _ => {
                let lifetime_ms = lifetime_ms.unwrap_or(grant::DEFAULT_LIFETIME_MS);
                let issue = grant::Issue {
                    predecessor_ms: file.predecessor_ms,
                    seen: identity.user().and_then(|user| user.seen),
                };
                self.files.link(&self.path(), &who, issue, lifetime_ms)?
            }
        };
        let link = serde_json::to_vec(&link).unwrap_or_default();
        Ok(json(StatusCode::OK, link))
    }

    /// The file of a download, and the name under which its caller's open downloads are counted.
    async fn open(&mut self) -> Result<(File, Option<String>)> {
        let Some(grant) = self.parameter("grant") else {
            let identity = self.identify().await?;
            let who = FileCaller::of(&identity.caller());
            let file = self.rows.open(&who, &self.kind, &self.id).await?;
            return Ok((file, identity.quota().map(str::to_owned)));
        };
        let (who, issue) = self.files.redeem(&self.path(), grant)?;
        let user = who.user_id();
        if let Some((user, seen)) = user.as_ref().zip(issue.seen) {
            let revocations = &self.port.access.revocations;
            revocations.loaded().await;
            revocations.check_link(user, &self.rows.partition, seen)?;
        }
        let file = self.rows.open(&who, &self.kind, &self.id).await?;
        match file.predecessor_ms == issue.predecessor_ms {
            true => Ok((file, user)),
            false => Err(grant::invalid()),
        }
    }

    async fn download(&mut self) -> HandlerResult {
        let (file, quota) = self.open().await?;
        let etag = file.etag();
        let mut response = Response::new(Body::empty());
        *response.headers_mut() = file.headers(self.parameter("download").is_some());
        let is_current = |tag: &str| tag == "*" || tag.trim_start_matches("W/") == etag;
        let known = self.parts.headers.get_all(header::IF_NONE_MATCH).iter();
        let mut known = known
            .flat_map(HeaderValue::to_str)
            .flat_map(|list| list.split(','));
        if known.any(|tag| is_current(tag.trim())) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            return Ok(response);
        }
        let is_same = self
            .header(&header::IF_RANGE)?
            .is_none_or(|tag| tag == etag);
        let range = match file.range(self.header(&header::RANGE)?.filter(|_| is_same)) {
            Ok(range) => range,
            Err(problem) => {
                let id = self.rows.scope.request_id().unwrap_or_default();
                let (mut response, all) = (respond(*problem, id), format!("bytes */{}", file.size));
                set_text(response.headers_mut(), header::CONTENT_RANGE, &all);
                return Ok(response);
            }
        };
        if let Some(range) = &range {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            set(
                response.headers_mut(),
                header::CONTENT_RANGE,
                file.content_range(range),
            );
        }
        let range = range.unwrap_or(0..file.size);
        set(
            response.headers_mut(),
            header::CONTENT_LENGTH,
            range.end - range.start,
        );
        if self.parts.method != Method::HEAD {
            let (rows, quota) = (&self.rows, quota.as_deref());
            let bytes = self.files.download(rows, &file, range, quota, self.stall());
            *response.body_mut() = Body::from_stream(bytes.await?.map_err(std::io::Error::other));
        }
        Ok(response)
    }
}
