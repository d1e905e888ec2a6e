//! HTTP messages as JavaScript exchanges them with the node.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use flower_api::wire::Problem;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Headers about one connection or its framing, which an application cannot set.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "content-length",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// A body.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum WireBody {
    /// A whole body that is valid UTF-8.
    Text(String),
    /// A whole body in Base64.
    Base64(String),
    /// The number of a body that the node holds.
    Stream(u64),
    /// The number of a body that JavaScript writes in chunks.
    Pipe(u64),
}

impl WireBody {
    /// `None` for an empty body. Its JSON is at most twice as large as the bytes.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let is_plain = |text: &&str| {
            text.bytes()
                .all(|byte| byte >= b' ' || b"\t\n\r".contains(&byte))
        };
        Some(match str::from_utf8(bytes).ok().filter(is_plain) {
            Some("") => return None,
            Some(text) => Self::Text(text.to_owned()),
            None => Self::Base64(STANDARD.encode(bytes)),
        })
    }

    /// The bytes; `None` for a stream or a pipe.
    pub fn into_whole(self) -> Option<Bytes> {
        match self {
            Self::Text(text) => Some(text.into()),
            Self::Base64(text) => STANDARD.decode(text).ok().map(Bytes::from),
            Self::Stream(_) | Self::Pipe(_) => None,
        }
    }
}

/// Each character stands for one byte.
pub(crate) type WireHeaders = Vec<(String, String)>;

/// Converts headers to pairs of text, with one character for each byte.
pub fn to_wire(headers: &HeaderMap) -> WireHeaders {
    let text = |value: &HeaderValue| value.as_bytes().iter().copied().map(char::from).collect();
    headers
        .iter()
        .map(|(name, value)| (name.to_string(), text(value)))
        .collect()
}

/// `None` if a header is invalid or there are too many.
pub fn from_wire(wire: WireHeaders) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in wire
        .into_iter()
        .filter(|(name, _)| !HOP_BY_HOP.contains(&&**name))
    {
        let bytes = value
            .chars()
            .map(|c| u8::try_from(c).ok())
            .collect::<Option<Vec<_>>>()?;
        let (name, value) = (
            HeaderName::try_from(name).ok()?,
            HeaderValue::from_bytes(&bytes).ok()?,
        );
        headers.try_append(name, value).ok()?;
    }
    Some(headers)
}

/// The `Content-Length` that these headers state.
pub fn stated_length(headers: &WireHeaders) -> Option<u64> {
    let (_, value) = headers.iter().find(|(name, _)| name == "content-length")?;
    value.parse().ok()
}

/// The response of an endpoint.
#[derive(Serialize, Deserialize)]
pub struct WireResponse {
    /// The HTTP status.
    pub status: u16,
    /// The names and values of the headers.
    pub headers: WireHeaders,
    /// Absent for a response without a body.
    pub body: Option<WireBody>,
    /// The length of a streamed body, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length: Option<u64>,
}

/// A value for the action, or the object from which it builds an exception.
pub(crate) type HostResult = Result<Value, Value>;

/// The outcome of a request, with the bytes that it has read from a stream.
pub(crate) struct HostResponse {
    pub result: HostResult,
    pub attachment: Option<Box<[u8]>>,
}

impl From<HostResult> for HostResponse {
    fn from(result: HostResult) -> Self {
        Self {
            result,
            attachment: None,
        }
    }
}

/// The exception for a problem.
pub(crate) fn exception(problem: &Problem) -> Value {
    json!({ "message": problem.detail, "code": problem.code, "status": problem.status, "outcome": problem.outcome, "data": problem.data })
}
