//! Decodes the text files that users supply: UTF-8 or UTF-16, with or without a byte order mark.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// Returns the encoding and the length of its byte order mark. These files start with an ASCII
/// character, so a zero byte identifies UTF-16 that has no mark.
pub fn detect(start: &[u8]) -> (&'static Encoding, usize) {
    Encoding::for_bom(start).unwrap_or(match start {
        [1..=0x7f, 0, ..] => (UTF_16LE, 0),
        [0, 1..=0x7f, ..] => (UTF_16BE, 0),
        _ => (UTF_8, 0),
    })
}

/// Decodes a whole file. Invalid bytes are an error.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (encoding, bom) = detect(bytes);
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom..]);
    text.map(Into::into).ok_or_else(|| {
        let why = match bytes.starts_with(GZIP_MAGIC) {
            true => "the file is compressed with gzip; decompress it first",
            false => "the file is not valid UTF-8 or UTF-16; save it as UTF-8",
        };
        io::Error::new(io::ErrorKind::InvalidData, why)
    })
}

/// Streams a file's bytes, decompressing gzip.
pub fn decompressed<'a>(file: impl Read + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut file = BufReader::new(file);
    Ok(match file.fill_buf()?.starts_with(GZIP_MAGIC) {
        true => Box::new(BufReader::new(MultiGzDecoder::new(file))),
        false => Box::new(file),
    })
}

/// Streams a file as UTF-8, decompressing gzip. Invalid text is not reported, so the caller
/// must verify a checksum.
pub fn stream<'a>(file: impl Read + 'a) -> io::Result<impl BufRead + 'a> {
    let mut plain = decompressed(file)?;
    let (encoding, bom) = detect(plain.fill_buf()?);
    plain.consume(bom);
    let decoder = DecodeReaderBytesBuilder::new()
        .encoding((encoding != UTF_8).then_some(encoding))
        .build(plain);
    Ok(BufReader::new(decoder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "// café 🌸\n";
        for form in [text.to_owned(), format!("\u{feff}{text}")] {
            let little = form.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = form.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [form.into_bytes(), little, big] {
                assert_eq!(decode(&bytes).unwrap(), text);
                assert_eq!(
                    io::read_to_string(stream(&bytes[..]).unwrap()).unwrap(),
                    text
                );
            }
        }
        let error = decode(b"// caf\xe9").unwrap_err();
        assert!(error.to_string().contains("save it as UTF-8"));
    }
}
