//! Sends spans as OTLP over HTTP with JSON.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use http::header;
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use reqwest::Url;
use serde_json::{Value, json};

use super::Span;
use crate::{
    config::traces::TraceOptions,
    env::{Env, Mono},
};

const EXPORT_EVERY: Duration = Duration::from_millis(500);
/// The pause before a batch is sent again. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// A batch is dropped if its next attempt would be later than this.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// Why a batch was not accepted.
struct Refusal {
    why: String,
    /// The least time to wait; `None` if a retry would not help.
    retry_after: Option<Duration>,
}

pub(super) struct Exporter {
    env: Env,
    url: Url,
    options: TraceOptions,
    resource: Vec<Value>,
    /// Created on first use.
    client: Option<reqwest::Client>,
    jitter: StdRng,
    failing: bool,
}

impl Exporter {
    /// `None` if no receiver is configured.
    pub fn new(env: &Env, options: &TraceOptions, node: &str) -> Option<Self> {
        let url = options.url.clone()?;
        let mut resource = BTreeMap::from([
            ("service.name", "flower"),
            ("service.version", env!("CARGO_PKG_VERSION")),
            ("service.instance.id", node),
        ]);
        resource.extend(
            options
                .resource
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str())),
        );
        Some(Self {
            env: env.clone(),
            url,
            options: options.clone(),
            resource: resource
                .into_iter()
                .map(|(key, value)| attribute((key, value.into())))
                .collect(),
            client: None,
            jitter: env.seeds.child("trace retries").rng(),
            failing: false,
        })
    }

    pub async fn run(&mut self, finished: &Mutex<Vec<(Span, Mono)>>) {
        loop {
            self.env.tick(EXPORT_EVERY).await;
            let spans = std::mem::take(&mut *finished.lock());
            if !spans.is_empty() {
                let body = self.encode(spans);
                self.deliver(body.into()).await;
            }
        }
    }

    async fn deliver(&mut self, body: Bytes) {
        let deadline = self.env.clock.mono() + RETRY_FOR;
        let mut pause = FIRST_PAUSE;
        while let Err(Refusal { why, retry_after }) = self.send(body.clone()).await {
            if !std::mem::replace(&mut self.failing, true) {
                warn!(%why, "cannot export traces; some are dropped until the receiver accepts them");
            }
            let backoff = pause.mul_f64(self.jitter.random_range(0.5..1.5));
            match retry_after.map(|least| least.max(backoff)) {
                Some(wait) if self.env.clock.mono() + wait < deadline => self.env.sleep(wait).await,
                _ => return,
            }
            pause *= 2;
        }
        self.failing = false;
    }

    async fn send(&mut self, body: Bytes) -> Result<(), Refusal> {
        let unreachable = |error: reqwest::Error| Refusal {
            why: error.without_url().to_string(),
            retry_after: Some(Duration::ZERO),
        };
        let client = match &self.client {
            Some(client) => client.clone(),
            None => self
                .client
                .insert(client_for(&self.url).build().map_err(unreachable)?)
                .clone(),
        };
        let request = client
            .post(self.url.clone())
            .timeout(self.options.timeout)
            .header(header::CONTENT_TYPE, "application/json")
            .headers(self.options.headers.clone());
        let response = request.body(body).send().await.map_err(unreachable)?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let wait = response.headers().get(header::RETRY_AFTER);
        let seconds = wait.and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
        Err(Refusal {
            why: format!("the receiver responded with {status}"),
            retry_after: matches!(status.as_u16(), 429 | 502..=504)
                .then(|| Duration::from_secs(seconds.unwrap_or(0).into())),
        })
    }

    fn encode(&self, spans: Vec<(Span, Mono)>) -> String {
        let clock = &self.env.clock;
        let origin = Duration::from_millis(clock.wall_ms()).saturating_sub(clock.mono().0);
        let time = |at: Mono| (origin + at.0).as_nanos().to_string();
        let encode = |(span, end): (Span, Mono)| {
            let error = span
                .error
                .clone()
                .map(|code| ("error.type", Value::from(code)));
            let attributes =
                Vec::from_iter(span.attributes.into_iter().chain(error).map(attribute));
            json!({
                "traceId": hex::encode(span.context.trace),
                "spanId": hex::encode(span.context.span),
                "traceState": span.state.as_deref().unwrap_or_default(),
                "parentSpanId": span.parent.map(hex::encode).unwrap_or_default(),
                "name": span.name,
                "kind": span.kind as u8,
                "startTimeUnixNano": time(span.start),
                "endTimeUnixNano": time(end),
                "attributes": attributes,
                "status": span.error.map_or(json!({}), |code| json!({ "code": 2, "message": code })),
            })
        };
        let scope = json!({ "scope": { "name": "flower" }, "spans": Vec::from_iter(spans.into_iter().map(encode)) });
        json!({ "resourceSpans": [{ "resource": { "attributes": self.resource }, "scopeSpans": [scope] }] }).to_string()
    }
}

fn attribute((key, value): (&str, Value)) -> Value {
    match value {
        Value::Number(number) => json!({ "key": key, "value": { "intValue": number.to_string() } }),
        text => json!({ "key": key, "value": { "stringValue": text } }),
    }
}

/// A client for URLs with this scheme that connects directly.
fn client_for(url: &Url) -> reqwest::ClientBuilder {
    let builder = reqwest::Client::builder().user_agent("flower").no_proxy();
    match url.scheme() {
        // Loading the system's CAs fails in an image that has none.
        "http" => builder.tls_certs_only([]),
        _ => builder,
    }
}
