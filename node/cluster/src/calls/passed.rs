//! Requests that are passed to another group as they are: watches, actions and administration.

use std::{io, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::{GroupId, actions::MAX_TIMEOUT_MS, errors, wire::Outcome};
use flower_group::users::tokens::Api;
use flower_runtime::net::{
    dial::BufferedResponse,
    names,
    peers::{NoAnswer, Outgoing},
    scoped::scoped,
};
use futures::{FutureExt, StreamExt, TryStreamExt, stream::BoxStream};
use http::{StatusCode, header};
use tokio::sync::oneshot;

use super::{
    Attempt, Attempts, Call, Denial, Dispatcher, Operation, Routed,
    remote::{Sent, problem_of},
};

/// A request for the group of a partition.
pub struct Passed {
    /// The port that serves it.
    pub api: Api,
    /// The request to send.
    pub request: Outgoing,
    /// How it is sent.
    pub exchange: Exchange,
    /// A body that follows the request's own, once the other node has answered with status 200.
    /// Until then, the request can be sent elsewhere.
    pub upload: Option<Body>,
}

/// The ways to send a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Exchange {
    /// It changes nothing that lasts.
    Read,
    /// It may change something, and is safe to repeat.
    Change,
    /// Its response goes on for long.
    Stream,
    /// It may take long, and has no receipt.
    Action,
}

impl Passed {
    /// Returns a streamed response. Any other outcome is that of a plain request.
    async fn open(&mut self, attempts: &mut Attempts<'_>, address: &str) -> Result<Response, Sent> {
        let (group, origin) = (&attempts.dispatcher.group, attempts.origin());
        let running_ms = if self.exchange == Exchange::Action {
            MAX_TIMEOUT_MS
        } else {
            0
        };
        let deadline = origin.deadline + Duration::from_millis(running_ms);
        let (sender, upload) = oneshot::channel::<Body>();
        let rest = self.upload.is_some().then(|| chunks_of(upload));
        let envelope_bytes = rest.as_ref().map(|_| self.request.body.len());
        let request = attempts.proxied(self.request.clone());
        let request = request.with_any(names::ENVELOPE_BYTES, envelope_bytes);
        let opened = group.peers.open(address, request, rest, &origin, deadline);
        let opened = scoped(attempts.call.trace_scope(), Box::pin(opened).as_mut()).await;
        let response = opened.map_err(Err)?;
        if response.status() != StatusCode::OK {
            let whole = group.env.until(deadline, group.peers.collect(response));
            return Err(whole.await.unwrap_or(Err(NoAnswer::Broken)));
        }
        if let Some(body) = self.upload.take() {
            drop(sender.send(body));
        }
        let (head, body) = response.into_parts();
        let mut response = Response::new(Body::new(body));
        *response.headers_mut() = head.headers;
        Ok(response)
    }
}

impl Operation for Passed {
    /// `None` if the caller must serve the request.
    type Reply = Option<Response>;

    const WRITES: bool = true;

    async fn here(&mut self, attempts: &mut Attempts<'_>) -> Attempt<Self::Reply> {
        match attempts.retry.is_uncertain() {
            // The local handler would not know of the earlier attempt.
            true => Err(attempts.call.partition.moving().into()),
            false => Ok(None),
        }
    }

    async fn there(&mut self, attempts: &mut Attempts<'_>, group: GroupId) -> Attempt<Self::Reply> {
        let contact = attempts.contact(group, false)?;
        let address = match self.api {
            Api::Client => &contact.address.client,
            Api::Admin => &contact.address.admin,
        };
        let sent = match self.exchange {
            Exchange::Read | Exchange::Change => {
                let request = attempts.proxied(self.request.clone());
                attempts.send(address, request).await
            }
            Exchange::Stream | Exchange::Action => match self.open(attempts, address).await {
                Ok(response) => {
                    attempts.note_answer(group);
                    return Ok(Some(without_framing(response)));
                }
                Err(sent) => sent,
            },
        };
        if self.exchange == Exchange::Action && matches!(sent, Err(NoAnswer::Broken)) {
            let mut lost = errors::GROUP_UNAVAILABLE.problem(format!(
                "the connection to group {group} broke while the action was running; it may have \
                 had some effects, so check those before you run it again"
            ));
            (lost.retryable, lost.outcome) = (false, Outcome::Unknown);
            attempts.dispatcher.cluster.groups.avoid(&contact);
            return Err(Box::new(lost).into());
        }
        let response = attempts.judge(&contact, sent, self.exchange == Exchange::Change)?;
        // The dispatcher may have to reword these errors. Others keep their headers.
        let is_in_doubt = attempts.retry.is_uncertain() && !response.status.is_success();
        if is_in_doubt || response.status == StatusCode::UNAUTHORIZED {
            return Err(problem_of(&response).into());
        }
        let BufferedResponse {
            status,
            headers,
            body,
        } = response;
        let mut response = Response::new(Body::from(body));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(Some(without_framing(response)))
    }
}

/// The chunks of a body that is yet to arrive.
fn chunks_of(body: oneshot::Receiver<Body>) -> BoxStream<'static, io::Result<Bytes>> {
    let body = body.into_stream().map_err(io::Error::other);
    let chunks = body.map_ok(|body| body.into_data_stream().map_err(io::Error::other));
    chunks.try_flatten().boxed()
}

fn without_framing(mut response: Response) -> Response {
    for name in [
        header::CONNECTION,
        header::TRANSFER_ENCODING,
        header::CONTENT_LENGTH,
    ] {
        response.headers_mut().remove(name);
    }
    response
}

impl Dispatcher {
    /// The response of the partition's group; `None` if that is this one. It waits out a move, and
    /// tries the group's other nodes if one is down. `denial` is that of [`Self::early_denial`].
    pub async fn pass_on(
        &self,
        call: &Call<'_>,
        passed: &mut Passed,
        denial: Denial,
    ) -> Routed<Option<Response>> {
        self.run(call, passed, Ok(denial)).await
    }
}
