//! An action's requests about its sources and pipes.

use bytes::Bytes;
use flower_engine::js::attachments::Attachments;
use futures::{FutureExt, StreamExt, TryStreamExt, future::OptionFuture, stream};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    context::Context,
    streams::{
        decoder::{Coding, decode},
        source::Source,
    },
    wire::{HostResponse, HostResult, WireBody},
};

/// A read takes the chunks that have arrived, until it has this much.
const READ_BYTES: usize = 64 << 10;

/// A request about a source or a pipe. These do not count as operations of the action.
#[derive(Deserialize)]
#[serde(tag = "method", rename_all = "camelCase")]
pub(crate) enum Operation {
    /// Returns the next chunk as an attachment, and whether the source is `done`.
    Read {
        stream: u64,
    },
    /// Returns all of a source, within the body limit.
    Collect {
        stream: u64,
    },
    Discard {
        stream: u64,
    },
    /// Waits for room in a pipe, and returns false if its reader is gone.
    #[serde(rename = "room")]
    Writable {
        pipe: u64,
    },
    /// Returns once the reader is gone.
    Closed {
        pipe: u64,
    },
}

/// Writes to a pipe or ends it, at once. It has no response, which would cost the action a step.
#[derive(Deserialize)]
pub(crate) struct Write {
    pipe: u64,
    attachment: Option<u64>,
    #[serde(default)]
    end: bool,
    error: Option<String>,
}

impl Write {
    pub fn apply(self, context: &Context, attachments: &mut Attachments) {
        let Some(writer) = context.streams.writer(self.pipe) else {
            return;
        };
        let written = self.attachment.map_or(Ok(()), |number| {
            let bytes = attachments
                .remove(&number)
                .ok_or("a chunk of the body is missing")?;
            writer.write(bytes, &context.memory)
        });
        if self.end || written.is_err() {
            context.streams.0.lock().pipe(self.pipe).0 = None;
            writer.finish(written.and(self.error.map_or(Ok(()), Err)));
        }
    }
}

impl Operation {
    pub async fn run(self, context: &Context) -> HostResponse {
        let outcome = self.perform(context).await;
        outcome.unwrap_or_else(|why| HostResponse::from(Err(json!({ "message": why }))))
    }

    async fn perform(self, context: &Context) -> Result<HostResponse, String> {
        let streams = &context.streams;
        let value = match self {
            Self::Read { stream } => return read(context, stream).await,
            Self::Collect { stream } => {
                let source = streams.take(Some(WireBody::Stream(stream)))?;
                json!(WireBody::of(&collect(context, source).await?))
            }
            Self::Discard { stream } => {
                streams.discard(stream);
                Value::Null
            }
            Self::Writable { pipe } => {
                let writable = streams.writer(pipe).map(|writer| writer.writable());
                OptionFuture::from(writable).await.unwrap_or(false).into()
            }
            Self::Closed { pipe } => {
                let closed = streams.writer(pipe).map(|writer| writer.closed());
                OptionFuture::from(closed).await;
                Value::Null
            }
        };
        Ok(HostResponse::from(Ok(value)))
    }
}

async fn read(context: &Context, number: u64) -> Result<HostResponse, String> {
    let mut source = context.streams.take(Some(WireBody::Stream(number)))?;
    let (mut bytes, mut is_done) = (Vec::new(), false);
    while bytes.len() < READ_BYTES && !is_done {
        let next = match bytes.is_empty() {
            true => Some(source.chunks.next().await),
            false => source.chunks.next().now_or_never(),
        };
        match next {
            Some(Some(Ok(chunk))) => bytes.extend_from_slice(&chunk),
            Some(None) => is_done = true,
            Some(Some(Err(why))) if bytes.is_empty() => return Err(why),
            // The next read reports it, after the bytes that came before.
            Some(Some(Err(why))) => {
                source.chunks = stream::iter([Err(why)]).boxed();
                break;
            }
            None => break,
        }
    }
    let memory = context.memory.reserve(bytes.len()).await;
    (context.memory).prepay(vec![memory.map_err(|problem| problem.detail)?]);
    if !is_done {
        source.length = None;
        context.streams.0.lock().sources.insert(number, source);
    }
    Ok(HostResponse {
        result: Ok(json!({ "done": is_done })),
        attachment: (!bytes.is_empty()).then(|| bytes.into()),
    })
}

/// Receives a whole response body, which counts against the body limit and the memory of actions.
pub(crate) async fn collect(context: &Context, mut source: Source) -> Result<Bytes, String> {
    let (fetcher, mut bytes, mut memory) = (&context.actions.fetcher, Vec::new(), Vec::new());
    while let Some(chunk) = source.chunks.try_next().await? {
        fetcher.check_size("the response body", bytes.len() + chunk.len())?;
        let reserved = context.memory.reserve(chunk.len()).await;
        memory.push(reserved.map_err(|problem| problem.detail)?);
        bytes.extend_from_slice(&chunk);
    }
    context.memory.prepay(memory);
    Ok(bytes.into())
}

/// Starts a `DecompressionStream`, and returns its output.
pub(crate) fn decompress(context: &Context, format: &str, body: WireBody) -> HostResult {
    let started = || {
        let coding = Coding::of_format(format).ok_or("the format is not supported")?;
        let input = context.streams.take(Some(body))?;
        let output = decode(input, coding, context.memory.clone());
        Ok(json!(context.streams.add(output)))
    };
    started().map_err(|why: String| json!({ "message": why }))
}
