//! Turns a node's export of one partition into the lines of the files, and checks that it is complete.

use std::{borrow::Cow, collections::BTreeSet};

use flower_group::group::{TableLine, TableSnapshot};

/// Far above the size of any row.
const LINE_BYTES: usize = 64 << 20;
const NUL: &str = r"\u0000";
const BACKSLASH: &str = r"\\";

/// Takes the id and the JSON of a row, and returns the bytes that it has written.
type WriteRow<'a> = dyn FnMut(&str, &str) -> Result<usize, String> + 'a;

/// Adjacent lines of one table.
pub(super) struct Section {
    pub table: String,
    pub rows: u64,
    pub bytes: u64,
}

/// A complete partition.
pub struct Decoded {
    pub(super) snapshot: TableSnapshot,
    pub(super) sections: Vec<Section>,
    pub(super) rows_with_nul: u64,
}

/// An incremental decoder.
pub struct Decoder<'a> {
    partition: &'a str,
    tables: &'a BTreeSet<String>,
    /// The current partial line.
    line: Vec<u8>,
    snapshot: Option<TableSnapshot>,
    sections: Vec<Section>,
    rows_with_nul: u64,
    has_ended: bool,
}

impl<'a> Decoder<'a> {
    /// Expects these tables of a partition.
    pub fn new(partition: &'a str, tables: &'a BTreeSet<String>) -> Self {
        Self {
            partition,
            tables,
            line: Vec::new(),
            snapshot: None,
            sections: Vec::new(),
            rows_with_nul: 0,
            has_ended: false,
        }
    }

    /// Consumes the next bytes, and returns the lines of the rows that they complete.
    ///
    /// # Errors
    /// If the response is invalid, or the node has aborted it.
    pub fn take(&mut self, bytes: &[u8]) -> Result<String, String> {
        let (mut out, partition) = (String::with_capacity(bytes.len()), self.partition);
        let mut with_nul = 0;
        self.take_rows(bytes, &mut |id, json| {
            let (start, loadable) = (out.len(), without_nul(json));
            with_nul += u64::from(loadable.len() != json.len());
            // `id` was borrowed from JSON text, so it needs no escapes.
            out.extend([r#"{"partition":""#, partition, r#"","id":""#, id]);
            out.extend([r#"","row":"#, &loadable, "}\n"]);
            Ok(out.len() - start)
        })?;
        self.rows_with_nul += with_nul;
        Ok(out)
    }

    /// The state that the rows are from, once that is known.
    pub(in crate::table) fn snapshot(&self) -> Option<&TableSnapshot> {
        self.snapshot.as_ref()
    }

    /// Like [`Self::take`], but leaves the output to `write`.
    pub(in crate::table) fn take_rows(
        &mut self,
        bytes: &[u8],
        write: &mut WriteRow,
    ) -> Result<(), String> {
        let mut line = std::mem::take(&mut self.line);
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(piece);
            if line.ends_with(b"\n") {
                self.whole_line(&line, write)?;
                line.clear();
            }
        }
        if line.len() > LINE_BYTES {
            return Err("a line exceeds the limit of 64 MiB".to_owned());
        }
        self.line = line;
        Ok(())
    }

    /// The number of rows so far.
    pub fn rows(&self) -> u64 {
        self.sections.iter().map(|section| section.rows).sum()
    }

    /// Ends the response.
    ///
    /// # Errors
    /// If it is truncated.
    pub fn finish(self) -> Result<Decoded, String> {
        let snapshot = (self.snapshot).filter(|_| self.has_ended && self.line.is_empty());
        Ok(Decoded {
            snapshot: snapshot.ok_or("the response is truncated")?,
            sections: self.sections,
            rows_with_nul: self.rows_with_nul,
        })
    }

    fn whole_line(&mut self, line: &[u8], write: &mut WriteRow) -> Result<(), String> {
        let line = serde_json::from_slice(line).map_err(|why| format!("invalid line: {why}"))?;
        let is_open = self.snapshot.is_some() && !self.has_ended;
        match line {
            TableLine::GivenUp(given_up) => return Err(given_up.why),
            TableLine::Snapshot(snapshot) if self.snapshot.is_none() => {
                self.snapshot = Some(snapshot);
            }
            TableLine::Row { table, id, value } if is_open && self.tables.contains(table) => {
                self.count(table, write(id, value.get())? as u64);
            }
            TableLine::End { rows } if is_open && rows == self.rows() => self.has_ended = true,
            _ => return Err(format!("unexpected line after {} rows", self.rows())),
        }
        Ok(())
    }

    fn count(&mut self, table: &str, bytes: u64) {
        match self.sections.last_mut() {
            Some(section) if section.table == table => {
                section.rows += 1;
                section.bytes += bytes;
            }
            _ => self.sections.push(Section {
                table: table.to_owned(),
                rows: 1,
                bytes,
            }),
        }
    }
}

/// Replaces U+0000, which PostgreSQL rejects in both `text` and `jsonb`, with U+FFFD.
fn without_nul(json: &str) -> Cow<'_, str> {
    if !json.contains(NUL) {
        return json.into();
    }
    // After an escaped backslash, `u0000` is ordinary text.
    let pieces = (json.split(BACKSLASH)).map(|piece| piece.replace(NUL, "\u{fffd}"));
    Vec::from_iter(pieces).join(BACKSLASH).into()
}
