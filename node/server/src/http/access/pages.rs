//! Protects a node without tokens from web pages.
//!
//! Any page opened on this computer can send it requests, and with DNS rebinding can read the
//! responses too. The `Origin` and `Host` headers are therefore checked before any request is
//! served.

use std::net::IpAddr;

use flower_api::{errors, wire::Problem};
use flower_group::users::tokens::Api;
use flower_runtime::config::CorsOrigins;
use http::{header, uri::Authority};

/// The `Origin` and `Host` policy of a port without tokens.
#[derive(Debug, Clone)]
pub(crate) struct Gate {
    pub(crate) api: Api,
    /// The origins that may call the client API.
    pub(crate) origins: CorsOrigins,
    /// The port listens on loopback, so only loopback host names are valid.
    pub(crate) loopback: bool,
}

impl Gate {
    pub(crate) fn check<B>(&self, request: &http::Request<B>) -> Result<(), Box<Problem>> {
        let headers = request.headers();
        let named = headers.get(header::HOST);
        let named = named.map(|name| String::from_utf8_lossy(name.as_bytes()));
        // HTTP/2 carries the host in the URI.
        let name = request
            .uri()
            .authority()
            .map(|name| name.as_str().into())
            .or(named);
        if let Some(name) = &name
            && self.loopback
            && !is_loopback(name)
        {
            return Err(another_name(name));
        }
        let is_own = |host: &str| name.as_deref() == Some(host) && is_loopback(host);
        for origin in headers.get_all(header::ORIGIN) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            let listed = self.api == Api::Client && self.origins.allows(&origin);
            if !listed && !origin.strip_prefix("http://").is_some_and(is_own) {
                return Err(self.another_page(&origin));
            }
        }
        Ok(())
    }

    fn another_page(&self, origin: &str) -> Box<Problem> {
        let origin = shown(origin);
        let (detail, setting) = match self.api {
            Api::Client => (
                format!(
                    "origin '{origin}' is not allowed on a node without tokens; add it to \
                     FLOWER_CORS_ORIGINS"
                ),
                "FLOWER_CORS_ORIGINS",
            ),
            Api::Admin => (
                format!(
                    "origin '{origin}' may not call the admin API of a node without tokens; use \
                     a client other than a browser, or configure tokens (FLOWER_AUTH_DIR)"
                ),
                "FLOWER_AUTH_DIR",
            ),
        };
        forbidden(detail, setting)
    }
}

fn another_name(name: &str) -> Box<Problem> {
    let detail = format!(
        "host '{}' is not allowed on a node without tokens; use localhost, 127.0.0.1 or [::1], \
         or configure tokens (FLOWER_AUTH_DIR)",
        shown(name)
    );
    forbidden(detail, "FLOWER_AUTH_DIR")
}

fn forbidden(detail: String, setting: &str) -> Box<Problem> {
    let problem = errors::FORBIDDEN.problem(detail);
    Box::new(problem.setting(setting))
}

fn shown(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Whether a host, with an optional port, refers to this computer regardless of DNS.
fn is_loopback(name: &str) -> bool {
    let is_port = |rest: &str| {
        rest.strip_prefix(':')
            .is_some_and(|n| n.parse::<u16>().is_ok())
    };
    let usual = name
        .strip_prefix("127.0.0.1")
        .or_else(|| name.strip_prefix("localhost"));
    if usual.is_some_and(|rest| rest.is_empty() || is_port(rest)) {
        return true;
    }
    let Ok(name) = name.parse::<Authority>() else {
        return false;
    };
    let host = name.host();
    let address = host.trim_start_matches('[').trim_end_matches(']');
    let address = address.parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: &str = "127.0.0.1:7700";

    fn rejection(api: Api, loopback: bool, host: Option<&str>, origin: Option<&str>) -> String {
        let gate = Gate {
            api,
            origins: "https://app.example, http://localhost:*".parse().unwrap(),
            loopback,
        };
        let mut request = http::Request::builder().uri("/");
        for (name, value) in [("host", host), ("origin", origin)] {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        let rejection = gate.check(&request.body(()).unwrap());
        rejection.err().and_then(|p| p.setting).unwrap_or_default()
    }

    #[test]
    fn allows_only_listed_origins_and_non_browser_clients() {
        let page = |api, origin| rejection(api, true, Some(HERE), origin);
        for api in [Api::Client, Api::Admin] {
            assert_eq!(page(api, None), "");
            assert_eq!(page(api, Some("http://127.0.0.1:7700")), "", "its own");
        }
        for listed in ["https://app.example", "http://localhost:5173"] {
            assert_eq!(page(Api::Client, Some(listed)), "");
            assert_eq!(page(Api::Admin, Some(listed)), "FLOWER_AUTH_DIR");
        }
        for other in [
            "https://evil.example",
            "null",
            "",
            "http://127.0.0.1:7702",
            "https://127.0.0.1:7700",
        ] {
            assert_eq!(page(Api::Client, Some(other)), "FLOWER_CORS_ORIGINS");
            assert_eq!(page(Api::Admin, Some(other)), "FLOWER_AUTH_DIR");
        }
    }

    #[test]
    fn a_loopback_node_accepts_only_loopback_host_names() {
        let named = |loopback, host| rejection(Api::Client, loopback, Some(host), None);
        for here in [
            HERE,
            "localhost",
            "LOCALHOST:1",
            "[::1]:7700",
            "[::ffff:127.0.0.1]:7700",
            "127.8.9.1",
        ] {
            assert_eq!(named(true, here), "", "{here}");
        }
        for other in [
            "evil.example:7700",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "127.0.0.1@evil.example",
            "10.0.0.1",
            "",
            "a b",
        ] {
            assert_eq!(named(true, other), "FLOWER_AUTH_DIR", "{other}");
            assert_eq!(named(false, other), "", "{other}");
        }
        assert_eq!(rejection(Api::Client, true, None, None), "");
        // After DNS rebinding, the page's origin matches the foreign host name.
        let led = ("evil.example:7700", "http://evil.example:7700");
        let led = rejection(Api::Admin, false, Some(led.0), Some(led.1));
        assert_eq!(led, "FLOWER_AUTH_DIR");
    }
}
