//! The arguments of a call, from the request body or the `args` URL parameter.

use axum::body::Body;
use flower_api::wire::Problem;
use flower_cluster::calls::parse_arguments;
use flower_runtime::net::permit::MemoryPermit;
use http_body::Body as _;
use serde_json::Value;

use super::calls::Incoming;
use crate::http::wire::{
    problem::{malformed, too_large},
    query,
};

const NO_ARGUMENTS: &str = "{}";

/// Returns the arguments as JSON text, with the memory permit of the body. Every method accepts
/// both sources; a request that uses both must not contradict itself.
pub(crate) async fn read(
    request: &Incoming,
    body: Body,
) -> Result<(String, MemoryPermit), Box<Problem>> {
    let (bytes, permit) = match body.is_end_stream() {
        true => Default::default(),
        false => request.body(body).await?,
    };
    let args = choose(request, parse_arguments(&bytes)?.to_owned())?;
    if let Some(token) = request.identity.authorized()
        && !request.port.context.tokens.are_off()
    {
        token.details.lock().add_call(&request.function()?, &args);
    }
    Ok((args, permit))
}

fn choose(request: &Incoming, in_body: String) -> Result<String, Box<Problem>> {
    let Some(in_url) = parameter(request)? else {
        return Ok(in_body);
    };
    let in_url = parse_arguments(in_url.as_bytes())?.to_owned();
    if in_body.trim() == NO_ARGUMENTS {
        return Ok(in_url);
    }
    if in_url.trim() == NO_ARGUMENTS || same_json(&in_url, &in_body) {
        return Ok(in_body);
    }
    Err(malformed(
        "the 'args' parameter and the request body contain different arguments; send only one",
    ))
}

fn same_json(in_url: &str, in_body: &str) -> bool {
    // Parsed JSON is many times larger than its text, and only the URL is known to be short.
    let comparable = in_body.len() <= 16 * in_url.len();
    let parse = serde_json::from_str::<Value>;
    comparable && matches!((parse(in_url), parse(in_body)), (Ok(a), Ok(b)) if a == b)
}

/// Returns the decoded `args` parameter. A POST may carry unrelated parameters, such as a
/// proxy's; in a GET they are probably misplaced arguments.
pub(crate) fn parameter(request: &Incoming) -> Result<Option<String>, Box<Problem>> {
    let mut args = None;
    for (name, value) in query::pairs(&request.parts.uri)? {
        match name.as_str() {
            "args" if args.is_some() => {
                return Err(malformed("the 'args' parameter is repeated; send it once"));
            }
            "args" => args = Some(value),
            _ if !request.parts.method.is_safe() => {}
            _ => {
                return Err(malformed(format!(
                    "unknown query parameter '{name:.64}'; expected 'args'"
                )));
            }
        }
    }
    let bound = request.args_bound();
    if args
        .as_ref()
        .is_some_and(|args| args.len() as u64 > bound.bytes)
    {
        return Err(too_large(bound.what, bound.bytes, bound.setting));
    }
    Ok(args)
}
