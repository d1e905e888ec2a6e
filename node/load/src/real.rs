//! A target for real nodes, addressed by URL, that records each call's latency. This module reads
//! the clock.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use flower_api::wire::header;
use flower_cli::client::{self, Api, BadUrl, Connector, Stream};
use http::Method;
use serde_json::Value;

use crate::target::{AttemptResult, NoAnswer, Target};

/// Timeout for one attempt.
const CALL_LIMIT: Duration = Duration::from_secs(12);
/// Maximum latency samples of each kind. Later attempts are only counted.
const TIMES_MAX: usize = 1 << 20;

/// Statistics for the attempts of one kind of call.
#[derive(Default)]
struct AttemptStats {
    answered: u64,
    failed: u64,
    /// Latencies of the successful attempts, in microseconds.
    took: Vec<u32>,
}

/// Nodes, or a Service in front of them. Clones share connections and statistics.
#[derive(Clone)]
pub struct Real {
    apis: Arc<BTreeMap<String, Api>>,
    tries: Arc<Mutex<BTreeMap<String, AttemptStats>>>,
}

/// The latency summary for one kind of call.
#[derive(Debug, Clone, PartialEq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LatencySummary {
    /// The function and its read class, or the name of another API call.
    pub kind: String,
    /// Attempts that got a result or a declared fault.
    pub answered: u64,
    /// Attempts that were rejected or got no response.
    pub failed: u64,
    /// Successful attempts per second.
    pub per_second: f64,
    /// Median latency, in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// Maximum.
    pub max_ms: f64,
}

impl AttemptStats {
    fn took(&self, kind: &str, elapsed: Duration) -> LatencySummary {
        let mut sorted = self.took.clone();
        sorted.sort_unstable();
        // The nearest-rank percentile, with `share` in thousandths.
        let at = |share: usize| {
            let place = (sorted.len() * share).div_ceil(1_000).saturating_sub(1);
            f64::from(sorted.get(place).copied().unwrap_or(0)) / 1_000.0
        };
        LatencySummary {
            kind: kind.to_owned(),
            answered: self.answered,
            failed: self.failed,
            per_second: self.answered as f64 / elapsed.as_secs_f64().max(0.001),
            p50_ms: at(500),
            p99_ms: at(990),
            p999_ms: at(999),
            max_ms: at(1_000),
        }
    }
}

impl Real {
    /// Nodes at `urls`, called with `token`.
    ///
    /// # Errors
    /// `BadUrl` for anything but a scheme, a host and a port.
    pub fn new(
        urls: &[String],
        token: Option<&str>,
        connector: &Connector,
    ) -> Result<Self, BadUrl> {
        let apis = urls
            .iter()
            .map(|url| Ok((url.clone(), Api::new(url, token, connector)?)));
        Ok(Self {
            apis: Arc::new(apis.collect::<Result<_, BadUrl>>()?),
            tries: Arc::default(),
        })
    }

    fn tries(&self) -> MutexGuard<'_, BTreeMap<String, AttemptStats>> {
        self.tries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The latency summaries so far, with rates over `elapsed`.
    pub fn took(&self, elapsed: Duration) -> Vec<LatencySummary> {
        let tries = self.tries();
        let took = tries.iter().map(|(kind, tries)| tries.took(kind, elapsed));
        took.collect()
    }

    async fn send(&self, host: &str, kind: String, sent: Request<'_>) -> AttemptResult {
        let Some(api) = self.apis.get(host) else {
            return AttemptResult::None(NoAnswer::NotSent);
        };
        let begun = Instant::now();
        let path = format!("/v1/p/_/{}", sent.path);
        let response = api
            .send(sent.method, &path, &sent.headers, sent.body, CALL_LIMIT)
            .await;
        let ended = match response {
            Ok(response) => AttemptResult::of(&response),
            Err(client::NoAnswer::NotSent { .. }) => AttemptResult::None(NoAnswer::NotSent),
            Err(client::NoAnswer::Lost { .. }) => AttemptResult::None(NoAnswer::Lost),
        };
        self.note(kind, &ended, begun.elapsed());
        ended
    }

    fn note(&self, kind: String, ended: &AttemptResult, took: Duration) {
        let mut tries = self.tries();
        let tries = tries.entry(kind).or_default();
        let answered = match ended {
            AttemptResult::Result { .. } => true,
            AttemptResult::Problem(problem) => problem.code.starts_with("fault:"),
            AttemptResult::None(_) => false,
        };
        if !answered {
            tries.failed += 1;
            return;
        }
        tries.answered += 1;
        if tries.took.len() < TIMES_MAX {
            let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
            tries.took.push(micros);
        }
    }
}

/// A request, with its path relative to the partition.
struct Request<'a> {
    method: Method,
    path: &'a str,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
}

impl Target for Real {
    async fn mutate(&self, host: &str, name: &str, key: &str, args: &Value) -> AttemptResult {
        let request = Request {
            method: Method::POST,
            path: &format!("m/{name}"),
            headers: vec![(header::IDEMPOTENCY_KEY, key.to_owned())],
            body: args.to_string().into(),
        };
        self.send(host, name.to_owned(), request).await
    }

    async fn query(&self, host: &str, name: &str, class: &str, args: &Value) -> AttemptResult {
        let request = Request {
            method: Method::POST,
            path: &format!("q/{name}"),
            headers: vec![(header::READ, class.to_owned())],
            body: args.to_string().into(),
        };
        let class = class.split(';').next().unwrap_or(class);
        self.send(host, format!("{name} {class}"), request).await
    }

    async fn other(
        &self,
        host: &str,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Option<AttemptResult> {
        let kind = path.split('/').next().unwrap_or(path);
        let kind = format!("{method} {kind}");
        let request = Request {
            method,
            path,
            headers: Vec::new(),
            body: body.into(),
        };
        Some(self.send(host, kind, request).await)
    }

    async fn watch(
        &self,
        host: &str,
        headers: &[(&'static str, &str)],
        body: Vec<u8>,
    ) -> Option<Stream> {
        let api = self.apis.get(host)?;
        let owned = headers
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()));
        let headers: Vec<_> = owned.collect();
        let opened = api.stream("/v1/p/_/watch", &headers, body.into(), CALL_LIMIT);
        opened.await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_percentiles() {
        let tries = AttemptStats {
            answered: 1_000,
            failed: 1,
            took: (1..=1_000).rev().map(|ms| ms * 1_000).collect(),
        };
        let took = tries.took("put", Duration::from_secs(4));
        assert_eq!((took.p50_ms, took.p99_ms), (500.0, 990.0));
        assert_eq!((took.p999_ms, took.max_ms), (999.0, 1_000.0));
        assert_eq!(took.per_second, 250.0);
        let none = AttemptStats::default().took("put", Duration::ZERO);
        assert_eq!((none.p50_ms, none.max_ms), (0.0, 0.0));
    }
}
