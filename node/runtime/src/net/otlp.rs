//! Distributed traces: the W3C headers, sampling and spans.

mod export;

use std::sync::Arc;

use flower_engine::{LogScope, TraceContext};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use serde_json::Value;

use crate::{
    config::{TraceOptions, traces::Sampler},
    env::{Env, Mono},
};
pub use opentelemetry::trace::SpanKind;

/// The header that names a request's trace and parent span.
pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// The header with what vendors add to a trace.
pub const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
/// The entries of a `tracestate` beyond this size are dropped.
const STATE_BYTES: usize = 512;
/// Spans that wait for export. Further ones are dropped.
const MAX_SPANS: usize = 2_048;

/// The header that makes a request part of a span.
pub fn traceparent(TraceContext { trace, span }: TraceContext) -> HeaderValue {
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

/// The headers that make a request part of a span, if there is one.
pub fn headers(
    context: Option<TraceContext>,
    state: Option<&Arc<str>>,
) -> impl Iterator<Item = (HeaderName, HeaderValue)> + use<> {
    let state = context
        .and(state)
        .and_then(|state| HeaderValue::from_str(state).ok());
    let parent = context.map(|context| (TRACEPARENT, traceparent(context)));
    parent
        .into_iter()
        .chain(state.map(|state| (TRACESTATE, state)))
}

/// The span that a request names as its parent, and whether it is sampled.
pub fn parent(headers: &HeaderMap) -> Option<(TraceContext, bool)> {
    parse(headers.get(TRACEPARENT)?.as_bytes())
}

/// The `tracestate` of a request. It counts only beside a valid `traceparent`.
pub fn state(headers: &HeaderMap) -> Option<Arc<str>> {
    parent(headers)?;
    let values = headers
        .get_all(TRACESTATE)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut state = String::new();
    for entry in values.flat_map(|value| value.split(',')).map(str::trim) {
        if entry.contains('=') && state.len() + entry.len() <= STATE_BYTES {
            state.extend([entry, ","]);
        }
    }
    state.strip_suffix(',').map(Arc::from)
}

/// A span that has started.
pub struct Span {
    /// Its ids.
    pub context: TraceContext,
    /// The request's `tracestate`.
    pub state: Option<Arc<str>>,
    parent: Option<[u8; 8]>,
    /// What it measures.
    pub name: String,
    /// Its role in a request.
    pub kind: SpanKind,
    /// When it began.
    pub start: Mono,
    /// Each value is a string or an integer.
    pub attributes: Vec<(&'static str, Value)>,
    /// The error code, if the work failed.
    pub error: Option<String>,
}

impl Span {
    /// Records an HTTP method. Unknown ones share a value, because anyone can make them up.
    pub fn set_method(&mut self, method: &str) {
        const KNOWN: [&str; 9] = [
            "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE",
        ];
        let method = if KNOWN.contains(&method) {
            method
        } else {
            "_OTHER"
        };
        self.attributes.push(("http.request.method", method.into()));
    }

    /// Records an HTTP status. A 4xx is an error for a client, but not for a server.
    pub fn set_status(&mut self, status: u16) {
        self.attributes
            .push(("http.response.status_code", status.into()));
        let first_error = if self.kind == SpanKind::Client {
            400
        } else {
            500
        };
        self.error = (status >= first_error).then(|| status.to_string());
    }
}

/// Samples traces, and collects their spans for export.
pub struct Tracer {
    env: Env,
    sampler: Sampler,
    ids: Mutex<StdRng>,
    finished: Mutex<Vec<(Span, Mono)>>,
}

impl Tracer {
    /// Starts exporting; `None` if no receiver is configured. `node` is the node's name.
    pub fn start(env: &Env, options: &TraceOptions, node: &str) -> Option<Arc<Self>> {
        for warning in &options.warnings {
            warn!("{warning}");
        }
        let exporter = export::exporter(options.url.as_ref()?, options, node)
            .inspect_err(|why| warn!(%why, "cannot export traces"))
            .ok()?;
        let tracer = Arc::new(Self {
            env: env.clone(),
            sampler: options.sampler,
            ids: Mutex::new(env.seeds.child("trace ids").rng()),
            finished: Mutex::default(),
        });
        let source = tracer.clone();
        env.tasks.spawn_brief("traces", async move {
            tokio::select! {
                () = source.env.tasks.stopping() => {}
                () = export::run(&source.env, exporter, &source.finished) => {}
            }
        });
        Some(tracer)
    }

    /// Depends only on the id, so that all nodes agree.
    fn samples(&self, trace: [u8; 16]) -> bool {
        u128::from_be_bytes(trace) % u128::from(Sampler::ALL) < u128::from(self.sampler.share)
    }

    /// The span of a request, if it is sampled. Without a valid header, only a `root` may be.
    pub fn request(&self, headers: &HeaderMap, root: bool) -> Option<Span> {
        let Some((parent, flagged)) = parent(headers) else {
            let trace = root.then(|| self.ids.lock().random::<[u8; 16]>())?;
            return self.samples(trace).then(|| Span {
                parent: None,
                ..self.child(
                    TraceContext {
                        trace,
                        span: [0; 8],
                    },
                    "",
                )
            });
        };
        let sampled = if self.sampler.follows_parent {
            flagged
        } else {
            self.samples(parent.trace)
        };
        sampled.then(|| Span {
            state: state(headers),
            ..self.child(parent, "")
        })
    }

    /// A span within that of a request, if the request is traced.
    pub fn within(&self, scope: &LogScope, name: impl Into<String>) -> Option<Span> {
        let span = self.child(scope.trace()?, name);
        Some(Span {
            state: scope.trace_state().cloned(),
            ..span
        })
    }

    fn child(&self, parent: TraceContext, name: impl Into<String>) -> Span {
        Span {
            context: TraceContext {
                span: self.ids.lock().random(),
                ..parent
            },
            state: None,
            parent: Some(parent.span),
            name: name.into(),
            kind: SpanKind::Internal,
            start: self.env.clock.mono(),
            attributes: Vec::new(),
            error: None,
        }
    }

    /// Queues a span for export, unless too many wait.
    pub fn finish(&self, span: Span, end: Mono) {
        let mut finished = self.finished.lock();
        if finished.len() < MAX_SPANS {
            finished.push((span, end));
        }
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
