//! Distributed traces: W3C `traceparent` headers, sampling, and export as OTLP over HTTP with JSON.

use std::{sync::Arc, time::Duration};

use flower_engine::TraceContext;
use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use rand::{Rng, rngs::StdRng};
use reqwest::Url;
use serde_json::{Value, json};

use crate::{
    config::AppOptions,
    env::{Env, Mono, tls::files::install_provider},
};

pub(crate) const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const EXPORT_EVERY: Duration = Duration::from_millis(500);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Spans that wait for export. Further ones are dropped.
const MAX_SPANS: usize = 2_048;

/// The header that makes a request part of a span.
pub(crate) fn traceparent(TraceContext { trace, span }: TraceContext) -> HeaderValue {
    let text = format!("00-{}-{}-01", hex::encode(trace), hex::encode(span));
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static(""))
}

/// The span that a header names, and whether it is sampled.
fn parse(header: &[u8]) -> Option<(TraceContext, bool)> {
    fn field<const N: usize>(text: Option<&[u8]>) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        hex::decode_to_slice(text?, &mut bytes).ok().map(|()| bytes)
    }
    let mut fields = header.split(|byte| *byte == b'-');
    let [version] = field(fields.next())?;
    let (trace, span, [flags]) = (
        field(fields.next())?,
        field(fields.next())?,
        field(fields.next())?,
    );
    let valid = version != 0xff && trace != [0; 16] && span != [0; 8];
    valid.then_some((TraceContext { trace, span }, flags & 1 == 1))
}

/// The role of a span, with its number in OTLP.
#[derive(Clone, Copy)]
pub(crate) enum SpanKind {
    Internal = 1,
    Server = 2,
    Client = 3,
}

/// A span that has started.
pub(crate) struct Span {
    pub context: TraceContext,
    parent: Option<[u8; 8]>,
    pub name: String,
    pub kind: SpanKind,
    pub start: Mono,
    pub attributes: Vec<(&'static str, Value)>,
    /// The error code, if the work failed.
    pub error: Option<String>,
}

pub(crate) struct Tracer {
    env: Env,
    percent: u64,
    ids: Mutex<StdRng>,
    finished: Mutex<Vec<(Span, Mono)>>,
}

impl Tracer {
    /// Starts exporting; `None` if no receiver is configured. `node` is the node's name.
    pub fn start(env: &Env, options: &AppOptions, node: &str) -> Option<Arc<Self>> {
        let (url, node) = (options.otlp.clone()?, node.to_owned());
        let tracer = Arc::new(Self {
            env: env.clone(),
            percent: options.trace_percent,
            ids: Mutex::new(env.seeds.child("trace ids").rng()),
            finished: Mutex::default(),
        });
        let exporter = tracer.clone();
        env.tasks.spawn_brief("traces", async move {
            tokio::select! {
                () = exporter.env.tasks.stopping() => {}
                () = exporter.export(&url, &node) => {}
            }
        });
        Some(tracer)
    }

    /// The span of a request, if it is sampled. Without a valid header, only a `root` may be.
    pub fn request(&self, header: Option<&HeaderValue>, root: bool) -> Option<Span> {
        match header.and_then(|header| parse(header.as_bytes())) {
            Some((parent, sampled)) => sampled.then(|| self.child(parent, "")),
            None => {
                let mut ids = self.ids.lock();
                (root && ids.random_range(0..100) < self.percent).then_some(())?;
                let trace = TraceContext {
                    trace: ids.random(),
                    span: [0; 8],
                };
                drop(ids);
                Some(Span {
                    parent: None,
                    ..self.child(trace, "")
                })
            }
        }
    }

    pub fn child(&self, parent: TraceContext, name: impl Into<String>) -> Span {
        Span {
            context: TraceContext {
                span: self.ids.lock().random(),
                ..parent
            },
            parent: Some(parent.span),
            name: name.into(),
            kind: SpanKind::Internal,
            start: self.env.clock.mono(),
            attributes: Vec::new(),
            error: None,
        }
    }

