//! Parses individual settings by name, and collects their errors.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6},
    ops::RangeInclusive,
};

use flower_api::limits::parse_bytes;

use super::{LogFormat, RawSettings, SETTINGS, Setting, Source};

/// Parses values and collects errors, so that all of them are reported together.
pub(super) struct Reader<'a> {
    given: &'a RawSettings,
    pub(super) wrong: Vec<String>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(given: &'a RawSettings) -> Self {
        Self {
            given,
            wrong: Vec::new(),
        }
    }

    pub(super) fn wrong(&mut self, what: String) {
        self.wrong.push(what);
    }

    /// The value given for a flag or a standard variable, without any default.
    pub(super) fn given(&self, name: &str) -> Option<&'a str> {
        self.given.0.get(name).map(|(value, _)| value.as_str())
    }

    /// The value given, else the default; `None` when there is neither.
    pub(super) fn text(&self, flag: &str) -> Option<String> {
        let given = self.given.0.get(flag).map(|(value, _)| value.clone());
        given.or_else(|| Some(entry(flag).default.to_owned()).filter(|d| !d.is_empty()))
    }

    pub(super) fn number(&mut self, flag: &'static str, allowed: RangeInclusive<u64>) -> u64 {
        let text = self.text(flag).unwrap_or_default();
        let (low, high) = (*allowed.start(), *allowed.end());
        match text.parse::<u64>() {
            Ok(number) if allowed.contains(&number) => number,
            _ => {
                self.refuse(flag, &text, &format!("a whole number from {low} to {high}"));
                low
            }
        }
    }

    pub(super) fn bytes(&mut self, flag: &'static str, allowed: RangeInclusive<u64>) -> u64 {
        let low = *allowed.start();
        self.bytes_if_given(flag, allowed).unwrap_or(low)
    }

    pub(super) fn bytes_if_given(
        &mut self,
        flag: &'static str,
        allowed: RangeInclusive<u64>,
    ) -> Option<u64> {
        let text = self.text(flag)?;
        match parse_bytes(&text) {
            Some(bytes) if allowed.contains(&bytes) => Some(bytes),
            _ => {
                let (low, high) = (*allowed.start(), *allowed.end());
                let expected = format!(
                    "a size in bytes (with an optional Ki, Mi or Gi suffix) from {} to {}",
                    show_bytes(low),
                    show_bytes(high)
                );
                self.refuse(flag, &text, &expected);
                None
            }
        }
    }

    pub(super) fn one_of(&mut self, flag: &'static str, allowed: &[&'static str]) -> &'static str {
        let text = self.text(flag).unwrap_or_default();
        let found = allowed.iter().find(|value| **value == text);
        if found.is_none() {
            self.refuse(flag, &text, &format!("one of {}", allowed.join(", ")));
        }
        found.unwrap_or(&allowed[0])
    }

    /// A setting that is `true` or `false`, also written `on` or `off`.
    pub(super) fn switch(&mut self, flag: &'static str) -> bool {
        matches!(
            self.one_of(flag, &["false", "true", "off", "on"]),
            "true" | "on"
        )
    }

    pub(super) fn log_format(&mut self) -> LogFormat {
        match self.one_of("log-format", &["json", "text"]) {
            "text" => LogFormat::Text,
            _ => LogFormat::Json,
        }
    }

    pub(super) fn ip(&mut self, flag: &'static str) -> IpAddr {
        let text = self.text(flag).unwrap_or_default();
        let bare = text
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let parsed = bare.unwrap_or(&text).parse::<IpAddr>();
        parsed.map(|ip| ip.to_canonical()).unwrap_or_else(|_| {
            self.refuse(
                flag,
                &text,
                "an IP address such as 0.0.0.0, :: or 127.0.0.1",
            );
            Ipv4Addr::LOCALHOST.into()
        })
    }

    pub(super) fn address(&mut self, flag: &'static str) -> Option<String> {
        let text = bracketed(self.text(flag)?);
        let valid = text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty()
                && !host.contains(['/', ' ', '@'])
                && (!host.contains(['[', ']', ':']) || text.parse::<SocketAddrV6>().is_ok())
                && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
        if !valid {
            self.refuse(
                flag,
                &text,
                "HOST:PORT, such as db-g0-0.db-g0-peers:7701 or [::1]:7701",
            );
        }
        Some(text)
    }

    fn refuse(&mut self, flag: &'static str, value: &str, expected: &str) {
        let name = match self.given.0.get(flag) {
            Some((_, Source::Flag)) => format!("--{flag}"),
            _ => entry(flag).variable(),
        };
        let value: String = value.chars().take(80).collect();
        self.wrong
            .push(format!("{name} is '{value}', which is not {expected}"));
    }
}

/// Puts brackets around a bare IPv6 host, which `$(POD_IP):7701` expands to. URLs need them.
pub(super) fn bracketed(address: String) -> String {
    match address.rsplit_once(':') {
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        _ => address,
    }
}

/// The setting's table entry. An unknown name is a bug that any test would catch.
fn entry(flag: &str) -> &'static Setting {
    let found = SETTINGS.iter().find(|setting| setting.flag == flag);
    found.expect("a name of the table")
}

fn show_bytes(bytes: u64) -> String {
    for (unit, shift) in [("Gi", 30), ("Mi", 20), ("Ki", 10)] {
        if bytes >= 1 << shift && bytes.is_multiple_of(1 << shift) {
            return format!("{}{unit}", bytes >> shift);
        }
    }
    bytes.to_string()
}
