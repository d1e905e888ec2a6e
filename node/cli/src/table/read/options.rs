//! The flags that settle how a file is read.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use jiff::tz::TimeZone;

/// How to read a file. Whatever is not given is detected.
#[derive(Debug, Default, Args)]
#[group(requires = "table", multiple = true)]
#[command(next_help_heading = "Table import")]
pub struct Options {
    /// The file's format; detected by default, except for postgres, the text format of COPY.
    #[arg(long, value_enum)]
    pub(super) format: Option<Format>,
    /// The file's encoding, such as windows-1252, windows-1251, macintosh or shift_jis.
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// The column separator: one character, or 'tab'.
    #[arg(long, value_name = "CHAR", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// The line with the column names. Lines above it are skipped.
    #[arg(long, value_name = "LINE")]
    pub(super) header_line: Option<u64>,
    /// Read a column, given by name or number, into a field. Can be repeated.
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = mapping)]
    pub(super) column: Vec<(String, String)>,
    /// Leave out a column, given by name or number. Can be repeated.
    #[arg(long, value_name = "COLUMN")]
    pub(super) ignore_column: Vec<String>,
    /// Leave out the row that starts on this line. Can be repeated.
    #[arg(long, value_name = "LINE", value_delimiter = ',')]
    pub(super) skip_line: Vec<u64>,
    /// Leave out the rows above this line.
    #[arg(long, value_name = "LINE", overrides_with = "from_line")]
    pub(in crate::table) from_line: Option<u64>,
    /// Leave out the rows of a JSON array before this one, counted from 1.
    #[arg(long, value_name = "NUMBER", overrides_with = "from_item")]
    pub(super) from_item: Option<u64>,
    /// Import a row even if it looks like the total of the rows above.
    #[arg(long)]
    pub(super) keep_totals: bool,
    /// Treat this text, such as 'n/a', as an empty cell. Can be repeated.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(super) null: Vec<String>,
    /// The decimal mark in numbers.
    #[arg(long, value_enum, value_name = "MARK")]
    pub(super) decimal: Option<Decimal>,
    /// Whether 12% means 0.12 (fraction) or 12 (points).
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(super) percent: Option<Percent>,
    /// The order of day, month and year in dates such as 01/02/03.
    #[arg(long, value_enum, value_name = "ORDER")]
    pub(super) date_order: Option<DateOrder>,
    /// The unit of times that are plain numbers: since 1970, or a spreadsheet's day number.
    #[arg(long, value_enum, value_name = "UNIT")]
    pub(super) time_unit: Option<TimeUnit>,
    /// The time zone of times without an offset, such as Europe/Paris or +02:00; UTC by default.
    #[arg(long, value_name = "ZONE", value_parser = time_zone, allow_hyphen_values = true)]
    pub(super) time_zone: Option<TimeZone>,
    /// Append each row's id in the file and its new id to FILE, for a later --map-ids.
    #[arg(long, value_name = "FILE")]
    pub(in crate::table) save_ids: Option<PathBuf>,
    /// Translate references to TABLE with the FILE that its import saved. Can be repeated.
    #[arg(long, value_name = "TABLE=FILE", value_parser = id_file)]
    pub(in crate::table) map_ids: Vec<(String, PathBuf)>,
}

impl Options {
    pub(super) fn is_postgres(&self) -> bool {
        self.format == Some(Format::Postgres)
    }

    pub(in crate::table) fn skips_start(&self) -> bool {
        self.from_line.is_some() || self.from_item.is_some()
    }

    pub(super) fn names(&self, line: u64) -> bool {
        self.from_line == Some(line) || self.skip_line.contains(&line)
    }

    pub(super) fn includes(&self, line: u64) -> bool {
        line >= self.from_line.unwrap_or(0) && !self.skip_line.contains(&line)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    Csv,
    Tsv,
    Json,
    #[value(alias = "ndjson")]
    Jsonl,
    Postgres,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Decimal {
    #[value(alias = ".")]
    Point,
    #[value(alias = ",")]
    Comma,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Percent {
    Fraction,
    Points,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum DateOrder {
    Dmy,
    Mdy,
    Ymd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum TimeUnit {
    Ms,
    Seconds,
    Microseconds,
    Excel,
}

fn encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("unknown encoding; use a name such as utf-8, windows-1252 or shift_jis")
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected 'tab', or one ASCII character other than a quote"),
    }
}

fn mapping(text: &str) -> Result<(String, String), &'static str> {
    let (column, field) = text
        .rsplit_once('=')
        .ok_or("expected COLUMN=FIELD, such as 'Unit price=price'")?;
    Ok((column.to_owned(), field.to_owned()))
}

fn id_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (table, file) = text
        .split_once('=')
        .ok_or("expected TABLE=FILE, such as issues=issues.ids")?;
    Ok((table.to_owned(), file.into()))
}

fn time_zone(name: &str) -> Result<TimeZone, &'static str> {
    jiff::fmt::temporal::DateTimeParser::new()
        .parse_time_zone(name)
        .map_err(
            |_| "unknown time zone; use a name such as Europe/Paris, or an offset such as +02:00",
        )
}
