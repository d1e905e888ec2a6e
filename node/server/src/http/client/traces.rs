//! The span of a client's call on this node.

use axum::response::Response;
use flower_api::wire::Problem;
use flower_cluster::calls::observe::{describe, set_outcome};
use flower_runtime::net::otlp::Span;
use http::request::Parts;

use super::{calls::Incoming, mounts::Route};
use crate::http::{client::ClientPort, wire::path::kind_of_call};

impl Incoming {
    /// Starts the span if the call is sampled. A call that Flower itself has sent is sampled only
    /// if its origin was.
    pub(crate) fn start_span(&mut self) -> Option<Box<Span>> {
        let (tracer, headers) = (self.port.tracer.get()?, &self.parts.headers);
        let by_action = self.identity.is_action();
        let passed_on = self.is_proxied || self.is_forwarded;
        let kind = match kind_of_call(self.parts.uri.path())? {
            "q" => "query",
            "m" => "mutation",
            "a" if by_action => "endpoint",
            "a" => "action",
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
        self.trace = Some(span.context);
        Some(Box::new(span))
    }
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
        let ended = reply.as_ref().map(|response| response.status().as_u16());
        set_outcome(&mut span, ended.map_err(|problem| &**problem));
        if let Some(tracer) = self.tracer.get() {
            tracer.finish(span, self.context.env.clock.mono());
        }
    }
}
