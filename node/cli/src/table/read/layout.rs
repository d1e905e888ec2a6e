//! Detects a file's format, separator and header row.

use std::{cmp::Reverse, path::Path};

use flower_api::manifest::Table;

use super::{
    Invalid, Options,
    columns::{self, Columns},
    delimited::{Reader, Record},
    input::{Input, Text},
    options::Format,
};

const DELIMITERS: [u8; 4] = *b",;\t|";
/// The header must lie within this much text,
const SAMPLE_BYTES: u64 = 1 << 20;
/// and within this many rows unless `--header-line` names it.
const SAMPLE_ROWS: usize = 50;

/// The layout of a CSV or TSV file.
pub(super) struct Layout {
    pub delimiter: u8,
    pub header_line: u64,
    pub columns: Columns,
}

impl Layout {
    /// Returns `None` for JSON.
    pub fn detect(
        input: &Input,
        name: &Path,
        table: &Table,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, Invalid> {
        let sample = input.text()?.sample(SAMPLE_BYTES)?;
        let Some(first) = sample.trim_ascii_start().first() else {
            return Err(Invalid::file("the file is empty"));
        };
        let format = options.format.unwrap_or_else(|| format(name, *first));
        let delimiters = match (format, options.delimiter.or(declared(&sample))) {
            (Format::Json | Format::Jsonl, _) => return Ok(None),
            (_, Some(delimiter)) => vec![delimiter],
            (Format::Tsv, None) => b"\t,;|".to_vec(),
            (Format::Postgres, None) => vec![b'\t'],
            (Format::Csv, None) => DELIMITERS.to_vec(),
        };
        // The header is the first row that names the most fields.
        let best = delimiters
            .into_iter()
            .flat_map(|delimiter| {
                let rows = candidates(&sample, delimiter, options);
                rows.enumerate()
                    .map(move |(above, row)| (delimiter, above, row))
            })
            .min_by_key(|(_, _, row)| {
                let matches = columns::count_matches(table, options, row);
                (Reverse(matches), row.line, Reverse(row.cells.len()))
            });
        let Some((delimiter, above, header)) = best else {
            return Err(Invalid::file(
                "no header row was found; check its quotes, and name it with --header-line",
            ));
        };
        if above > 0 {
            let line = header.line;
            notes.push(format!("skipped the lines above the header on line {line}"));
        }
        Ok(Some(Self {
            delimiter,
            header_line: header.line,
            columns: Columns::new(table, options, input, &header, notes)?,
        }))
    }
}

fn format(name: &Path, first: u8) -> Format {
    let name = name.to_string_lossy().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit('.').next();
    match (extension, first) {
        (Some("csv"), _) => Format::Csv,
        (Some("tsv" | "tab"), _) => Format::Tsv,
        (Some("json" | "jsonl" | "ndjson"), _) | (_, b'[' | b'{') => Format::Json,
        _ => Format::Csv,
    }
}

/// The separator that a first line such as `sep=;` declares for Excel.
fn declared(sample: &[u8]) -> Option<u8> {
    match sample.strip_prefix(b"sep=")? {
        [delimiter, b'\r' | b'\n', ..] if delimiter.is_ascii() => Some(*delimiter),
        _ => None,
    }
}

/// The rows that may be the header if the file has this delimiter.
fn candidates<'a>(
    sample: &'a [u8],
    delimiter: u8,
    options: &Options,
) -> impl Iterator<Item = Record> + use<'a> {
    let mut reader = Reader::new(Text::new(sample), delimiter, options.is_postgres());
    let line = options.header_line;
    std::iter::from_fn(move || reader.next().ok().flatten())
        .filter(move |row| !row.is_blank() && line.is_none_or(|line| line == row.line))
        .take(SAMPLE_ROWS)
}
