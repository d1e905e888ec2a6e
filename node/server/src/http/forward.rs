//! The two ends of a request that goes to another group.

use std::time::Duration;

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::{partitions::GROUP_HEADER, wire::Problem};
use flower_cluster::calls::{Exchange, Passed, Routed};
use flower_group::{metrics::CallOutcome, read::watch::Watches, users::tokens::Api};
use flower_runtime::{env::Env, net::peers::Outgoing};
use futures::StreamExt;
use http::{HeaderMap, HeaderName, StatusCode, header::CONTENT_TYPE, request::Parts};

use super::{
    health::{Health, Readiness},
    wire::{
        names,
        problem::{not_ready, respond, set},
    },
};
use crate::service::Service;

/// A watch sends a keepalive at least every 15 seconds.
const SILENCE: Duration = Duration::from_secs(16);

type Result<T> = std::result::Result<T, Box<Problem>>;

/// Whether a request comes from another group. Fails if this node should not have got it.
pub(crate) fn admit_proxied(health: &Health, node: &Service, headers: &HeaderMap) -> Result<bool> {
    let Some(cluster) = headers.get(names::PROXIED_BY) else {
        return Ok(false);
    };
    if (node.group.consensus.me().cluster()).is_none_or(|ours| ours.0 != *cluster) {
        return Err(not_ready(
            "a group address leads to a node of another cluster; register the groups again",
        ));
    }
    node.cluster.check_registered()?;
    match &**health.verdict.load() {
        // The Service would not have chosen this node either.
        Readiness::NotReady(why) => Err(not_ready(format!("the node is not ready: {why}"))),
        Readiness::Ready => Ok(true),
    }
}

/// A request as another group gets it.
pub(crate) fn passed(api: Api, parts: &Parts, body: Bytes, exchange: Exchange) -> Passed {
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut request = Outgoing::new(parts.method.clone(), path, body);
    for name in [CONTENT_TYPE, HeaderName::from_static("last-event-id")] {
        for value in parts.headers.get_all(&name) {
            request.headers.append(&name, value.clone());
        }
    }
    Passed {
        api,
        request,
        exchange,
        upload: None,
    }
}

/// The response for a call. Another group's error is no failure of this node, so it becomes a
/// response too, which carries its outcome for the metrics.
pub(crate) fn encode<T>(
    Routed { result, group }: Routed<T>,
    id: &str,
    encode: impl FnOnce(T) -> Response,
) -> Result<Response> {
    let Some(group) = group else {
        return result.map(encode);
    };
    let mut response = result.map(encode).unwrap_or_else(|problem| {
        let outcome = CallOutcome::of_problem(&problem);
        let mut response = respond(*problem, id);
        response.extensions_mut().clear();
        response.extensions_mut().insert(outcome);
        response
    });
    set(response.headers_mut(), GROUP_HEADER, group);
    Ok(response)
}

/// Like [`encode`], for a request that was passed on; `None` if this group must serve it.
pub(crate) fn encode_passed(
    routed: Routed<Option<Response>>,
    id: &str,
) -> Result<Option<Response>> {
    match routed.result {
        Ok(None) => Ok(None),
        _ => encode(routed, id, Option::unwrap_or_default).map(Some),
    }
}

/// Ends a streamed response when the node closes.
pub(crate) fn until_closing(watches: &Watches, response: Response) -> Response {
    if response.status() != StatusCode::OK {
        return response;
    }
    let watches = watches.clone();
    let closing = async move { watches.closing().await };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(closing)))
}

/// Ends a watch once the node that serves it has fallen silent, so that its client reconnects.
pub(crate) fn until_silent(env: &Env, body: Body) -> Body {
    let state = (env.clone(), body.into_data_stream());
    Body::from_stream(futures::stream::unfold(state, async |(env, mut stream)| {
        let item = env.within(SILENCE, stream.next()).await??;
        Some((item, (env, stream)))
    }))
}
