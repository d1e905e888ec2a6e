//! The span of a client's call on this node.

use flower_api::access::Caller;

use super::{
    Front,
    calls::{Call, HandlerResult, kind_of_call},
    names,
    proxy::PROXIED_BY,
};
use crate::net::otlp::{Span, SpanKind, TRACEPARENT};

impl Call {
    /// Starts the span if the call is sampled. A call that Flower itself has sent is sampled only
    /// if its origin was.
    pub(super) fn start_span(&mut self) -> Option<Box<Span>> {
        let (tracer, headers) = (self.front.0.tracer.get()?, &self.parts.headers);
        let by_action = self.identity.caller() == Caller::Action;
        let (kind, from_client) = match kind_of_call(self.parts.uri.path())? {
            "q" => ("query", !by_action),
            "m" => ("mutation", !by_action),
            "a" => (if by_action { "endpoint" } else { "action" }, true),
            _ => return None,
        };
        let passed_on =
            headers.contains_key(PROXIED_BY) || headers.contains_key(names::FORWARDED_BY);
        let mut span = tracer.request(headers.get(TRACEPARENT), from_client && !passed_on)?;
        (span.name, span.kind) = (
            format!("{kind} {}", self.function().ok()?),
            SpanKind::Server,
        );
        span.attributes = vec![
            ("flower.partition", self.partition.name().into()),
            ("flower.request_id", (*self.id).into()),
        ];
        self.trace = Some(span.context);
        Some(Box::new(span))
    }
}

impl Front {
    pub(super) fn finish_span(&self, mut span: Span, answer: &HandlerResult) {
        span.error = match answer {
            Err(problem) => Some(problem.code.clone()),
            Ok(response) if response.status().as_u16() >= 400 => {
                Some(format!("status-{}", response.status().as_u16()))
            }
            Ok(_) => None,
        };
        if let Some(tracer) = self.0.tracer.get() {
            tracer.finish(span, self.0.env.clock.mono());
        }
    }
}
