//! The settings of traces: two of Flower's own, and the standard `OTEL_*` variables, which they
//! override. A platform may set those for every pod, so an unusable one only causes a warning.

use std::{collections::BTreeMap, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use reqwest::Url;

use super::value::Reader;

/// The standard variables that a node reads.
pub(super) const VARIABLES: [&str; 14] = [
    "OTEL_SDK_DISABLED",
    "OTEL_SERVICE_NAME",
    "OTEL_RESOURCE_ATTRIBUTES",
    "OTEL_TRACES_EXPORTER",
    "OTEL_TRACES_SAMPLER",
    "OTEL_TRACES_SAMPLER_ARG",
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "OTEL_EXPORTER_OTLP_HEADERS",
    "OTEL_EXPORTER_OTLP_PROTOCOL",
    "OTEL_EXPORTER_OTLP_TIMEOUT",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
    "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
    "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
];
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides which traces are recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sampler {
    /// The share of traces, in millionths.
    pub share: u64,
    /// Whether a client's `traceparent` header decides instead.
    pub follows_parent: bool,
}

impl Sampler {
    pub const ALL: u64 = 1_000_000;
}

/// Where spans go, and which.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceOptions {
    /// Absent if nothing is traced.
    pub url: Option<Url>,
    /// Sent with every export.
    pub headers: HeaderMap,
    /// The limit on one attempt to export.
    pub timeout: Duration,
    /// Attributes that add to or replace the node's own.
    pub resource: BTreeMap<String, String>,
    /// Which traces are recorded.
    pub(crate) sampler: Sampler,
    /// The standard variables that are ignored, and why.
    pub warnings: Vec<String>,
}

/// Reads standard variables, and collects warnings about them. Those never quote a value.
struct Standard<'a, 'b> {
    read: &'a Reader<'b>,
    warnings: Vec<String>,
}

impl Standard<'_, '_> {
    fn parsed<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let value = parse(self.read.given(name)?.trim());
        if value.is_none() {
            self.warnings
                .push(format!("{name} is ignored, because it is not {expected}"));
        }
        value
    }

    /// The name of an exporter's variable: the one for traces if it is set, or else the general one.
    fn exporter(&self, option: &str) -> String {
        let specific = format!("OTEL_EXPORTER_OTLP_TRACES_{option}");
        match self.read.given(&specific) {
            Some(_) => specific,
            None => format!("OTEL_EXPORTER_OTLP_{option}"),
        }
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.read
            .given(name)
            .is_some_and(|given| given.trim().eq_ignore_ascii_case(value))
    }

    fn url(&mut self) -> Option<Url> {
        let name = self.exporter("ENDPOINT");
        let is_base = !name.contains("TRACES");
        let url = self.parsed(
            &name,
            "a URL such as http://collector:4318",
            |text| match is_base {
                true => traces_url(text),
                false => http_url(text),
            },
        )?;
        let protocol = self.exporter("PROTOCOL");
        if self.is(&protocol, "grpc") {
            self.warnings.push(format!("nothing is traced, because {protocol} is grpc; name an OTLP/HTTP receiver in FLOWER_OTLP_ENDPOINT"));
            return None;
        }
        Some(url)
    }

    fn sampler(&mut self) -> Option<Sampler> {
        let share = self.parsed("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1", |text| {
            let ratio = text
                .parse()
                .ok()
                .filter(|ratio: &f64| (0.0..=1.0).contains(ratio))?;
            Some((ratio * Sampler::ALL as f64).round() as u64)
        });
        let expected = "always_on, always_off or traceidratio, optionally after parentbased_";
        self.parsed("OTEL_TRACES_SAMPLER", expected, |text| {
            let text = text.to_ascii_lowercase();
            let root = text.strip_prefix("parentbased_");
            let share = match root.unwrap_or(&text) {
                "always_on" => Sampler::ALL,
                "always_off" => 0,
                "traceidratio" => share.unwrap_or(Sampler::ALL),
                _ => return None,
            };
            Some(Sampler {
                share,
                follows_parent: root.is_some(),
            })
        })
    }
}

fn http_url(text: &str) -> Option<Url> {
    Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
}

fn traces_url(base: &str) -> Option<Url> {
    let base = base.trim_end_matches("/v1/traces").trim_end_matches('/');
    http_url(&format!("{base}/v1/traces"))
}

/// Parses `a=1,b=2`, where values are percent-encoded.
fn pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let pair = |item: &str| {
        let (name, value) = item.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        (!name.trim().is_empty()).then(|| (name.trim().to_owned(), value.into_owned()))
    };
    text.split(',')
        .filter(|item| !item.trim().is_empty())
        .map(pair)
        .collect()
}

fn headers(text: &str) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs(text)? {
        let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
        value.set_sensitive(true);
        headers
            .try_insert(HeaderName::try_from(name).ok()?, value)
            .ok()?;
    }
    Some(headers)
}

impl TraceOptions {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        const LIST: &str = "a list such as a=1,b=2";
        let own_url = read.text("otlp-endpoint").map(|text| traces_url(&text));
        if own_url == Some(None) {
            read.wrong("FLOWER_OTLP_ENDPOINT is not a URL such as http://collector:4318".into());
        }
        let own_sampler = Sampler {
            share: read.number("trace-percent", 0..=100) * Sampler::ALL / 100,
            follows_parent: true,
        };
        let mut standard = Standard {
            read,
            warnings: Vec::new(),
        };
        let is_off =
            standard.is("OTEL_SDK_DISABLED", "true") || standard.is("OTEL_TRACES_EXPORTER", "none");
        let url = own_url.unwrap_or_else(|| if is_off { None } else { standard.url() });
        let sampler = standard
            .read
            .given("trace-percent")
            .is_none()
            .then(|| standard.sampler());
        let headers = standard.parsed(&standard.exporter("HEADERS"), LIST, headers);
        let timeout = standard.parsed(
            &standard.exporter("TIMEOUT"),
            "a positive number of milliseconds",
            |text| text.parse::<u32>().ok().filter(|ms| *ms > 0),
        );
        let mut resource = standard
            .parsed("OTEL_RESOURCE_ATTRIBUTES", LIST, pairs)
            .unwrap_or_default();
        if let Some(name) = standard.read.given("OTEL_SERVICE_NAME") {
            resource.insert("service.name".into(), name.into());
        }
        Self {
            url,
            headers: headers.unwrap_or_default(),
            timeout: timeout.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.into())),
            resource,
            sampler: sampler.flatten().unwrap_or(own_sampler),
            warnings: standard.warnings,
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_header_may_hold_any_letter() {
        let headers = super::headers("api-key=k,team=z%C3%BCrich").unwrap();
        assert_eq!(headers["api-key"], "k");
        assert_eq!(headers["team"].as_bytes(), "zürich".as_bytes());
    }
}
