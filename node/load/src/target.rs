//! The transport that clients call through. It makes one attempt per call and reports whether the
//! call may have been executed. Callers decide on retries.

use std::time::Duration;

use flower_api::wire::{Outcome, Problem, header};
use flower_cli::client::Stream;
use flower_runtime::net::dial::BufferedResponse;
use http::Method;
use serde_json::{Value, json};

/// Delay between attempts of a call that must succeed.
const AGAIN: Duration = Duration::from_millis(50);

/// The reason there is no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// The request was not sent.
    NotSent,
    /// The request may have been executed.
    Lost,
}

/// The result of one attempt.
#[derive(Debug, Clone)]
pub enum AttemptResult {
    /// The stored result.
    Result {
        /// JSON.
        value: Value,
        /// It came from the receipt.
        replayed: bool,
        /// Revision.
        revision: u64,
    },
    /// Rejected or failed.
    Problem(Box<Problem>),
    /// No response.
    None(NoAnswer),
}

impl AttemptResult {
    /// Parses a response.
    pub fn of(response: &BufferedResponse) -> Self {
        let garbled = |e: serde_json::Error| {
            Box::new(Problem {
                outcome: Outcome::Unknown,
                ..Problem::new(
                    response.status.as_u16(),
                    "garbled",
                    "Garbled",
                    e.to_string(),
                )
            })
        };
        if !response.status.is_success() {
            let problem = serde_json::from_slice(&response.body);
            return Self::Problem(problem.unwrap_or_else(garbled));
        }
        let revision = response.header(header::REVISION);
        match serde_json::from_slice(&response.body) {
            Ok(value) => Self::Result {
                value,
                replayed: response.header(header::REPLAYED) == Some("true"),
                revision: revision.and_then(|r| r.parse().ok()).unwrap_or(0),
            },
            Err(error) => Self::Problem(garbled(error)),
        }
    }
}

/// Calls nodes by their hosts.
pub trait Target: Sync {
    /// Calls a mutation once.
    fn mutate(
        &self,
        host: &str,
        name: &str,
        key: &str,
        args: &Value,
    ) -> impl Future<Output = AttemptResult> + Send;

    /// Calls a query once, with the given `flower-read` header.
    fn query(
        &self,
        host: &str,
        name: &str,
        class: &str,
        args: &Value,
    ) -> impl Future<Output = AttemptResult> + Send;

    /// Opens a watch with the given headers and body; `None` if it is rejected or gets no response.
    fn watch(
        &self,
        host: &str,
        headers: &[(&'static str, &str)],
        body: Vec<u8>,
    ) -> impl Future<Output = Option<Stream>> + Send;

    /// Makes any other client API call once, by its path relative to the partition. Returns `None`
    /// if the target supports only the calls above.
    fn other(
        &self,
        _host: &str,
        _method: Method,
        _path: &str,
        _body: Vec<u8>,
    ) -> impl Future<Output = Option<AttemptResult>> + Send {
        std::future::ready(None)
    }
}

/// Calls a mutation with one key, trying the hosts in turn until its outcome is known.
///
/// # Panics
/// If it is rejected permanently.
pub async fn write(
    target: &impl Target,
    hosts: &[String],
    name: &str,
    key: &str,
    args: &Value,
) -> (Value, bool) {
    for host in hosts.iter().cycle() {
        match target.mutate(host, name, key, args).await {
            AttemptResult::Result {
                value, replayed, ..
            } => return (value, replayed),
            AttemptResult::Problem(problem) => assert!(problem.retryable, "{problem}"),
            AttemptResult::None(_) => {}
        }
        tokio::time::sleep(AGAIN).await;
    }
    unreachable!("the cycle has no end")
}

/// Calls a query, trying the hosts in turn until it succeeds.
pub async fn read(
    target: &impl Target,
    hosts: &[String],
    name: &str,
    class: &str,
    args: &Value,
) -> Value {
    read_at(target, hosts, name, class, args).await.0
}

/// Like [`read`], but also returns the response's revision.
pub async fn read_at(
    target: &impl Target,
    hosts: &[String],
    name: &str,
    class: &str,
    args: &Value,
) -> (Value, u64) {
    for host in hosts.iter().cycle() {
        if let AttemptResult::Result {
            value, revision, ..
        } = target.query(host, name, class, args).await
        {
            return (value, revision);
        }
        tokio::time::sleep(AGAIN).await;
    }
    unreachable!("the cycle has no end")
}

/// The serials of all traces, as a fresh read.
pub async fn traces(target: &impl Target, hosts: &[String]) -> Vec<u64> {
    let mut all: Vec<u64> = Vec::new();
    loop {
        let after = all.last().copied().unwrap_or(0);
        let args = json!({ "after": after });
        let page = read(target, hosts, "traces", "fresh", &args).await;
        let page: Vec<u64> = serde_json::from_value(page).unwrap_or_default();
        if page.is_empty() {
            return all;
        }
        all.extend(page);
    }
}
