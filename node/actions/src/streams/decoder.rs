//! Decompresses a body as it arrives, in chunks of a bounded size.

use std::{
    io::{self, BufRead, Read},
    sync::Arc,
};

use bytes::{Buf, Bytes};
use flate2::bufread::{DeflateDecoder, GzDecoder, MultiGzDecoder, ZlibDecoder};
use flower_runtime::env::ResponseBody;
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, header::CONTENT_ENCODING};
use parking_lot::Mutex;

use super::Source;
use crate::memory::{Account, PoolReservation};

const MAX_CODINGS: usize = 5;
/// More than the window of deflate, so that its decoder holds back no output while it waits.
const CHUNK_BYTES: usize = 64 << 10;
/// RFC 9659 limits the window of zstd in HTTP to 8 MiB.
const ZSTD_WINDOW_LOG: u32 = 23;
/// Starts a stream with a window of up to 1 GiB, an extension that `br` does not include.
const BROTLI_LARGE_WINDOW: u8 = 0x11;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Gzip,
    Zlib,
    RawDeflate,
    Brotli,
    Zstd,
}

/// A compression format, with the rules of HTTP or the stricter ones of `DecompressionStream`.
#[derive(Clone, Copy)]
pub(crate) struct Coding {
    format: Format,
    is_http: bool,
}

impl Coding {
    /// The codings of a response, in the order in which to decode them. As in the Fetch standard, there
    /// are none if one is unknown, because servers also put values such as `utf-8` in that header.
    pub fn of_headers(headers: &HeaderMap) -> Result<Vec<Self>, String> {
        let values = headers.get_all(CONTENT_ENCODING).into_iter();
        let mut all = Vec::new();
        for name in values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')) {
            let format = match &name.trim_ascii().to_ascii_lowercase()[..] {
                // S3 used to leave `aws-chunked` on objects whose upload was chunked.
                b"" | b"identity" | b"aws-chunked" => continue,
                b"gzip" | b"x-gzip" => Format::Gzip,
                b"deflate" => Format::Zlib,
                b"br" => Format::Brotli,
                b"zstd" => Format::Zstd,
                _ => return Ok(Vec::new()),
            };
            all.push(Self {
                format,
                is_http: true,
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

    /// The coding of a `DecompressionStream`.
    pub fn of_format(name: &str) -> Option<Self> {
        let format = match name {
            "gzip" => Format::Gzip,
            "deflate" => Format::Zlib,
            "deflate-raw" => Format::RawDeflate,
            _ => return None,
        };
        Some(Self {
            format,
            is_http: false,
        })
    }

    /// The most output that its decoder remembers.
    fn window_bytes(self) -> usize {
        match self.format {
            Format::Brotli => 16 << 20,
            Format::Zstd => 1 << ZSTD_WINDOW_LOG,
            _ => 32 << 10,
        }
    }

    fn reader(self, start: &[u8], feed: Feed) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self.format {
            Format::Gzip if self.is_http => Box::new(MultiGzDecoder::new(feed)),
            Format::Gzip => Box::new(GzDecoder::new(feed)),
            // Some servers omit the header that RFC 9110 requires.
            Format::Zlib if !self.is_http || has_zlib_header(start) => {
                Box::new(ZlibDecoder::new(feed))
            }
            Format::Zlib | Format::RawDeflate => Box::new(DeflateDecoder::new(feed)),
            Format::Brotli if start.first() == Some(&BROTLI_LARGE_WINDOW) => {
                return Err(io::Error::other("its window is too large"));
            }
            Format::Brotli => Box::new(brotli_decompressor::Decompressor::new(feed, 16 << 10)),
            Format::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(feed)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Box::new(decoder)
            }
        })
    }

    fn invalid(self, why: impl std::fmt::Display) -> String {
        match self.is_http {
            true => format!("the response body does not match its Content-Encoding: {why}"),
            false => format!("the compressed data is invalid: {why}"),
        }
    }
}

fn has_zlib_header(bytes: &[u8]) -> bool {
    matches!(*bytes, [method, flags, ..]
        if method & 0x0f == 8 && u16::from_be_bytes([method, flags]).is_multiple_of(31))
}

/// The input that has arrived and is not decoded yet.
#[derive(Default)]
struct Input {
    bytes: Bytes,
    has_ended: bool,
}

/// A reader of that input, which fails with `WouldBlock` while it is empty.
struct Feed {
    input: Arc<Mutex<Input>>,
    lent: Bytes,
}

impl BufRead for Feed {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let input = self.input.lock();
        self.lent = input.bytes.clone();
        match self.lent.is_empty() && !input.has_ended {
            true => Err(io::ErrorKind::WouldBlock.into()),
            false => Ok(&self.lent),
        }
    }

    fn consume(&mut self, count: usize) {
        self.input.lock().bytes.advance(count);
    }
}

impl Read for Feed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

struct Decoder {
    coding: Coding,
    chunks: ResponseBody,
    input: Arc<Mutex<Input>>,
    reader: Option<Box<dyn Read + Send>>,
}

