//! Finds values that have a second plausible reading, and names the flag that selects it.

use super::{
    Options,
    convert::{Convention, Evidence},
    delimited::Record,
    options::{DateOrder, Decimal},
    shown,
};

/// Times in milliseconds outside this range are before March 1973 or after the year 5000, so they
/// more likely have another unit.
pub(super) const PLAUSIBLE_MS: std::ops::Range<f64> = 1e11..1e14;
/// Where the times from 2001 to 2096 land if their unit is taken as 1,000 or a million times smaller.
const UNIT_TOO_SMALL_MS: std::ops::Range<f64> = 1e6..4e9;

/// The first example of each kind in a file.
#[derive(Default)]
pub(super) struct Ambiguities {
    /// By decimal mark: a number that has this mark only if other values do, and its value then.
    numbers: [Option<(String, String)>; 2],
    date: Option<String>,
    small_time: Option<f64>,
    large_time: Option<f64>,
    /// A number that is an unlikely time in the unit that the user chose.
    odd_time: Option<f64>,
    null_line: Option<u64>,
    escape_line: Option<u64>,
    blank_line: Option<u64>,
}

impl Ambiguities {
    /// Notes a number such as 1.250. `usual` is its mark in a file with no other evidence.
    pub fn number(&mut self, digits: &str, point: &str, comma: &str, usual: Option<Decimal>) {
        for (mark, value) in [(Decimal::Point, point), (Decimal::Comma, comma)] {
            if usual != Some(mark) {
                self.numbers[mark as usize].get_or_insert_with(|| (digits.into(), value.into()));
            }
        }
    }

    /// Notes a date such as 01/02/2024.
    pub fn date(&mut self, text: &str) {
        self.date.get_or_insert_with(|| text.trim().to_owned());
    }

    /// Notes a number that is read as milliseconds by default.
    pub fn time(&mut self, ms: f64) {
        if ms.abs() >= PLAUSIBLE_MS.end {
            self.large_time.get_or_insert(ms);
        } else if ms.abs() < PLAUSIBLE_MS.start && ms != 0.0 {
            self.small_time.get_or_insert(ms);
        }
    }

    /// Notes a number that is `ms` milliseconds in the unit that the user chose. The file may mix
    /// units, which differ by a factor of 1,000 or more.
    pub fn time_in_unit(&mut self, number: f64, ms: f64) {
        if ms.abs() >= PLAUSIBLE_MS.end || UNIT_TOO_SMALL_MS.contains(&ms) {
            self.odd_time.get_or_insert(number);
        }
    }

    /// Looks for the nulls and escapes of a database dump in a CSV or TSV row.
    pub fn row(&mut self, record: &Record, delimiter: u8, options: &Options) {
        if record.is_blank() {
            self.blank_line.get_or_insert(record.line);
        }
        let is_escape = |pair: &[u8]| pair[0] == b'\\' && b"\\nrt".contains(&pair[1]);
        for cell in record.cells.iter().filter(|cell| !cell.quoted) {
            if cell.bytes == br"\N" && !options.null.iter().any(|null| null == r"\N") {
                self.null_line.get_or_insert(record.line);
            } else if delimiter == b'\t'
                && options.format.is_none()
                && cell.bytes.windows(2).any(is_escape)
            {
                self.escape_line.get_or_insert(record.line);
            }
        }
    }

    /// The readings that other values in the file have settled.
    pub fn notes(&self, evidence: Evidence) -> Vec<String> {
        let mut notes = Vec::new();
        if let Convention::Only(mark) = evidence.decimal
            && let Some((digits, value)) = &self.numbers[mark as usize]
        {
            let (used, other) = match mark {
                Decimal::Point => ("point", "comma"),
                Decimal::Comma => ("comma", "point"),
            };
            notes.push(format!(
                "read {} as {value}, because another number in the file implies a decimal {used}; --decimal {other} selects the other reading, and refuses that number",
                shown(digits)
            ));
        }
        if let (Convention::Only(order), Some(date)) = (evidence.date_order, &self.date) {
            let (first, other) = match order {
                DateOrder::Dmy => ("day", "mdy"),
                _ => ("month", "dmy"),
            };
            notes.push(format!(
                "read {} with the {first} first, like another date in the file; --date-order {other} selects the other reading, and refuses that date",
                shown(date)
            ));
        }
        notes
    }

    /// The readings that nothing in the file confirms.
    pub fn guesses(&self) -> Vec<String> {
        let mut notes = Vec::new();
        notes.extend(self.small_time.map(|ms| {
            format!("read the time {ms} as milliseconds, which is between 1966 and 1973; if it is in seconds, pass --time-unit seconds")
        }));
        notes.extend(self.large_time.map(|ms| {
            format!("read the time {ms} as milliseconds, which is thousands of years away; if it is in microseconds, pass --time-unit microseconds")
        }));
        notes.extend(self.odd_time.map(|number| {
            format!("with this --time-unit, the time {number} is in early 1970 or thousands of years away; check that all times have that unit")
        }));
        notes.extend(self.null_line.map(|line| {
            format!(r"read \N on line {line} as text; if it means no value, pass --format postgres for the output of COPY, or else --null '\N'")
        }));
        notes.extend(self.escape_line.map(|line| {
            format!(r"kept the backslashes on line {line}; if they are escapes such as \n from PostgreSQL's COPY, pass --format postgres")
        }));
        notes.extend(self.blank_line.map(|line| {
            format!("read line {line} as a row of empty texts; if it is not data, pass --skip-line {line}")
        }));
        notes
    }
}
