//! Tells the developer's own programs from other callers of a node without tokens.
//!
//! Only those programs are the service. A page has the rights of its user, as in production. A request
//! that comes through a proxy from another computer cannot use test tokens or file links either,
//! because their keys are public.

use std::net::IpAddr;

use flower_api::{access::forbidden, wire::Problem};
use flower_group::users::{
    dev, hop,
    tokens::{Api, bearer},
};
use http::{HeaderMap, HeaderValue, header};

use super::{
    callers::{ANONYMOUS, resembles_jwt},
    client_address,
};
use crate::http::wire::query;

/// The route that issues test tokens.
pub(crate) const TOKEN_PATH: &str = "/v1/dev/token";
/// The headers in which proxies report a client's address.
const ADDRESS_HEADERS: [&str; 4] = [
    "forwarded",
    "x-forwarded-for",
    "x-real-ip",
    "cf-connecting-ip",
];
/// Other headers that proxies add.
const PROXY_HEADERS: [&str; 3] = ["via", "x-forwarded-host", "x-forwarded-proto"];
/// Browsers send one of these with every request to this computer. Node.js sends neither.
const BROWSER_HEADERS: [&str; 2] = ["origin", "sec-fetch-site"];

/// Where a request comes from.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    /// A program on this computer.
    Program,
    /// A browser on this computer, or a local proxy's local client.
    Page,
    /// A proxy's client that may be anywhere.
    Outside,
}

impl Source {
    fn of(headers: &HeaderMap) -> Self {
        let has = |names: &[&str]| names.iter().any(|name| headers.contains_key(*name));
        let is_local = |address: Option<IpAddr>| {
            address.is_some_and(|address| address.to_canonical().is_loopback())
        };
        if has(&ADDRESS_HEADERS) {
            let addresses = ADDRESS_HEADERS.iter();
            let mut addresses = addresses.flat_map(|name| client_address::all(headers, name));
            match addresses.all(is_local) {
                true => Self::Page,
                false => Self::Outside,
            }
        } else if has(&PROXY_HEADERS) {
            Self::Outside
        } else if has(&BROWSER_HEADERS) {
            Self::Page
        } else {
            Self::Program
        }
    }
}

/// Makes a request anonymous unless it may have the rights that it claims. An endpoint's request
/// keeps its header, which means nothing to the node.
pub(crate) fn restrict<B>(
    request: &mut http::Request<B>,
    api: Api,
    is_endpoint: bool,
) -> Result<(), Box<Problem>> {
    let source = Source::of(request.headers());
    let mut given = request.headers().get_all(header::AUTHORIZATION).iter();
    let is_test_token =
        |value: &HeaderValue| bearer(value.as_bytes()).is_some_and(dev::is_test_token);
    let has_grant = || {
        let pairs = query::pairs(request.uri());
        !is_endpoint && pairs.is_ok_and(|pairs| pairs.iter().any(|(name, _)| name == "grant"))
    };
    let mut is_local_only = || {
        api == Api::Admin
            || request.uri().path() == TOKEN_PATH
            || given.any(is_test_token)
            || has_grant()
    };
    if source == Source::Outside && is_local_only() {
        let why = "this request came through a proxy, and a node without tokens keeps its admin API, \
                   test tokens and file links to this computer; configure tokens or an identity provider";
        return Err(forbidden(why).setting("FLOWER_AUTH_DIR").into());
    }
    let header = request
        .headers()
        .get(header::AUTHORIZATION)
        .map(HeaderValue::as_bytes);
    let is_user = header
        .is_some_and(|value| resembles_jwt(value) && !value.starts_with(hop::SCHEME.as_bytes()));
    if source != Source::Program && api == Api::Client && !is_endpoint && !is_user {
        let anonymous = HeaderValue::from_static(ANONYMOUS);
        request
            .headers_mut()
            .insert(header::AUTHORIZATION, anonymous);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_direct_request_without_a_browser_is_a_program() {
        for (name, value, expected) in [
            ("sec-fetch-mode", "cors", Source::Program),
            ("origin", "http://localhost:5173", Source::Page),
            ("sec-fetch-site", "same-origin", Source::Page),
            ("x-forwarded-for", "::ffff:127.0.0.1, ::1", Source::Page),
            ("forwarded", "for=\"[::1]:4711\";proto=http", Source::Page),
            ("x-forwarded-for", "127.0.0.1, 203.0.113.7", Source::Outside),
            ("x-forwarded-for", "203.0.113.7, 127.0.0.1", Source::Outside),
            ("x-forwarded-for", "", Source::Outside),
            ("forwarded", "for=_hidden", Source::Outside),
            ("x-real-ip", "192.168.1.20", Source::Outside),
            ("x-forwarded-proto", "https", Source::Outside),
            ("via", "1.1 tunnel", Source::Outside),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static(value));
            assert_eq!(Source::of(&headers), expected, "{name}: {value}");
        }
    }
}