impl Decoder {
    /// Waits for more input, and returns the size of all that is not decoded; `None` at its end.
    async fn receive(&mut self) -> Result<Option<usize>, String> {
        if self.input.lock().has_ended {
            return Ok(None);
        }
        let chunk = self.chunks.try_next().await?;
        let mut input = self.input.lock();
        input.has_ended = chunk.is_none();
        Ok(chunk.map(|chunk| {
            input.bytes = match input.bytes.is_empty() {
                true => chunk,
                false => [&input.bytes[..], &chunk[..]].concat().into(),
            };
            input.bytes.len()
        }))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let coding = self.coding;
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => {
                while self.receive().await?.is_some_and(|bytes| bytes < 2) {}
                let (start, input) = (self.input.lock().bytes.clone(), self.input.clone());
                match start.is_empty() {
                    true if coding.is_http => return Ok(None),
                    true => return Err(coding.invalid("it is empty")),
                    false => {}
                }
                let feed = Feed {
                    input,
                    lent: Bytes::new(),
                };
                coding
                    .reader(&start, feed)
                    .map_err(|why| coding.invalid(why))?
            }
        };
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            match reader.read(&mut chunk) {
                Ok(0) => return self.finish().await.map(|()| None),
                Ok(length) => {
                    self.reader = Some(reader);
                    return Ok(Some(Bytes::copy_from_slice(&chunk[..length])));
                }
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => drop(chunk),
                Err(why) => return Err(coding.invalid(why)),
            }
            self.receive().await?;
        }
    }

    /// Reads what follows the compressed data, which only HTTP tolerates.
    async fn finish(&mut self) -> Result<(), String> {
        loop {
            let rest = std::mem::take(&mut self.input.lock().bytes);
            if !rest.is_empty() && !self.coding.is_http {
                return Err(self.coding.invalid("other data follows its end"));
            }
            if self.receive().await?.is_none() {
                return Ok(());
            }
        }
    }
}

fn decoded(chunks: ResponseBody, coding: Coding) -> ResponseBody {
    let decoder = Decoder {
        coding,
        chunks,
        input: Arc::default(),
        reader: None,
    };
    let next = |mut decoder: Decoder| async move {
        let chunk = decoder.next().await;
        chunk.map(|chunk| chunk.map(|chunk| (chunk, decoder)))
    };
    stream::try_unfold(decoder, next).boxed()
}

/// The decompressed body. The decoder's window counts against `memory` as it fills.
pub(crate) fn decode(source: Source, coding: Coding, memory: Arc<Account>) -> Source {
    let (mut window, mut remaining) = (Vec::<PoolReservation>::new(), coding.window_bytes());
    let chunks = decoded(source.chunks, coding).map(move |chunk| {
        let chunk = chunk?;
        let bytes = chunk.len().min(remaining);
        if bytes > 0 {
            window.push(memory.reserve_now(bytes).map_err(|why| why.detail)?);
            remaining -= bytes;
        }
        Ok(chunk)
    });
    Source {
        chunks: chunks.boxed(),
        length: None,
    }
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read};
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;

    fn encoded(format: Format, bytes: &[u8]) -> Vec<u8> {
        let (mut out, level) = (Vec::new(), Compression::fast());
        match format {
            Format::Gzip => read::GzEncoder::new(bytes, level).read_to_end(&mut out),
            Format::Zlib => read::ZlibEncoder::new(bytes, level).read_to_end(&mut out),
            Format::RawDeflate => read::DeflateEncoder::new(bytes, level).read_to_end(&mut out),
            _ => return zstd::encode_all(bytes, 1).unwrap(),
        }
        .unwrap();
        out
    }

    fn decode_in_pieces(bytes: &[u8], piece: usize, coding: Coding) -> Result<Vec<u8>, String> {
        let pieces = Vec::from_iter(
            bytes
                .chunks(piece)
                .map(|piece| Ok(Bytes::copy_from_slice(piece))),
        );
        let chunks = decoded(stream::iter(pieces).boxed(), coding).try_collect::<Vec<_>>();
        chunks.now_or_never().unwrap().map(|chunks| chunks.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(96))]
        #[test]
        fn any_split_decodes_and_any_truncation_fails(
            text in "[a-d]{1,300}",
            repeats in prop::sample::select(vec![1, 500]),
            format in 0..4_usize,
            is_http in any::<bool>(),
            piece in 1..200_usize,
            cut in any::<prop::sample::Index>(),
        ) {
            let format = [Format::Gzip, Format::Zlib, Format::RawDeflate, Format::Zstd][format];
            let (bytes, coding) = (text.repeat(repeats).into_bytes(), Coding { format, is_http });
            let mut whole = encoded(format, &bytes);
            prop_assert_eq!(decode_in_pieces(&whole, piece, coding), Ok(bytes));
            let truncated = &whole[..1 + cut.index(whole.len() - 1)];
            prop_assert!(decode_in_pieces(truncated, piece, coding).is_err());
            whole.push(0);
            prop_assert!(is_http || decode_in_pieces(&whole, piece, coding).is_err());
        }
    }
}
