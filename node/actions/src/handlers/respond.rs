//! Sends the response of an endpoint while its handler runs.

use std::time::Duration;

use bytes::Bytes;
use flower_engine::js::action::Failed;
use futures::StreamExt;
use serde_json::json;

use crate::{
    context::Context,
    endpoint::{Reply, check_response},
    streams::{self, Source, Writer},
    wire::{HostResult, WireBody, WireResponse},
};

/// A streamed body is copied in slices of this size, so that a slow client holds little.
const SLICE_BYTES: usize = 32 << 10;

/// Sends a response while the endpoint goes on. Returns false if the client left before its end.
pub(crate) async fn respond(
    context: &Context,
    mut response: WireResponse,
) -> Result<HostResult, Failed> {
    let (link, name) = (&context.link, &context.call.name);
    let checked = |response: &WireResponse| {
        check_response(&context.actions.fetcher, name, json!(response).to_string())
    };
    let exception = |why: String| Ok(Err(json!({ "message": why })));
    let stall_timeout = link.transport.lock().stall_timeout;
    if matches!(response.body, Some(WireBody::Stream(_) | WireBody::Pipe(_))) {
        let source = match context.streams.take(response.body.take()) {
            Ok(source) => source,
            Err(why) => return exception(why),
        };
        if let Some(stall_timeout) = stall_timeout {
            (response.body, response.length) = (Some(WireBody::Stream(0)), source.length);
            let (writer, reader) = streams::pipe();
            let (json, body) = (checked(&response)?, Some(reader));
            link.reply(Ok(Reply { json, body }));
            let relayed = relay(context, source, &writer, stall_timeout).await;
            match relayed {
                Ok(true) => writer.finish(Ok(())),
                Ok(false) => link.disconnected.cancel(),
                Err(why) => return exception(why),
            }
            return Ok(Ok((!link.disconnected.is_cancelled()).into()));
        }
        match crate::handlers::streams::collect(context, source).await {
            Ok(bytes) => response.body = WireBody::of(&bytes),
            Err(why) => return exception(why),
        }
    }
    let json = checked(&response)?;
    link.reply(Ok(Reply { json, body: None }));
    Ok(Ok(true.into()))
}

/// Copies a body as fast as the client reads it. Returns false if that leaves or stalls.
async fn relay(
    context: &Context,
    source: Source,
    writer: &Writer,
    stall_timeout: Duration,
) -> Result<bool, String> {
    let mut left = source.length;
    let mut chunks = match source.length {
        Some(length) => source.with_length(length).chunks,
        None => source.chunks,
    };
    loop {
        let chunk = tokio::select! {
            biased;
            chunk = chunks.next() => chunk,
            () = writer.closed() => return Ok(false),
        };
        let Some(chunk) = chunk.transpose()? else {
            return Ok(true);
        };
        left = left.map(|left| left - chunk.len() as u64);
        let reserved = context.memory.reserve_now(chunk.len());
        let _memory = reserved.map_err(|why| why.detail)?;
        for slice in chunk.chunks(SLICE_BYTES) {
            writer.write(Bytes::copy_from_slice(slice), &context.memory)?;
            let env = &context.actions.node.group.env;
            match env.within(stall_timeout, writer.writable()).await {
                Some(true) => {}
                // A client that has counted the last byte need not wait for the end.
                Some(false) => return Ok(left == Some(0)),
                None => {
                    context.warn("its response was aborted, because the client stopped reading");
                    return Ok(false);
                }
            }
        }
    }
}
