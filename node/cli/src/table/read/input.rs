//! Decompresses and decodes a file, and counts its lines.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek},
};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flower_runtime::host::text;
use indicatif::ProgressBar;

use super::Invalid;

/// Files that are mistaken for CSV, by their first bytes.
const NOT_TEXT: [(&[u8], &str); 4] = [
    (b"PK\x03\x04", "an Excel workbook or a ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook"),
    (b"\xff\xfe\0\0", "in UTF-32"),
    (b"\0\0\xfe\xff", "in UTF-32"),
];

/// A file with a known encoding.
pub(super) struct Input<'a> {
    file: &'a File,
    bar: ProgressBar,
    encoding: &'static Encoding,
}

impl<'a> Input<'a> {
    pub fn open(
        file: &'a File,
        encoding: Option<&'static Encoding>,
        bar: &ProgressBar,
    ) -> Result<Self, Invalid> {
        let mut bytes = bytes(file, bar)?;
        let start = bytes.fill_buf()?;
        if let Some((_, kind)) = NOT_TEXT.iter().find(|(magic, _)| start.starts_with(magic)) {
            let why = format!("the file is {kind}; save it as CSV in UTF-8");
            return Err(Invalid::file(why));
        }
        if start.iter().take(2).any(|byte| *byte == 0) && encoding.is_none() {
            let why = "the file is not UTF-8; name its encoding with --encoding, such as utf-16le";
            return Err(Invalid::file(why.to_owned()));
        }
        let encoding = Encoding::for_bom(start)
            .map(|(marked, _)| marked)
            .or(encoding);
        Ok(Self {
            file,
            bar: bar.clone(),
            encoding: encoding.unwrap_or(UTF_8),
        })
    }

    /// The text from its start, in UTF-8. Invalid bytes are left for [`Self::checked`] to report.
    pub fn text(&self) -> io::Result<Text<'a>> {
        let decoder = DecodeReaderBytesBuilder::new()
            .encoding((self.encoding != UTF_8).then_some(self.encoding))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(bytes(self.file, &self.bar)?);
        Ok(Text::new(decoder))
    }

    /// A piece of the text as a string, unless it was not valid in the file's encoding.
    pub fn checked<'b>(&self, bytes: &'b [u8]) -> Result<&'b str, String> {
        std::str::from_utf8(bytes)
            .ok()
            .filter(|text| self.encoding == UTF_8 || !text.contains(char::REPLACEMENT_CHARACTER))
            .ok_or_else(|| {
                format!(
                    "the text is not valid {}; name the file's encoding with --encoding, such as \
                     windows-1252, windows-1250, windows-1251 or shift_jis",
                    self.encoding.name()
                )
            })
    }
}

fn bytes<'a>(mut file: &'a File, bar: &ProgressBar) -> io::Result<Box<dyn BufRead + 'a>> {
    file.rewind()?;
    bar.set_position(0);
    text::decompressed(bar.wrap_read(file))
}

/// A stream of bytes that knows its line. LF, CRLF and CR each end a line.
pub(super) struct Text<'a> {
    reader: BufReader<Box<dyn Read + 'a>>,
    after_cr: bool,
    /// The line of the next byte.
    pub line: u64,
}

impl<'a> Text<'a> {
    pub fn new(reader: impl Read + 'a) -> Self {
        Self {
            reader: BufReader::with_capacity(64 << 10, Box::new(reader)),
            after_cr: false,
            line: 1,
        }
    }

    pub fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.reader.fill_buf()?.first().copied())
    }

    pub fn next(&mut self) -> io::Result<Option<u8>> {
        let byte = self.peek()?;
        if let Some(byte) = byte {
            self.reader.consume(1);
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && !self.after_cr));
            self.after_cr = byte == b'\r';
        }
        Ok(byte)
    }

    /// Appends buffered bytes up to `delimiter` or the end of the line. Returns whether there were any.
    pub fn read_until(&mut self, delimiter: u8, out: &mut Vec<u8>) -> io::Result<bool> {
        let buffer = self.reader.fill_buf()?;
        let end = buffer
            .iter()
            .position(|b| *b == delimiter || matches!(b, b'\r' | b'\n'));
        let length = end.unwrap_or(buffer.len());
        out.extend_from_slice(&buffer[..length]);
        self.reader.consume(length);
        self.after_cr &= length == 0;
        Ok(length > 0)
    }

    /// Skips the bytes that match, and returns the next one without consuming it.
    pub fn skip(&mut self, matches: impl Fn(u8) -> bool) -> io::Result<Option<u8>> {
        while self.peek()?.is_some_and(&matches) {
            self.next()?;
        }
        self.peek()
    }

    /// Up to `limit` bytes.
    pub fn sample(self, limit: u64) -> io::Result<Vec<u8>> {
        let mut sample = Vec::new();
        self.reader.take(limit).read_to_end(&mut sample)?;
        Ok(sample)
    }
}
