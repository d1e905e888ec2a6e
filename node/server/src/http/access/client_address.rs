//! Finds a client's address in the header of a trusted proxy.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use http::{HeaderMap, HeaderName, header::FORWARDED, request::Parts};

use crate::http::access::Access;

impl Access {
    /// The name under which an anonymous client is limited: its IPv4 address or IPv6 /64 network.
    pub(crate) fn source(&self, parts: &Parts) -> String {
        let Some(peer) = parts.extensions.get::<IpAddr>() else {
            return String::new();
        };
        let address = self.reported_address(parts).unwrap_or_else(|| {
            self.note_fallback(*peer);
            *peer
        });
        match address.to_canonical() {
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).to_string(),
            IpAddr::V4(ip) => ip.to_string(),
        }
    }

    /// The address that a trusted proxy reports, or else that of the connection.
    pub(crate) fn client_address(&self, parts: &Parts) -> Option<IpAddr> {
        let peer = parts.extensions.get::<IpAddr>()?;
        Some(self.reported_address(parts).unwrap_or(*peer).to_canonical())
    }

    fn reported_address(&self, parts: &Parts) -> Option<IpAddr> {
        let name = self.context.settings.users.address_header.as_ref()?;
        reported(
            &parts.headers,
            name,
            self.context.settings.users.address_hops,
        )
    }

    fn note_fallback(&self, peer: IpAddr) {
        let Some(header) = &self.context.settings.users.address_header else {
            return;
        };
        let fallbacks = &self.context.metrics.address_fallbacks;
        let requests = fallbacks.get() + 1;
        fallbacks.inc();
        if requests.is_power_of_two() {
            warn!(
                %header,
                hops = self.context.settings.users.address_hops,
                %peer,
                requests,
                "the client address header is missing, invalid or has too few values, so clients \
                 share the proxy's rate limits; check the proxy and FLOWER_CLIENT_ADDRESS_HOPS"
            );
        }
    }
}

/// Each proxy appends a value. A client can forge those before them, so this reads from the end.
fn reported(headers: &HeaderMap, name: &HeaderName, hops: usize) -> Option<IpAddr> {
    let lines = headers.get_all(name).iter().rev();
    let values = lines.flat_map(|line| split_from_end(line.as_bytes(), b','));
    // An escaped quote would move the boundaries of the values.
    let mut values = values.take_while(|value| !value.contains(&b'\\'));
    address(name.as_str(), values.nth(hops.saturating_sub(1))?)
}

/// Every value of a header; `None` for one that is not an address.
pub(super) fn all<'a>(
    headers: &'a HeaderMap,
    name: &'a str,
) -> impl Iterator<Item = Option<IpAddr>> + 'a {
    let lines = headers.get_all(name).into_iter();
    let values = lines.flat_map(|line| split_from_end(line.as_bytes(), b','));
    values.map(move |value| address(name, value))
}

fn address(header: &str, value: &[u8]) -> Option<IpAddr> {
    let text = match header == FORWARDED && value.contains(&b'=') {
        true => forwarded_for(value)?,
        false => str::from_utf8(value).ok()?.trim(),
    };
    let with_port = || Some(text.parse::<SocketAddr>().ok()?.ip());
    let in_brackets = || text.strip_prefix('[')?.strip_suffix(']')?.parse().ok();
    text.parse().ok().or_else(with_port).or_else(in_brackets)
}

/// The `for` parameter in an element of a `Forwarded` header (RFC 7239).
fn forwarded_for(element: &[u8]) -> Option<&str> {
    let pairs = split_from_end(element, b';');
    let pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    let mut found = pairs.filter(|(name, _)| name.eq_ignore_ascii_case("for"));
    let (_, node) = found.next()?;
    found.next().is_none().then(|| node.trim_matches('"'))
}

/// Splits at the separators that are not in quotes.
fn split_from_end(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    text.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    })
}
