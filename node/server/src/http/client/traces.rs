//! The span of a client's call on this node.

use std::sync::Arc;

use axum::response::Response;
use flower_api::wire::Problem;
use flower_runtime::net::otlp::{self, Span, SpanKind, TRACESTATE};
use http::{Method, request::Parts};

use super::{calls::Call, mounts::Route};
use crate::http::{
    client::ClientPort,
    forward::proxy::PROXIED_BY,
    wire::{names, path::kind_of_call},
};

impl Call {
    /// Starts the span if the call is sampled. A call that Flower itself has sent is sampled only
    /// if its origin was.
    pub(crate) fn start_span(&mut self) -> Option<Box<Span>> {
        let (tracer, headers) = (self.port.tracer.get()?, &self.parts.headers);
        let by_action = self.identity.is_action();
        let passed_on =
            headers.contains_key(PROXIED_BY) || headers.contains_key(names::FORWARDED_BY);
        let kind = match kind_of_call(self.parts.uri.path())? {
            "q" => "query",
            "m" => "mutation",
            "a" if !by_action => "action",
            "a" if passed_on => "endpoint",
            // This node has started the span of the endpoint's own request.
            "a" => {
                self.trace = otlp::parent(headers).map(|(context, _)| context);
                return None;
            }
            _ => return None,
        };
        let mut span = tracer.request(headers, !by_action && !passed_on)?;
        let name = format!("{kind} {}", self.function().ok()?);
        describe(
            &mut span,
            name,
            self.partition.name(),
            &self.id,
            &self.parts.method,
        );
        if span.state.is_none() && self.parts.headers.contains_key(TRACESTATE) {
            Arc::make_mut(&mut self.parts).headers.remove(TRACESTATE);
        }
        self.trace = Some(span.context);
        Some(Box::new(span))
    }
}

fn describe(span: &mut Span, name: String, partition: &str, request_id: &str, method: &Method) {
    span.name = name;
    span.kind = SpanKind::Server;
    span.attributes = vec![
        ("flower.partition", partition.into()),
        ("flower.request_id", request_id.into()),
    ];
    span.set_method(method.as_str());
}

impl ClientPort {
    /// Starts the span of a request to an endpoint, if it is sampled.
    pub(crate) fn start_endpoint_span(
        &self,
        parts: &Parts,
        route: &Route,
        request_id: &str,
    ) -> Option<Span> {
        let mut span = self.tracer.get()?.request(&parts.headers, true)?;
        describe(
            &mut span,
            format!("endpoint {}", route.name),
            &route.partition,
            request_id,
            &parts.method,
        );
        span.attributes
            .push(("http.route", route.template.as_str().into()));
        Some(span)
    }

    pub(crate) fn finish_span(&self, mut span: Span, reply: &Result<Response, Box<Problem>>) {
        match reply {
            Ok(response) => span.set_status(response.status().as_u16()),
            Err(problem) => {
                span.set_status(problem.status);
                span.error = span.error.take().map(|_| problem.code.clone());
                span.attributes
                    .push(("flower.error_code", problem.code.as_str().into()));
            }
        }
        if let Some(tracer) = self.tracer.get() {
            tracer.finish(span, self.context.env.clock.mono());
        }
    }
}
