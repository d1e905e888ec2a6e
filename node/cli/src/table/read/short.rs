//! Finds rows with fewer cells than the header. Some programs leave out empty cells at the end
//! of a row, but a truncated row and a footer look the same.

use super::{delimited::Record, shown};

/// Further rows are only counted.
const NAMED: usize = 10;

#[derive(Default)]
pub(super) struct ShortRows {
    warnings: Vec<String>,
    others: u64,
    last_line: u64,
}

impl ShortRows {
    pub fn check(&mut self, record: &Record, width: usize) {
        let (line, cells) = (record.line, record.cells.len());
        if cells >= width {
            return;
        }
        if self.warnings.len() == NAMED {
            (self.others, self.last_line) = (self.others + 1, line);
            return;
        }
        let start = shown(&String::from_utf8_lossy(&record.cells[0].bytes));
        self.warnings.push(format!(
            "line {line} ({start}) has only {cells} of {width} columns and is read as a \
             row; if it is cut off or is not data, pass --skip-line {line}"
        ));
    }

    pub fn notes(&self) -> impl Iterator<Item = String> {
        let (others, line) = (self.others, self.last_line);
        let rest = format!("{others} more with too few columns, the last on line {line}");
        let rest = (others > 0).then_some(rest);
        self.warnings.iter().cloned().chain(rest)
    }
}
