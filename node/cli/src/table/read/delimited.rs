//! Splits CSV and TSV text into records.
//!
//! The `csv` crate does not fit here: it cannot tell whether a cell was quoted, does not bound the
//! size of a record, accepts a quote that is never closed, and does not count CR as a line end.

use super::{Invalid, MAX_ROW_BYTES, input::Text};

/// As many as a spreadsheet has.
const MAX_COLUMNS: usize = 16_384;

#[derive(Default)]
pub(super) struct Cell {
    pub bytes: Vec<u8>,
    pub quoted: bool,
}

impl Cell {
    pub fn is_blank(&self) -> bool {
        self.bytes.trim_ascii().is_empty()
    }
}

pub(super) struct Record {
    pub line: u64,
    pub cells: Vec<Cell>,
}

impl Record {
    pub fn is_blank(&self) -> bool {
        self.cells.iter().all(Cell::is_blank)
    }
}

pub(super) struct Reader<'a> {
    text: Text<'a>,
    delimiter: u8,
}

impl<'a> Reader<'a> {
    pub fn new(text: Text<'a>, delimiter: u8) -> Self {
        Self { text, delimiter }
    }

    pub fn next(&mut self) -> Result<Option<Record>, Invalid> {
        // Ctrl-Z marks the end of a file on DOS.
        if self.text.skip(|b| b"\r\n\x1a".contains(&b))?.is_none() {
            return Ok(None);
        }
        let (line, mut cells, mut remaining) = (self.text.line, Vec::new(), MAX_ROW_BYTES);
        loop {
            let cell = self.cell(line, cells.len() + 1, remaining)?;
            remaining = remaining.saturating_sub(cell.bytes.len());
            cells.push(cell);
            if self.text.next()? != Some(self.delimiter) {
                return Ok(Some(Record { line, cells }));
            }
            if cells.len() == MAX_COLUMNS {
                let why = format!("the row has more than {MAX_COLUMNS} columns; check --delimiter");
                return Err(Invalid::at(line, why));
            }
        }
    }

    /// Reads up to the next delimiter or line end.
    fn cell(&mut self, line: u64, column: usize, remaining: usize) -> Result<Cell, Invalid> {
        let delimiter = self.delimiter;
        let is_space = move |b| b == b' ' && b != delimiter;
        let is_end = |b| b == delimiter || b == b'\r' || b == b'\n';
        let mut cell = Cell::default();
        if self.text.skip(is_space)? == Some(b'"') {
            self.text.next()?;
            cell.quoted = true;
            self.quoted(&mut cell.bytes, line, column, remaining)?;
            match self.text.skip(is_space)? {
                Some(byte) if !is_end(byte) => {
                    let why = "text follows a closing quote; quote the whole cell, and write \
                               each quote inside it twice";
                    return Err(Invalid::at(line, why).in_column(column));
                }
                _ => return Ok(cell),
            }
        }
        while self.text.read_until(delimiter, &mut cell.bytes)? {
            if cell.bytes.len() > remaining {
                return Err(Invalid::too_long(line, "check that the file is CSV"));
            }
        }
        Ok(cell)
    }

    /// Reads up to and including the closing quote.
    fn quoted(
        &mut self,
        bytes: &mut Vec<u8>,
        line: u64,
        column: usize,
        remaining: usize,
    ) -> Result<(), Invalid> {
        while let Some(byte) = self.text.next()? {
            if byte == b'"' {
                if self.text.peek()? != Some(b'"') {
                    return Ok(());
                }
                self.text.next()?;
            }
            bytes.push(byte);
            if bytes.len() > remaining {
                return Err(Invalid::too_long(line, "check its closing quote").in_column(column));
            }
        }
        let why = "the closing quote is missing; check that the file is complete";
        Err(Invalid::at(line, why).in_column(column))
    }
}
