//! The link between a running action and the client that waits for it, and the response of an endpoint.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use flower_api::{
    errors,
    wire::{Problem, code},
};
use flower_engine::js::action::Failed;
use flower_runtime::env::ResponseBody;
use futures::StreamExt;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{
    fetch::Fetcher,
    streams::Source,
    wire::{WireBody, WireResponse},
};
use crate::problems::broken;

const MAX_HEAD_BYTES: usize = 32 << 10;

/// The JSON of a result or a response, and the body of a response that is streamed.
pub struct Reply {
    /// The result, or the response without a streamed body.
    pub json: String,
    /// The body, if it is streamed.
    pub body: Option<ResponseBody>,
}

/// How an endpoint reaches its client.
#[derive(Default)]
pub struct Transport {
    /// The request's body, if it is streamed.
    pub upload: Option<Source>,
    /// How long a client may read nothing of a streamed response; `None` if it cannot get one.
    pub stall_timeout: Option<Duration>,
}

/// The state that an action shares with the request that started it.
#[derive(Default)]
pub(crate) struct Link {
    reply: Mutex<Option<oneshot::Sender<Result<Reply, Failed>>>>,
    pub(crate) transport: Mutex<Transport>,
    /// Cancelled if the client leaves before the response is complete.
    pub disconnected: CancellationToken,
    /// The limit that the request's body has exceeded.
    exceeded: Arc<OnceLock<u64>>,
}

impl Link {
    pub fn new(transport: Transport, reply: oneshot::Sender<Result<Reply, Failed>>) -> Self {
        Self {
            reply: Mutex::new(Some(reply)),
            transport: Mutex::new(transport),
            ..Self::default()
        }
    }

    /// Answers the client, unless it has been answered or has left.
    pub fn reply(&self, reply: Result<Reply, Failed>) {
        if let Some(sender) = self.reply.lock().take() {
            drop(sender.send(reply));
        }
    }

    /// Takes the request's streamed body, which fails beyond `limit` bytes.
    pub(crate) fn take_upload(&self, limit: u64) -> Option<Source> {
        let Source { chunks, length } = self.transport.lock().upload.take()?;
        let (exceeded, mut received) = (self.exceeded.clone(), 0);
        let disconnected = self.disconnected.clone();
        let chunks = chunks.map(move |chunk| {
            let chunk = chunk.inspect_err(|_| disconnected.cancel())?;
            received += chunk.len() as u64;
            match received > limit {
                true => Err(upload_too_large(*exceeded.get_or_init(|| limit)).detail),
                false => Ok(chunk),
            }
        });
        Some(Source {
            chunks: chunks.boxed(),
            length,
        })
    }

    /// Blames the client for the exception of an endpoint if it has left or has sent too much, so
    /// that no client can raise the rate of server errors.
    pub fn explain(&self, mut failed: Failed) -> Failed {
        if let Some(limit) = self.exceeded.get() {
            failed.problem = upload_too_large(*limit);
            failed.thrown = None;
        } else if self.disconnected.is_cancelled() && failed.problem.code == code::INTERNAL {
            let detail = "the client left before the request and its response were complete";
            *failed.problem = errors::CLIENT_DISCONNECTED.problem(detail);
        }
        failed
    }
}

/// The error for a request body beyond the endpoint's `limit`.
pub fn upload_too_large(limit: u64) -> Box<Problem> {
    let detail = format!("the request body exceeds the endpoint's maxBodyBytes of {limit}");
    Box::new(errors::TOO_LARGE.problem(detail))
}

/// The failure to report for an endpoint's response, if its status is that of a server error.
pub(crate) fn server_error(response: &str) -> Option<Problem> {
    #[derive(Deserialize)]
    struct Head {
        status: u16,
    }
    let Head { status } = serde_json::from_str(response).ok()?;
    let detail = || format!("the endpoint responded with status {status}");
    (status >= 500).then(|| {
        Problem::new(
            status,
            &format!("status-{status}"),
            "Server error",
            detail(),
        )
    })
}

/// Passes on the JSON of an endpoint's response if it is within the limits.
pub(crate) fn check_response(
    fetcher: &Fetcher,
    name: &str,
    json: String,
) -> Result<String, Failed> {
    let response: WireResponse =
        serde_json::from_str(&json).map_err(|_| broken(name, "its response is invalid".into()))?;
    let fields = response.headers.iter();
    let head: usize = fields
        .map(|(name, value)| name.len() + value.len() + 4)
        .sum();
    let body = response.body.and_then(WireBody::into_whole);
    fetcher
        .check_size(
            "the body of its response",
            body.map_or(0, |body| body.len()),
        )
        .map_err(|why| broken(name, why))?;
    match head > MAX_HEAD_BYTES {
        true => Err(broken(
            name,
            "the headers of its response exceed 32 KiB".into(),
        )),
        false => Ok(json),
    }
}
