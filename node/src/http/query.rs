//! Queries over HTTP: their arguments from a body or from the URL, their answers with a tag, or
//! 304 for what the client has already.

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::wire::ReadClass;
use http::{HeaderValue, StatusCode, header as standard};
use tracing::Instrument;

use super::{
    Front, args,
    calls::{Answer, Call, json, serve, span},
    names,
    problem::{malformed, set, set_text},
};
use crate::{
    metrics::CallKind,
    partition::read::query::{Key, canonical, is_named},
};

pub(super) async fn query(State(front): State<Front>, request: Request) -> Response {
    serve(front, Some(CallKind::Query), request, run_query).await
}

async fn run_query(call: Call, body: Body) -> Answer {
    let name = call.function()?;
    let mut class = match call.header(&names::READ)? {
        Some(text) => text.parse::<ReadClass>().map_err(malformed)?,
        None => ReadClass::Local,
    };
    let (args, share) = args::read(&call, body).await?;
    let args =
        canonical(&args).map_err(|why| malformed(format!("the arguments are wrong: {why}")))?;
    let service = call.service()?;
    if let ReadClass::Session { min } = &mut class {
        *min = call.session_floor(&service, *min);
    }
    let key = Key::new(&call.partition, &name, args).for_caller(call.identity.caller());
    let answer = match service.reader.cached(&key, class) {
        Some(answer) => answer,
        None => {
            let query = service.reader.query_key(&key, &share, class, call.deadline);
            Box::pin(query)
                .instrument(span(&call.id, &call.parts.uri))
                .await?
        }
    };
    // What is no printable text names no result.
    let named = call.parts.headers.get_all(standard::IF_NONE_MATCH).iter();
    let mut named = named.filter_map(|value| value.to_str().ok());
    let mut response = match named.any(|value| is_named(value, answer.etag)) {
        false => json(StatusCode::OK, answer.result),
        true => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        }
    };
    let headers = response.headers_mut();
    set_text(headers, names::REQUEST_ID, &call.id);
    headers.insert(names::REVISION, answer.revision.0.into());
    set_text(headers, names::DEPLOYMENT, &answer.deployment);
    set(headers, names::READ_SERVED, class);
    set(headers, standard::ETAG, answer.etag);
    let vary = HeaderValue::from_static("authorization, flower-read");
    headers.insert(standard::VARY, vary);
    headers.insert(
        standard::CACHE_CONTROL,
        HeaderValue::from_static("private, no-cache"),
    );
    Ok(response)
}
