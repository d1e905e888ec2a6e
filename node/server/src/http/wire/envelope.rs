//! An endpoint's request and response between the node that receives it and the one that runs it.
//!
//! Each is a JSON envelope. In a response, a line break and the bytes of a streamed body may follow.
//! A streamed request body follows its envelope only once the other node has answered with status
//! 200, so that the request can be sent elsewhere until then. A failure after that is in the envelope.

use axum::{body::Body, response::Response};
use bytes::{Bytes, BytesMut};
use flower_actions::{endpoint::Reply, streams::Source, wire::WireResponse};
use flower_api::wire::Problem;
use flower_runtime::env::ResponseBody;
use futures::{StreamExt, TryStreamExt, stream};
use http::HeaderName;
use serde::Deserialize;
use serde_json::json;

use super::problem::internal;

/// Says that the response may be streamed. Without it, the body is collected.
pub(crate) const STREAMS: HeaderName = HeaderName::from_static("flower-streams");
/// Says that the client asked for `/v1/p/{partition}/http/{name}`, and not for a mounted path.
pub(crate) const BY_NAME: HeaderName = HeaderName::from_static("flower-by-name");
/// The length of a streamed request body, if it is known.
pub(crate) const UPLOAD_BYTES: HeaderName = HeaderName::from_static("flower-upload-bytes");

/// Reads an envelope of this size, and leaves the upload in `body`.
pub(crate) async fn read_request(body: &mut Body, bytes: usize) -> Option<Bytes> {
    let mut envelope = BytesMut::new();
    while envelope.len() < bytes {
        let frame = http_body_util::BodyExt::frame(body).await?.ok()?;
        envelope.extend_from_slice(frame.data_ref()?);
    }
    (envelope.len() == bytes).then(|| envelope.freeze())
}

/// A request body as an action reads it.
pub(crate) fn source(body: Body, length: Option<u64>) -> Source {
    let chunks = body.into_data_stream();
    let chunks = chunks.map_err(|_| "the request body is incomplete".to_owned());
    Source {
        chunks: chunks.boxed(),
        length,
    }
}

/// The body of a response that carries a reply.
pub(crate) fn write_reply(reply: Result<Reply, Box<Problem>>) -> ResponseBody {
    let Reply { mut json, body } = reply.unwrap_or_else(|problem| Reply {
        json: json!({ "problem": problem }).to_string(),
        body: None,
    });
    json.push('\n');
    let rest = stream::iter(body).flatten();
    stream::iter([Ok(json.into())]).chain(rest).boxed()
}

/// The endpoint's response, and the bytes that follow its envelope.
pub(crate) async fn read_reply(response: Response) -> Result<(WireResponse, Body), Box<Problem>> {
    #[derive(Deserialize)]
    struct Failure {
        problem: Box<Problem>,
    }
    let (head, body) = response.into_parts();
    if !head.status.is_success() {
        let body = axum::body::to_bytes(body, usize::MAX).await;
        return Err(serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_else(|_| lost()));
    }
    let (mut chunks, mut envelope, mut rest) = (body.into_data_stream().fuse(), Vec::new(), None);
    while rest.is_none()
        && let Some(chunk) = chunks.try_next().await.map_err(|_| lost())?
    {
        let end = chunk.iter().position(|byte| *byte == b'\n');
        envelope.extend_from_slice(&chunk[..end.unwrap_or(chunk.len())]);
        rest = end.map(|end| Ok(chunk.slice(end + 1..)));
    }
    match serde_json::from_slice(&envelope) {
        Ok(response) => Ok((
            response,
            Body::from_stream(stream::iter(rest).chain(chunks)),
        )),
        Err(_) => Err(serde_json::from_slice(&envelope)
            .map_or_else(|_| lost(), |failure: Failure| failure.problem)),
    }
}

pub(crate) fn lost() -> Box<Problem> {
    Box::new(internal("the response of the endpoint was lost").unknown())
}