    pub fn finish(&self, span: Span, end: Mono) {
        let mut finished = self.finished.lock();
        if finished.len() < MAX_SPANS {
            finished.push((span, end));
        }
    }

    async fn export(&self, url: &Url, node: &str) {
        let (mut client, mut failing) = (None, false);
        loop {
            self.env.tick(EXPORT_EVERY).await;
            let spans = std::mem::take(&mut *self.finished.lock());
            if spans.is_empty() {
                continue;
            }
            let sent = send(&mut client, url, self.encode(spans, node)).await;
            if let (Err(why), false) = (&sent, failing) {
                warn!(%why, setting = "FLOWER_OTLP_ENDPOINT", "cannot export traces; dropping them until the receiver responds");
            }
            failing = sent.is_err();
        }
    }

    fn encode(&self, spans: Vec<(Span, Mono)>, node: &str) -> String {
        let clock = &self.env.clock;
        let origin = Duration::from_millis(clock.wall_ms()).saturating_sub(clock.mono().0);
        let time = |at: Mono| (origin + at.0).as_nanos().to_string();
        let encode = |(span, end): (Span, Mono)| {
            json!({
                "traceId": hex::encode(span.context.trace),
                "spanId": hex::encode(span.context.span),
                "parentSpanId": span.parent.map(hex::encode).unwrap_or_default(),
                "name": span.name,
                "kind": span.kind as u8,
                "startTimeUnixNano": time(span.start),
                "endTimeUnixNano": time(end),
                "attributes": attributes(span.attributes),
                "status": span.error.map_or(json!({}), |code| json!({ "code": 2, "message": code })),
            })
        };
        let resource = attributes(vec![
            ("service.name", "flower".into()),
            ("service.version", env!("CARGO_PKG_VERSION").into()),
            ("service.instance.id", node.into()),
        ]);
        let scope = json!({ "scope": { "name": "flower" }, "spans": Vec::from_iter(spans.into_iter().map(encode)) });
        json!({ "resourceSpans": [{ "resource": { "attributes": resource }, "scopeSpans": [scope] }] }).to_string()
    }
}

fn attributes(all: Vec<(&'static str, Value)>) -> Vec<Value> {
    let attribute = |(key, value): (&str, Value)| match value {
        Value::Number(number) => json!({ "key": key, "value": { "intValue": number.to_string() } }),
        text => json!({ "key": key, "value": { "stringValue": text } }),
    };
    all.into_iter().map(attribute).collect()
}

async fn send(
    client: &mut Option<reqwest::Client>,
    url: &Url,
    body: String,
) -> reqwest::Result<()> {
    let client = match client {
        Some(client) => client,
        None => client.insert(client_for(url).timeout(EXPORT_TIMEOUT).build()?),
    };
    let request = client
        .post(url.clone())
        .header("content-type", "application/json")
        .body(body);
    let response = request
        .send()
        .await
        .and_then(reqwest::Response::error_for_status);
    response.map(drop).map_err(reqwest::Error::without_url)
}

/// A client for URLs with this scheme that connects directly.
pub(crate) fn client_for(url: &Url) -> reqwest::ClientBuilder {
    install_provider();
    let builder = reqwest::Client::builder().user_agent("flower").no_proxy();
    match url.scheme() {
        // Loading the system's CAs fails in an image that has none.
        "http" => builder.tls_certs_only([]),
        _ => builder,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_only_valid_headers() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let (context, sampled) = parse(valid.as_bytes()).unwrap();
        assert!(sampled && traceparent(context) == valid);
        assert_eq!(
            parse(valid.replace("-01", "-00").as_bytes()),
            Some((context, false))
        );
        let zero = valid.replace("00f067aa0ba902b7", &"0".repeat(16));
        for header in [
            "",
            &valid[1..],
            &valid[..52],
            &valid.replace("00-", "ff-"),
            &zero,
        ] {
            assert_eq!(parse(header.as_bytes()), None, "{header}");
        }
    }
}
