//! Decodes the `Content-Encoding` of responses.

use std::io::{self, Read};

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::{HeaderMap, header::CONTENT_ENCODING};

const MAX_CODINGS: usize = 5;
const CHUNK_BYTES: usize = 16 << 10;
/// RFC 9659 limits the window of zstd in HTTP to 8 MiB.
const ZSTD_WINDOW_LOG: u32 = 23;
/// Starts a stream with a window of up to 1 GiB, an extension that `br` does not include.
const BROTLI_LARGE_WINDOW: u8 = 0x11;

#[derive(Clone, Copy)]
pub(super) enum Coding {
    Gzip,
    Deflate,
    Brotli,
    Zstd,
}

/// The codings of a response, in the order in which to decode them. As in the Fetch standard, there
/// are none if one is unknown, because servers also put values such as `utf-8` in that header.
pub(super) fn codings(headers: &HeaderMap) -> Result<Vec<Coding>, String> {
    let values = headers.get_all(CONTENT_ENCODING).into_iter();
    let mut all = Vec::new();
    for name in values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')) {
        all.push(match &name.trim_ascii().to_ascii_lowercase()[..] {
            // S3 used to leave `aws-chunked` on objects whose upload was chunked.
            b"" | b"identity" | b"aws-chunked" => continue,
            b"gzip" | b"x-gzip" => Coding::Gzip,
            b"deflate" => Coding::Deflate,
            b"br" => Coding::Brotli,
            b"zstd" => Coding::Zstd,
            _ => return Ok(Vec::new()),
        });
    }
    all.reverse();
    match all.len() > MAX_CODINGS {
        true => Err(format!(
            "the response has more than {MAX_CODINGS} content encodings"
        )),
        false => Ok(all),
    }
}

impl Coding {
    /// Passes the decoded bytes to `write` in chunks, until that fails.
    pub fn decode(
        self,
        encoded: &[u8],
        mut write: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        let invalid = |why: io::Error| {
            format!("the response body does not match its Content-Encoding: {why}")
        };
        let mut decoder = self.decoder(encoded).map_err(invalid)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match decoder.read(&mut chunk).map_err(invalid)? {
                0 => return Ok(()),
                length => write(&chunk[..length])?,
            }
        }
    }

    fn decoder(self, encoded: &[u8]) -> io::Result<Box<dyn Read + '_>> {
        Ok(match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(encoded)),
            Self::Deflate if has_zlib_header(encoded) => Box::new(ZlibDecoder::new(encoded)),
            // Some servers omit the header that RFC 9110 requires.
            Self::Deflate => Box::new(DeflateDecoder::new(encoded)),
            Self::Brotli if encoded.first() == Some(&BROTLI_LARGE_WINDOW) => {
                return Err(io::Error::other("its window is too large"));
            }
            Self::Brotli => Box::new(brotli_decompressor::Decompressor::new(encoded, CHUNK_BYTES)),
            Self::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(encoded)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Box::new(decoder)
            }
        })
    }
}

fn has_zlib_header(bytes: &[u8]) -> bool {
    matches!(*bytes, [method, flags, ..]
        if method & 0x0f == 8 && u16::from_be_bytes([method, flags]).is_multiple_of(31))
}
