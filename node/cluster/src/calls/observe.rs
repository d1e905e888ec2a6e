//! Records calls in the node's log, metrics and traces.

use flower_api::wire::{Problem, code};
use flower_group::metrics::Metrics;
use flower_runtime::net::otlp::{Span, SpanKind};
use http::Method;

/// The span that adds a request id to log lines. It has the highest level, so no filter drops it.
pub fn log_span(id: &str, path: &str) -> tracing::Span {
    tracing::error_span!(target: log_target!(), "call", request_id = id, path)
}

/// Logs and counts an error that this group has given.
pub fn note_failure(
    metrics: &Metrics,
    problem: &Problem,
    id: &str,
    path: &str,
    is_forwarded: bool,
) {
    if problem.status >= 500 {
        let _scope = log_span(id, path).entered();
        warn!(
            code = problem.code,
            status = problem.status,
            detail = problem.detail
        );
    }
    // The outcome `refused` does not tell overload from a caller's mistake.
    if problem.code == code::OVERLOADED && !is_forwarded {
        metrics.overloaded.inc();
    }
}

/// Makes a span that of a call.
pub fn describe(span: &mut Span, name: String, partition: &str, id: &str, method: &Method) {
    span.name = name;
    span.kind = SpanKind::Server;
    span.attributes = vec![
        ("flower.partition", partition.into()),
        ("flower.request_id", id.into()),
    ];
    span.set_method(method.as_str());
}

/// Records the status or the error with which a call has ended.
pub fn set_outcome(span: &mut Span, ended: Result<u16, &Problem>) {
    span.set_status(ended.unwrap_or_else(|problem| problem.status));
    if let Err(problem) = ended {
        span.error = span.error.take().map(|_| problem.code.clone());
        (span.attributes).push(("flower.error_code", problem.code.as_str().into()));
    }
}
