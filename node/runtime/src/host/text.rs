//! Decodes the text files that users supply: UTF-8, or what a byte order mark names.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// Decodes a whole file. Invalid bytes are an error.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (encoding, bom) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom..]);
    text.map(Into::into).ok_or_else(|| {
        let why = match bytes.starts_with(GZIP_MAGIC) {
            true => "the file is compressed with gzip; decompress it first",
            false => "the file is not valid UTF-8; save it as UTF-8",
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
    let decoder = DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(decompressed(file)?);
    Ok(BufReader::new(decoder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "// café 🌸\n";
        let marked = format!("\u{feff}{text}");
        let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.into(), marked.into_bytes(), little, big] {
            assert_eq!(decode(&bytes).unwrap(), text);
            let streamed = io::read_to_string(stream(&bytes[..]).unwrap());
            assert_eq!(streamed.unwrap(), text);
        }
        let error = decode(b"// caf\xe9").unwrap_err();
        assert!(error.to_string().contains("save it as UTF-8"));
    }
}
