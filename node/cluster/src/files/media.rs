//! The names and media types of files, and the headers that serve them safely. Pure.

use std::ops::Range;

use flower_api::errors;
use flower_runtime::net::problem::malformed;
use http::{HeaderMap, HeaderValue, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{File, Result};

/// In UTF-16 code units, like the limits of other text fields.
const MAX_NAME_LENGTH: usize = 255;
const BINARY: &str = "application/octet-stream";
/// The characters that RFC 8187 does not allow in a parameter, and a few more.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

pub(super) fn check_name(name: &str) -> Result<&str> {
    if name.encode_utf16().count() > MAX_NAME_LENGTH || name.contains(char::is_control) {
        return Err(malformed(format!(
            "a file's name must have at most {MAX_NAME_LENGTH} characters, and no control characters"
        )));
    }
    Ok(name)
}

fn is_media_type(text: &str) -> bool {
    let is_token = |token: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&^_.+-".contains(&byte);
        (1..=127).contains(&token.len()) && token.bytes().all(is_plain)
    };
    let halves = text.split_once('/');
    halves.is_some_and(|(top, sub)| is_token(top) && is_token(sub))
}

/// The media type in a `Content-Type` header, in lowercase and without parameters.
pub(super) fn essence(content_type: &str) -> Result<String> {
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    let detail = match essence.to_ascii_lowercase() {
        empty if empty.is_empty() => return Ok(BINARY.to_owned()),
        form if form == "multipart/form-data" => {
            "send the file itself as the body, with its own type, instead of a form".to_owned()
        }
        valid if is_media_type(&valid) => return Ok(valid),
        _ => format!("'{essence:.64}' is not a media type such as image/png"),
    };
    Err(errors::UNSUPPORTED_TYPE.problem(detail).into())
}

/// Whether a browser could run or apply it: as a page, a script, a worker or a style sheet.
fn is_active(media_type: &str) -> bool {
    let subtype = media_type.split_once('/').unwrap_or_default().1;
    ["html", "xml", "xsl", "css", "wasm"].contains(&subtype)
        || subtype.ends_with("+xml")
        || subtype.contains("script")
        || media_type.starts_with("multipart/")
}

/// Whether a browser only displays it.
fn is_displayed(media_type: &str) -> bool {
    let top = media_type.split_once('/').unwrap_or_default().0;
    let is_media = ["image", "audio", "video"].contains(&top) && !is_active(media_type);
    is_media || ["text/plain", "application/pdf"].contains(&media_type)
}

/// Whether a browser opens it in a player or a viewer of its own, which fails in a sandbox.
pub fn has_viewer(media_type: &str) -> bool {
    let is_played = media_type.starts_with("audio/") || media_type.starts_with("video/");
    media_type == "application/pdf"
        || is_played && is_media_type(media_type) && !is_active(media_type)
}

/// The type to serve. SVG keeps its own for `<img>`, which runs no script.
fn served_type(media_type: &str) -> &str {
    match media_type {
        "text/plain" => "text/plain; charset=utf-8",
        "image/svg+xml" => media_type,
        _ if is_active(media_type) || !is_media_type(media_type) => BINARY,
        _ => media_type,
    }
}

/// A mutation can give a file any name, so this takes none for granted.
fn disposition(name: &str, is_inline: bool) -> String {
    let kind = if is_inline { "inline" } else { "attachment" };
    if name.is_empty() {
        return kind.to_owned();
    }
    // Directional marks can disguise an extension.
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '/' | '\\' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let name = name.replace(is_unsafe, "_");
    let ascii = name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !" .-_()".contains(c),
        "_",
    );
    let exact = utf8_percent_encode(&name, ESCAPED);
    format!("{kind}; filename=\"{ascii}\"; filename*=UTF-8''{exact}")
}

impl File {
    /// The value of its `ETag` header.
    pub fn etag(&self) -> String {
        format!("\"{}\"", self.sha256)
    }

    /// The headers of every response with its bytes. `save` asks the browser not to display it.
    pub fn headers(&self, save: bool) -> HeaderMap {
        let is_inline = !save && is_displayed(&self.media_type);
        let all = [
            (header::CONTENT_TYPE, served_type(&self.media_type)),
            (
                header::CONTENT_DISPOSITION,
                &disposition(&self.name, is_inline),
            ),
            (header::ETAG, &self.etag()),
            (header::ACCEPT_RANGES, "bytes"),
            // The rule runs again for every use, so that access can be revoked.
            (header::CACHE_CONTROL, "private, no-cache"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CONTENT_SECURITY_POLICY, "sandbox"),
            (header::REFERRER_POLICY, "no-referrer"),
        ];
        let valid = |(name, value)| Some((name, HeaderValue::from_str(value).ok()?));
        let mut headers: HeaderMap = all.into_iter().filter_map(valid).collect();
        if is_inline && has_viewer(&self.media_type) {
            headers.remove(header::CONTENT_SECURITY_POLICY);
        }
        headers
    }

    /// The bytes that a `Range` header selects; `None` for all. As RFC 9110 allows, a header that is
    /// invalid or has several ranges is ignored.
    pub fn range(&self, header: Option<&str>) -> Result<Option<Range<u64>>> {
        let parsed = header.and_then(|text| http_range_header::parse_range_header(text).ok());
        let Some(parsed) = parsed.filter(|ranges| ranges.len() == 1) else {
            return Ok(None);
        };
        match parsed.validate(self.size) {
            Ok(ranges) => Ok(ranges.first().map(|range| *range.start()..*range.end() + 1)),
            Err(_) => {
                let detail = format!("the range lies outside the file's {} bytes", self.size);
                Err(errors::RANGE_NOT_SATISFIABLE.problem(detail).into())
            }
        }
    }

    /// The value of `Content-Range`.
    pub fn content_range(&self, range: &Range<u64>) -> String {
        format!("bytes {}-{}/{}", range.start, range.end - 1, self.size)
    }
}
