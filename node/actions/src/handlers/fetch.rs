//! An action's `fetch`.

pub(crate) mod integrity;

use flower_runtime::{
    env::RequestBody,
    net::otlp::{self, SpanKind},
};
use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, Method, header};
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    context::Context,
    fetch::Outgoing,
    handlers::fetch::integrity::Integrity,
    streams::{self, Coding, Source},
    wire::{HostResult, WireBody, WireHeaders, from_wire, stated_length, to_wire},
};

/// A body that states at most this length is received with its head, which frees its connection.
const SMALL_BYTES: u64 = 64 << 10;

/// While an action has this many unread bodies, each of which holds a connection, further ones are
/// received with their heads too.
const MAX_UNREAD: usize = 32;

#[derive(Deserialize)]
pub(crate) struct FetchRequest {
    method: String,
    url: String,
    redirect: String,
    integrity: String,
    headers: WireHeaders,
    body: Option<WireBody>,
}

pub(crate) async fn fetch(context: &Context, request: FetchRequest) -> HostResult {
    let group = &context.actions.node.group;
    let url = Url::parse(&request.url).map_err(|why| json!({ "message": why.to_string() }))?;
    let host = context
        .redactor
        .apply(url.host_str().unwrap_or_default())
        .into_owned();
    let tracer = group.workers.observer().tracer();
    let scope = &context.call.scope;
    let mut span = tracer.and_then(|tracer| tracer.within(scope, format!("fetch {host}")));
    if let Some(span) = &mut span {
        span.kind = SpanKind::Client;
        span.set_method(&request.method);
        span.attributes
            .push(("server.address", host.clone().into()));
        let port = url.port_or_known_default();
        span.attributes
            .extend(port.map(|port| ("server.port", port.into())));
    }
    let trace = otlp::headers(span.as_ref().map(|span| span.context), scope.trace_state());
    let failure = format!("fetch from {host} failed");
    let result = exchange(context, request, url, trace.collect(), &failure).await;
    if let Some((tracer, mut span)) = tracer.zip(span) {
        match &result {
            Ok(response) => span.set_status(response["status"].as_u64().unwrap_or_default() as u16),
            Err(_) => span.error = Some("fetch-failed".into()),
        }
        tracer.finish(span, group.now());
    }
    result.map_err(|why| json!({ "message": format!("{failure}: {why}") }))
}

pub(crate) fn outgoing(
    context: &Context,
    wanted: FetchRequest,
    url: Url,
) -> Result<Outgoing, String> {
    let stated = stated_length(&wanted.headers);
    let mut headers = from_wire(wanted.headers).ok_or("a header is invalid")?;
    let body = match wanted.body {
        Some(WireBody::Stream(_) | WireBody::Pipe(_)) => {
            let mut source = context.streams.take(wanted.body)?;
            if let Some(length) = source.length.or(stated) {
                headers.insert(header::CONTENT_LENGTH, length.into());
                source = source.with_length(length);
            }
            RequestBody::Stream(source.chunks)
        }
        whole => {
            let bytes = whole.and_then(WireBody::into_whole).unwrap_or_default();
            (context.actions.fetcher).check_size("the request body", bytes.len())?;
            RequestBody::Whole(bytes)
        }
    };
    Ok(Outgoing {
        method: wanted.method.parse().map_err(|_| "the method is invalid")?,
        url,
        headers,
        body: Some(body),
    })
}

/// `failure` starts the message of an error that the body has later.
async fn exchange(
    context: &Context,
    wanted: FetchRequest,
    url: Url,
    trace: HeaderMap,
    failure: &str,
) -> Result<Value, String> {
    let (integrity, mode) = (
        Integrity::parse(&wanted.integrity)?,
        wanted.redirect.clone(),
    );
    let mut request = outgoing(context, wanted, url.clone())?;
    if !request.headers.contains_key(otlp::TRACEPARENT) {
        request.headers.extend(trace);
    }
    let is_head = request.method == Method::HEAD;
    let (response, last) = context.actions.fetcher.follow(request, &mode).await?;
    let (mut head, chunks) = response.into_parts();
    let length = match is_head || matches!(head.status.as_u16(), 204 | 205 | 304) {
        true => Some(0),
        false => stated_length(&to_wire(&head.headers)),
    };
    let mut source = Source { chunks, length };
    if length != Some(0) {
        for coding in Coding::of_headers(&head.headers)? {
            source = streams::decode(source, coding, context.memory.clone());
            // Without the headers of the encoded form, an endpoint can return the response as it is.
            head.headers.remove(header::CONTENT_ENCODING);
            head.headers.remove(header::CONTENT_LENGTH);
        }
    }
    let is_small = source.length.is_some_and(|length| length <= SMALL_BYTES);
    let body = if is_small || integrity.is_some() || context.streams.unread() >= MAX_UNREAD {
        let bytes = crate::handlers::streams::collect(context, source).await?;
        integrity.map_or(Ok(()), |integrity| integrity.verify(&bytes))?;
        WireBody::of(&bytes)
    } else {
        let failure = failure.to_owned();
        source.chunks = (source
            .chunks
            .map_err(move |why| format!("{failure}: {why}")))
        .boxed();
        Some(context.streams.add(source))
    };
    Ok(json!({
        "status": head.status.as_u16(),
        "statusText": head.status.canonical_reason().unwrap_or_default(),
        "headers": to_wire(&head.headers),
        "url": last.as_str(),
        "redirected": last != url,
        "body": body,
    }))
}
