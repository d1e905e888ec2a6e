//! The list of origins that may call the client API from a browser.

use std::{collections::BTreeSet, str::FromStr};

/// Origins whose pages may call the client API.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CorsOrigins {
    all: bool,
    some: BTreeSet<String>,
    /// Schemes and hosts that are allowed on any port.
    any_port: BTreeSet<String>,
}

impl CorsOrigins {
    /// Whether no origin is allowed.
    pub fn is_none(&self) -> bool {
        !self.all && self.some.is_empty() && self.any_port.is_empty()
    }

    /// Whether `origin` is allowed.
    pub fn allows(&self, origin: &str) -> bool {
        let is_port = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
        let host = match origin.rsplit_once(':') {
            Some((host, port)) if is_port(port) => host,
            _ => origin,
        };
        self.all || self.some.contains(origin) || self.any_port.contains(host)
    }
}

impl FromStr for CorsOrigins {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut origins = Self::default();
        for origin in text.split(',').map(str::trim).filter(|o| !o.is_empty()) {
            if origin == "*" {
                origins.all = true;
            } else if let Some(host) = origin.strip_suffix(":*").filter(|host| is_origin(host)) {
                origins.any_port.insert(host.to_owned());
            } else if is_origin(origin) {
                origins.some.insert(origin.to_owned());
            } else {
                let shown: String = origin.chars().take(80).collect();
                return Err(format!(
                    "'{shown}' is not a valid origin; use a lowercase scheme and host without a \
                     path, such as https://app.example.com"
                ));
            }
        }
        Ok(origins)
    }
}

/// Whether `text` is a lowercase scheme and host with an optional port, as browsers send it.
fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else {
        return false;
    };
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-.:[]+_".contains(&b);
    !scheme.is_empty() && !host.is_empty() && text.len() <= 255 && {
        scheme.bytes().all(plain) && host.bytes().all(plain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_a_list_of_origins_or_a_wildcard() {
        let parse = |text: &str| text.parse::<CorsOrigins>();
        assert!(parse("").unwrap().is_none());
        let two = parse("https://a.example, http://localhost:3000").unwrap();
        assert!(two.allows("https://a.example") && two.allows("http://localhost:3000"));
        assert!(!two.allows("https://a.example:443") && !two.allows("null") && !two.is_none());
        assert!(parse("*").unwrap().allows("null"));
        let ports = parse("http://localhost:*").unwrap();
        assert!(ports.allows("http://localhost:5173") && ports.allows("http://localhost"));
        assert!(
            !ports.allows("http://localhost.example:80") && !ports.allows("https://localhost:1")
        );
        assert!(!ports.allows("http://localhost:80x") && !ports.is_none());
        for bad in [
            "a.example",
            "https://",
            "https://a/b",
            "https://A.example",
            "null",
            "http://*:*",
            "http://localhost:5*",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
