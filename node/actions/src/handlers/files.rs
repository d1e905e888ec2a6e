//! `ctx.writeFile`, `ctx.readFile` and `ctx.fileUrl`. They work in the action's partition.

use std::{sync::Arc, time::Duration};

use flower_api::{
    access::{Allow, Caller, unauthenticated},
    files::code,
    wire::Problem,
};
use flower_cluster::files::{File, FileCaller, Files, Rows, Upload, grant};
use flower_group::users::revocations::Position;
use flower_runtime::net::problem::malformed;
use http::{HeaderValue, header};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    context::Context,
    principal::Principal,
    streams::Source,
    wire::{WireBody, to_wire},
};

type Result<T> = std::result::Result<T, Box<Problem>>;

#[derive(Deserialize)]
pub(crate) struct FileRequest {
    kind: String,
    #[serde(rename = "as")]
    principal: Principal,
    #[serde(flatten)]
    operation: Operation,
}

#[derive(Deserialize)]
#[serde(
    tag = "method",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
enum Operation {
    /// Returns the id.
    Write {
        name: String,
        media_type: String,
        /// JSON.
        fields: String,
        body: Option<WireBody>,
    },
    /// Returns a response, or null. `range` is a `Range` header.
    Read { file: String, range: Option<String> },
    /// Returns a URL, or null.
    Link {
        file: String,
        expires_in_ms: Option<u64>,
    },
}

impl FileRequest {
    /// Whether it is a write that can finish after its action has ended.
    pub fn is_independent_write(&self) -> bool {
        matches!(&self.operation, Operation::Write { body, .. } if !matches!(body, Some(WireBody::Pipe(_))))
    }

    /// The caller whom the kind's rule applies to.
    fn caller(&self, context: &Context) -> Result<Caller> {
        let deployment = context.actions.deployment(&context.call.partition)?;
        let kind = deployment.manifest.files.get(&self.kind);
        let (name, rule) = match self.operation {
            Operation::Write { .. } => ("upload", kind.and_then(|kind| kind.upload)),
            _ => ("read", kind.and_then(|kind| kind.read)),
        };
        self.principal.check(context, &context.call.partition)?;
        match self.principal.caller(context) {
            None => Ok(Caller::Action),
            Some(Caller::Anonymous) if rule != Some(Allow::Anyone) => {
                let why = format!(
                    "the {name} rule of '{:.64}' allows no anonymous caller",
                    self.kind
                );
                Err(unauthenticated(why).into())
            }
            Some(caller) => Ok(caller),
        }
    }
}

/// The files of one kind, as an action reaches them.
struct Access<'a> {
    context: &'a Context,
    files: &'a Arc<Files>,
    rows: Rows,
    kind: String,
    who: FileCaller,
    /// The last revocation that the caller's token reflects.
    seen: Option<Position>,
}

pub(crate) async fn perform(context: &Arc<Context>, request: FileRequest) -> Result<Value> {
    let caller = request.caller(context);
    let FileRequest {
        kind,
        principal,
        operation,
    } = request;
    let result = async { run(context, kind, &caller?, operation).await };
    result.await.map_err(|problem| principal.explain(problem))
}

async fn run(
    context: &Arc<Context>,
    kind: String,
    caller: &Caller,
    operation: Operation,
) -> Result<Value> {
    let (actions, call, who) = (&context.actions, &context.call, FileCaller::of(caller));
    let seen = who.user_id().and_then(|id| {
        let tokens = context.tokens.lock();
        tokens.iter().find(|user| user.id() == id)?.seen
    });
    let access = Access {
        context,
        files: actions.node.files.as_ref().ok_or_else(Files::disabled)?,
        rows: Rows(context.calls_in(&call.partition)),
        kind,
        who,
        seen,
    };
    match operation {
        Operation::Write {
            name,
            media_type,
            fields,
            body,
        } => {
            let upload = Upload::new(
                &access.kind,
                access.who.clone(),
                &name,
                &media_type,
                &fields,
            )?;
            Box::pin(access.write(upload, body)).await
        }
        Operation::Read { file, range } => Box::pin(access.read(&file, range.as_deref())).await,
        Operation::Link {
            file,
            expires_in_ms,
        } => Box::pin(access.link(&file, expires_in_ms)).await,
    }
}

impl Access<'_> {
    /// Only the action's own time limit applies to its transfers.
    fn time_left(&self) -> Duration {
        let now = self.context.actions.node.group.now();
        self.context.deadline().max(now) - now
    }

    async fn write(&self, mut upload: Upload, body: Option<WireBody>) -> Result<Value> {
        let Source { chunks, length } = self.context.streams.take(body).map_err(malformed)?;
        (upload.length, upload.stall, upload.max_wait) =
            (length, self.time_left(), self.time_left());
        let uploaded = self.files.upload(&self.rows, &upload, chunks).await?;
        Ok(uploaded.row.decode::<Value>()?["id"].take())
    }

    async fn open(&self, id: &str) -> Result<Option<File>> {
        let opened = self.rows.open(&self.who, &self.kind, id).await;
        // The read has brought this node up to date.
        self.context.check_partition()?;
        match opened {
            Err(problem) if problem.code == code::UNKNOWN_FILE => {
                let deployment = self.context.actions.deployment(&self.rows.partition)?;
                match deployment.manifest.files.contains_key(&self.kind) {
                    true => Ok(None),
                    false => Err(malformed(format!(
                        "'{:.64}' is not a kind of file",
                        self.kind
                    ))),
                }
            }
            opened => opened.map(Some),
        }
    }

    async fn read(&self, id: &str, range: Option<&str>) -> Result<Value> {
        let Some(file) = self.open(id).await? else {
            return Ok(Value::Null);
        };
        let Ok(range) = file.range(range) else {
            let headers = [("content-range", format!("bytes */{}", file.size))];
            return Ok(json!({ "status": 416, "headers": headers, "body": null }));
        };
        let mut headers = file.headers(false);
        let status = if range.is_some() { 206 } else { 200 };
        let part = range.as_ref().map(|range| file.content_range(range));
        let part = part.and_then(|text| HeaderValue::try_from(text).ok());
        headers.extend(part.map(|value| (header::CONTENT_RANGE, value)));
        let range = range.unwrap_or(0..file.size);
        let length = range.end - range.start;
        headers.insert(header::CONTENT_LENGTH, length.into());
        let chunks = (self.files).download(&self.rows, &file, range, None, self.time_left());
        let source = Source {
            chunks: chunks.await?,
            length: Some(length),
        };
        let body = self.context.streams.add(source);
        Ok(json!({ "status": status, "headers": to_wire(&headers), "body": body }))
    }

    async fn link(&self, id: &str, lifetime_ms: Option<u64>) -> Result<Value> {
        let base = self
            .context
            .actions
            .node
            .group
            .settings
            .actions
            .public_url
            .as_ref();
        let base = base.ok_or_else(|| {
            malformed("ctx.fileUrl() needs FLOWER_PUBLIC_URL, or spec.endUsers.publicUrl")
        })?;
        let Some(file) = self.open(id).await? else {
            return Ok(Value::Null);
        };
        let path = grant::path(&self.rows.partition, &self.kind, id);
        let lifetime_ms = lifetime_ms.unwrap_or(grant::DEFAULT_LIFETIME_MS);
        let issue = grant::Issue {
            predecessor_ms: file.predecessor_ms,
            seen: self.seen,
        };
        let link = self.files.link(&path, &self.who, issue, lifetime_ms)?;
        Ok(format!("{}{}", base.origin().ascii_serialization(), link.path).into())
    }
}
