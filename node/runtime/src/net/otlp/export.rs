//! Hands finished spans to the OTLP exporter, which sends them as JSON over HTTP.

use std::{
    collections::BTreeMap,
    error::Error,
    time::{Duration, UNIX_EPOCH},
};

use opentelemetry::{
    InstrumentationScope, KeyValue, SpanId, TraceFlags, TraceId,
    trace::{SpanContext, Status, TraceState},
};
use opentelemetry_otlp::{Protocol, RetryPolicy, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks},
};
use parking_lot::Mutex;
use reqwest::Url;
use serde_json::Value;

use super::Span;
use crate::{
    config::traces::TraceOptions,
    env::{Env, Mono},
};

const EXPORT_EVERY: Duration = Duration::from_millis(500);
/// A batch is dropped if its next attempt would be later than this.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// An exporter for the node with this name.
pub(super) fn exporter(
    url: &Url,
    options: &TraceOptions,
    node: &str,
) -> Result<SpanExporter, Box<dyn Error>> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .timeout(options.timeout);
    let client = match url.scheme() {
        // Loading the system's CAs fails in an image that has none.
        "http" => client.tls_certs_only([]).build()?,
        _ => client.build()?,
    };
    // Building a request moves the URL's credentials into a header.
    let request = client
        .post(url.clone())
        .headers(options.headers.clone())
        .build()?;
    let headers = request.headers().iter().map(|(name, value)| {
        (
            name.to_string(),
            String::from_utf8_lossy(value.as_bytes()).into_owned(),
        )
    });
    let retries = RetryPolicy::recommended()
        .with_initial_delay(EXPORT_EVERY)
        .with_max_delay(RETRY_FOR)
        .with_max_retries(6);
    let mut exporter = SpanExporter::builder()
        .with_http()
        .with_protocol(Protocol::HttpJson)
        .with_endpoint(request.url().as_str())
        .with_headers(headers.collect())
        .with_http_client(client)
        .with_timeout(RETRY_FOR)
        .with_retry_policy(retries)
        .build()?;
    let mut resource = BTreeMap::from([
        ("service.name".to_owned(), "flower".to_owned()),
        ("service.version".into(), env!("CARGO_PKG_VERSION").into()),
        ("service.instance.id".into(), node.into()),
    ]);
    resource.extend(options.resource.clone());
    let attributes = resource
        .into_iter()
        .map(|(key, value)| KeyValue::new(key, value));
    exporter.set_resource(
        &Resource::builder_empty()
            .with_attributes(attributes)
            .build(),
    );
    Ok(exporter)
}

/// Sends what has finished, for ever.
pub(super) async fn run(env: &Env, exporter: SpanExporter, finished: &Mutex<Vec<(Span, Mono)>>) {
    let mut was_failing = false;
    loop {
        env.tick(EXPORT_EVERY).await;
        let spans = std::mem::take(&mut *finished.lock());
        if spans.is_empty() {
            continue;
        }
        let origin = Duration::from_millis(env.clock.wall_ms()).saturating_sub(env.clock.mono().0);
        let batch = spans.into_iter().map(|(span, end)| data(span, end, origin));
        let sent = exporter.export(batch.collect()).await;
        if let (Err(why), false) = (&sent, was_failing) {
            warn!(%why, "cannot export traces; some are dropped until the receiver accepts them");
        }
        was_failing = sent.is_err();
    }
}

/// `origin` is the Unix time at which the monotonic clock was zero.
fn data(span: Span, end: Mono, origin: Duration) -> SpanData {
    let state = span
        .state
        .and_then(|state| state.parse::<TraceState>().ok());
    let error = span.error.clone().map(|code| ("error.type", code.into()));
    let attribute = |(key, value): (&'static str, Value)| match value {
        Value::String(text) => KeyValue::new(key, text),
        number => KeyValue::new(key, number.as_i64().unwrap_or(i64::MAX)),
    };
    SpanData {
        span_context: SpanContext::new(
            TraceId::from_bytes(span.context.trace),
            SpanId::from_bytes(span.context.span),
            TraceFlags::SAMPLED,
            false,
            state.unwrap_or_default(),
        ),
        parent_span_id: span.parent.map_or(SpanId::INVALID, SpanId::from_bytes),
        parent_span_is_remote: false,
        span_kind: span.kind,
        name: span.name.into(),
        start_time: UNIX_EPOCH + origin + span.start.0,
        end_time: UNIX_EPOCH + origin + end.0,
        attributes: span
            .attributes
            .into_iter()
            .chain(error)
            .map(attribute)
            .collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: span.error.map_or(Status::Unset, Status::error),
        instrumentation_scope: InstrumentationScope::builder("flower").build(),
    }
}
