//! Splits CSV, TSV and the text format of PostgreSQL's `COPY` into records.
//!
//! The `csv` crate does not fit here: it cannot tell whether a cell was quoted, does not bound the
//! size of a record, accepts a quote that is never closed, and does not count CR as a line end.

use super::{Invalid, MAX_ROW_BYTES, input::Text};

/// As many as a spreadsheet has.
const MAX_COLUMNS: usize = 16_384;

#[derive(Default)]
pub(super) struct Cell {
    pub bytes: Vec<u8>,
    /// Whether its bytes are the exact value, as is every cell from PostgreSQL.
    pub quoted: bool,
    /// Whether it is PostgreSQL's `\N`.
    pub null: bool,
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
    postgres: bool,
}

impl<'a> Reader<'a> {
    pub fn new(text: Text<'a>, delimiter: u8, postgres: bool) -> Self {
        Self {
            text,
            delimiter,
            postgres,
        }
    }

    pub fn next(&mut self) -> Result<Option<Record>, Invalid> {
        // Ctrl-Z marks the end of a file on DOS. To PostgreSQL, an empty line is an empty text.
        let postgres = self.postgres;
        if self
            .text
            .skip(|b| !postgres && b"\r\n\x1a".contains(&b))?
            .is_none()
        {
            return Ok(None);
        }
        let (line, mut cells, mut remaining) = (self.text.line, Vec::new(), MAX_ROW_BYTES);
        loop {
            let cell = match postgres {
                true => self.escaped_cell(line, remaining)?,
                false => Some(self.cell(line, cells.len() + 1, remaining)?),
            };
            let Some(cell) = cell else {
                return self.end_of_data(line, cells.is_empty()).map(|()| None);
            };
            remaining = remaining.saturating_sub(cell.bytes.len());
            cells.push(cell);
            let end = self.text.next()?;
            if end != Some(self.delimiter) {
                if end == Some(b'\r') && self.text.peek()? == Some(b'\n') {
                    self.text.next()?;
                }
                return Ok(Some(Record { line, cells }));
            }
            if cells.len() == MAX_COLUMNS {
                let why = format!("the row has more than {MAX_COLUMNS} columns; check --delimiter");
                return Err(Invalid::at(line, why));
            }
        }
    }

    /// Checks that PostgreSQL's end marker is on a line of its own, and that no row follows it.
    fn end_of_data(&mut self, line: u64, starts_line: bool) -> Result<(), Invalid> {
        match starts_line && self.text.skip(|b| b.is_ascii_whitespace())?.is_none() {
            true => Ok(()),
            false => Err(Invalid::at(
                line,
                r"\. marks the end of the data, but the file continues; remove one of them",
            )),
        }
    }

    /// Like [`Self::cell`], for PostgreSQL. Returns `None` at its end marker.
    fn escaped_cell(&mut self, line: u64, remaining: usize) -> Result<Option<Cell>, Invalid> {
        let mut cell = Cell {
            quoted: true,
            ..Cell::default()
        };
        let ends = [self.delimiter, b'\r', b'\n'];
        while let Some(byte) = self.text.peek()?.filter(|byte| !ends.contains(byte)) {
            self.text.next()?;
            let is_first = cell.bytes.is_empty();
            cell.null = false;
            cell.bytes.push(match byte {
                b'\\' => match self.text.next()? {
                    Some(b'.') if is_first => return Ok(None),
                    Some(letter) => {
                        cell.null = is_first && letter == b'N';
                        self.escape(letter)?
                    }
                    None => {
                        return Err(Invalid::at(
                            line,
                            "the file ends with a backslash; check that it is complete",
                        ));
                    }
                },
                byte => byte,
            });
            if cell.bytes.len() > remaining {
                return Err(Invalid::too_long(line, "check that COPY wrote the file"));
            }
        }
        Ok(Some(cell))
    }

    /// The byte for the escape that starts with `letter`.
    fn escape(&mut self, letter: u8) -> Result<u8, Invalid> {
        let is_hex = self
            .text
            .peek()?
            .is_some_and(|next| next.is_ascii_hexdigit());
        let (radix, mut value) = match letter {
            b'0'..=b'7' => (8, u32::from(letter - b'0')),
            b'x' if is_hex => (16, 0),
            b'b' => return Ok(8),
            b't' => return Ok(b'\t'),
            b'n' => return Ok(b'\n'),
            b'v' => return Ok(11),
            b'f' => return Ok(12),
            b'r' => return Ok(b'\r'),
            other => return Ok(other),
        };
        for _ in 0..2 {
            let Some(digit) = self
                .text
                .peek()?
                .and_then(|next| char::from(next).to_digit(radix))
            else {
                break;
            };
            self.text.next()?;
            value = value * radix + digit;
        }
        Ok(value as u8)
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
