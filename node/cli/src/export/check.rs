//! Verifies that an export is complete, streaming it line by line.

use flower_api::export::{Counts, End, FORMAT, GivenUp, Header, Line};
use serde::{Deserialize, de::IgnoredAny};
use sha2::{Digest, Sha256};

/// The line size limit, which fits a JSON-encoded bundle and its manifest.
const LINE_BYTES: usize = 64 << 20;

/// A verified, complete export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VerifiedExport {
    pub header: Header,
    pub end: End,
    pub bytes: u64,
}

/// An incremental export verifier.
#[derive(Default)]
pub(crate) struct Check {
    hash: Sha256,
    /// The current partial line.
    line: Vec<u8>,
    header: Option<Header>,
    counts: Counts,
    lines: u64,
    blank_lines: u64,
    end: Option<End>,
    bytes: u64,
}

/// The part of the header that all format versions share.
#[derive(Deserialize)]
struct AnyHeader {
    header: AnyFormat,
}

#[derive(Deserialize)]
struct AnyFormat {
    format: u64,
}

/// The kind of a line: the one field of its object.
pub(crate) fn kind(line: &[u8]) -> &str {
    let body = line.strip_prefix(b"{\"").unwrap_or_default();
    let end = body.iter().position(|b| *b == b'"').unwrap_or(0);
    std::str::from_utf8(&body[..end]).unwrap_or_default()
}

impl Check {
    /// Consumes the next bytes.
    ///
    /// # Errors
    /// The reason why the export is invalid.
    pub fn take(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        self.bytes += bytes.len() as u64;
        while let Some(at) = bytes.iter().position(|b| *b == b'\n') {
            let mut line = std::mem::take(&mut self.line);
            line.extend_from_slice(&bytes[..at]);
            bytes = &bytes[at + 1..];
            self.lines += 1;
            self.whole_line(&line)?;
        }
        self.line.extend_from_slice(bytes);
        match self.line.len() > LINE_BYTES {
            true => Err(format!(
                "line {} exceeds the limit of 64 MiB",
                self.lines + 1
            )),
            false => Ok(()),
        }
    }

    /// Bytes consumed so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Rows consumed so far.
    pub fn rows(&self) -> u64 {
        self.counts.rows
    }

    /// Hashes a line as it was exported, whatever whitespace has been added around it.
    fn whole_line(&mut self, line: &[u8]) -> Result<(), String> {
        let line = line.trim_ascii();
        if line.is_empty() {
            self.blank_lines += 1;
            return Ok(());
        }
        let at = self.lines;
        if self.end.is_some() {
            return Err(format!(
                "unexpected data on line {at}, after the end record"
            ));
        }
        if kind(line) == "givenUp" {
            return Err(given_up(line));
        }
        if self.header.is_none() {
            self.header = Some(header(line)?);
        } else {
            let counts = &mut self.counts;
            match kind(line) {
                "bundle" if at - self.blank_lines == 2 => {}
                "row" => counts.rows += 1,
                "receipt" => counts.receipts += 1,
                "root" => counts.roots += 1,
                "cell" => counts.cells += 1,
                "end" => return self.ends(line),
                other => return Err(format!("unknown record type '{other:.20}' on line {at}")),
            }
        }
        self.hash.update(line);
        self.hash.update(b"\n");
        Ok(())
    }

    fn ends(&mut self, line: &[u8]) -> Result<(), String> {
        let Ok(Line::End(end)) = serde_json::from_slice(line) else {
            return Err("the end record is invalid".into());
        };
        let sha256 = hex::encode(self.hash.finalize_reset());
        if end.counts != self.counts || end.sha256 != sha256 {
            return Err(format!(
                "checksum mismatch: the file changed after it was exported (computed {sha256}, \
                 expected {})",
                end.sha256
            ));
        }
        self.end = Some(end);
        Ok(())
    }

    /// Finishes verification at the end of the input.
    ///
    /// # Errors
    /// If the export is truncated.
    pub fn finish(mut self) -> Result<VerifiedExport, String> {
        let cut = format!(
            "the file is truncated: no end record after {} lines",
            self.lines
        );
        // The final newline is optional, but a partial line means that the file is truncated.
        if self.end.is_some() || serde_json::from_slice::<IgnoredAny>(&self.line).is_ok() {
            let last = std::mem::take(&mut self.line);
            self.lines += 1;
            self.whole_line(&last)?;
        }
        let (header, end) = self.header.zip(self.end).ok_or(cut)?;
        Ok(VerifiedExport {
            header,
            end,
            bytes: self.bytes,
        })
    }
}

fn given_up(line: &[u8]) -> String {
    match serde_json::from_slice(line) {
        Ok(Line::GivenUp(GivenUp { why })) => why,
        _ => "the end record is invalid".into(),
    }
}

fn header(line: &[u8]) -> Result<Header, String> {
    let none =
        "the first line is not the header of an export; use a file written by `flower export`";
    let AnyHeader { header } = serde_json::from_slice(line).map_err(|_| none)?;
    if header.format != u64::from(FORMAT) {
        return Err(format!(
            "the file has format {}, but this version reads format {FORMAT}; use the Flower \
             version that wrote it",
            header.format
        ));
    }
    match serde_json::from_slice(line) {
        Ok(Line::Header(header)) => Ok(header),
        _ => Err(none.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str =
        r#"{"header":{"format":1,"program":"x","cluster":null,"group":0,"revision":3}}"#;

    fn text(body: &str) -> String {
        let lines = format!("{HEADER}\n{body}");
        let sha256 = hex::encode(Sha256::digest(&lines));
        let (rows, roots) = (
            lines.matches("{\"row\"").count(),
            lines.matches("{\"root\"").count(),
        );
        format!(
            "{lines}{{\"end\":{{\"rows\":{rows},\"receipts\":0,\"roots\":{roots},\"sha256\":\"{sha256}\"}}}}\n"
        )
    }

    fn check(text: &str, piece: usize) -> Result<VerifiedExport, String> {
        let mut check = Check::default();
        for piece in text.as_bytes().chunks(piece) {
            check.take(piece)?;
        }
        check.finish()
    }

    #[test]
    fn detects_a_damaged_export_with_any_chunking() {
        let good = text("{\"bundle\":{}}\n{\"row\":1}\n{\"root\":2}\n");
        for piece in [1, 7, good.len()] {
            let whole = check(&good, piece).unwrap();
            assert_eq!((whole.end.counts.rows, whole.bytes), (1, good.len() as u64));
        }
        for cut in 0..good.len() - 1 {
            assert!(check(&good[..cut], 16).is_err(), "cut at {cut}");
        }
        let damaged = good.replace("\"row\":1", "\"row\":3");
        assert!(
            check(&damaged, 9)
                .unwrap_err()
                .contains("checksum mismatch")
        );
        let other = good.replace("\"format\":1", "\"format\":2");
        assert!(check(&other, 9).unwrap_err().contains("format 2"));
        for (bad, why) in [
            (format!("{good}{{\"row\":1}}\n"), "after the end"),
            (text("{\"rows\":1}\n"), "unknown record type"),
            (text("{\"givenUp\":{\"why\":\"no room\"}}\n"), "no room"),
            ("nothing\n".into(), "header"),
            (String::new(), "truncated"),
        ] {
            let error = check(&bad, 64).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
