//! Reads the rows of a CSV, TSV or JSON file as values of a table's declared types.

mod ambiguities;
mod columns;
mod convert;
mod delimited;
mod input;
mod json;
mod layout;
mod number;
mod options;
mod references;
mod short;
mod time;
mod totals;

use std::{collections::BTreeMap, fmt, fs::File, io, path::Path};

use flower_api::manifest::Table;
use indicatif::ProgressBar;
use serde_json::Value;

use crate::print;
use convert::{Convention, Converter, Evidence};
use input::Input;
use layout::Layout;
pub use options::Options;
use references::References;
use short::ShortRows;
use totals::Totals;

/// The most text that one row may take in a file. It bounds the memory of a reader.
const MAX_ROW_BYTES: usize = 4 << 20;

/// Where a row starts in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Counted from 1.
    pub line: u64,
    /// The row's number in a JSON array, which may have all its rows on one line.
    pub item: Option<u64>,
}

impl From<u64> for Position {
    fn from(line: u64) -> Self {
        Self { line, item: None }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.item.map_or(Ok(()), |item| write!(f, ", item {item}"))
    }
}

/// A row that fits the table's types.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// Where it starts.
    pub position: Position,
    /// An object with its fields.
    pub value: Value,
}

impl Row {
    /// Its JSON, encoded faster than `Display` would.
    pub(super) fn json(&self) -> String {
        serde_json::to_string(&self.value).expect("a JSON value has an encoding")
    }
}

/// Why a row or a whole file cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    position: Option<Position>,
    column: Option<String>,
    why: String,
}

impl Invalid {
    fn file(why: impl Into<String>) -> Self {
        Self {
            position: None,
            column: None,
            why: why.into(),
        }
    }

    pub(super) fn at(position: impl Into<Position>, why: impl Into<String>) -> Self {
        Self {
            position: Some(position.into()),
            ..Self::file(why)
        }
    }

    fn in_column(self, column: impl fmt::Display) -> Self {
        let column = Some(column.to_string());
        Self { column, ..self }
    }

    fn too_long(line: u64, advice: &str) -> Self {
        let limit = print::bytes(MAX_ROW_BYTES as u64);
        Self::at(line, format!("the row is longer than {limit}; {advice}"))
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.position, &self.column) {
            (Some(position), Some(column)) => write!(f, "{position}, column {column}: ")?,
            (Some(position), None) => write!(f, "{position}: ")?,
            (None, _) => {}
        }
        f.write_str(&self.why)
    }
}

impl From<io::Error> for Invalid {
    fn from(error: io::Error) -> Self {
        Self::file(format!("cannot read the file: {error}"))
    }
}

/// A value from the file, as an error message shows it.
fn shown(text: &str) -> String {
    format!("'{}'", print::brief(text, 40))
}

/// A file whose encoding, layout and spellings have been determined.
pub struct Source<'a> {
    input: Input<'a>,
    table: &'a Table,
    options: &'a Options,
    /// Absent for JSON.
    layout: Option<Layout>,
    evidence: Evidence,
    references: References,
    notes: Vec<String>,
    guesses: Vec<String>,
}

impl<'a> Source<'a> {
    /// Examines a file. `name` hints at its format, and `bar` follows the position in it.
    ///
    /// # Errors
    /// If the file cannot be read, or its columns do not match the table.
    pub fn open(
        file: &'a File,
        name: &Path,
        table: &'a Table,
        options: &'a Options,
        bar: &ProgressBar,
    ) -> Result<Self, Invalid> {
        Self::open_with(file, name, table, options, bar, |_| ()).map(|(source, _)| source)
    }

    /// Like [`Self::open`], and lets `inspect` read the rows. Returns its result, unless the
    /// spellings that were found change how the rows are read.
    pub(super) fn open_with<T>(
        file: &'a File,
        name: &Path,
        table: &'a Table,
        options: &'a Options,
        bar: &ProgressBar,
        inspect: impl FnOnce(&mut Rows) -> T,
    ) -> Result<(Self, Option<T>), Invalid> {
        columns::check_options(table, options)?;
        let mut notes = Vec::new();
        let input = Input::open(file, options.encoding, bar)?;
        let layout = Layout::detect(&input, name, table, options, &mut notes)?;
        let mut source = Self {
            input,
            table,
            options,
            layout,
            evidence: Evidence::default(),
            references: References::load(table, options)?,
            notes: Vec::new(),
            guesses: Vec::new(),
        };
        // A later value such as 31/01/2024 settles an earlier one such as 01/02/2024.
        let mut survey = source.rows()?;
        let inspected = inspect(&mut survey);
        survey.by_ref().for_each(drop);
        let evidence = survey.converter.found;
        let mut guesses = Vec::from_iter(survey.short.notes());
        guesses.extend(survey.converter.ambiguities.guesses());
        notes.extend(survey.converter.ambiguities.notes(evidence));
        guesses.extend(std::mem::take(&mut survey.reference_warnings).into_values());
        drop(survey);
        notes.extend(evidence.notes());
        (source.evidence, source.notes, source.guesses) = (evidence, notes, guesses);
        let settled =
            evidence.decimal == Convention::Nothing && evidence.date_order == Convention::Nothing;
        Ok((source, settled.then_some(inspected)))
    }

    /// Notices about the assumptions made in reading the file.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The assumptions that may well be wrong, each with the flag for the other reading.
    pub fn guesses(&self) -> &[String] {
        &self.guesses
    }

    /// Reads the file from its start. Only one reader may be in use at a time.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn rows(&self) -> Result<Rows<'_>, Invalid> {
        let text = self.input.text()?;
        let delimiter = self.layout.as_ref().map(|layout| layout.delimiter);
        Ok(Rows {
            records: match &self.layout {
                Some(layout) => {
                    let reader =
                        delimited::Reader::new(text, layout.delimiter, self.options.is_postgres());
                    Records::Delimited(reader, layout)
                }
                None => Records::Json(json::Reader::new(text)),
            },
            source: self,
            converter: Converter::new(self.options, &self.references, delimiter, self.evidence),
            totals: Totals::default(),
            short: ShortRows::default(),
            reference_warnings: BTreeMap::new(),
            id: None,
            previous_line: 0,
            broken: false,
        })
    }
}

enum Records<'a> {
    Delimited(delimited::Reader<'a>, &'a Layout),
    Json(json::Reader<'a>),
}

/// The rows of a file. It continues after an invalid row, and ends after a syntax error.
pub struct Rows<'a> {
    source: &'a Source<'a>,
    records: Records<'a>,
    converter: Converter<'a>,
    totals: Totals,
    short: ShortRows,
    reference_warnings: BTreeMap<usize, String>,
    /// The `id` column of the last row, if `--save-ids` needs it.
    id: Option<String>,
    previous_line: u64,
    broken: bool,
}

impl Rows<'_> {
    /// Whether a syntax error has ended the file early.
    pub(super) fn is_broken(&self) -> bool {
        self.broken
    }

    /// The id that the last row has in the file, if `--save-ids` is given.
    pub(super) fn take_id(&mut self) -> Option<String> {
        self.id.take()
    }

    /// The outer error ends the file; the inner one concerns one row.
    fn read(&mut self) -> Result<Option<Result<Row, Invalid>>, Invalid> {
        let Source {
            input,
            table,
            options,
            references,
            ..
        } = self.source;
        let saves_ids = options.save_ids.is_some();
        loop {
            let (position, value) = match &mut self.records {
                Records::Json(reader) => {
                    let Some(record) = reader.next()? else {
                        return Ok(None);
                    };
                    let value = record.members(input).and_then(|members| {
                        self.id = saves_ids
                            .then(|| columns::id_of_object(table, options, &members))
                            .flatten();
                        columns::from_object(table, &mut self.converter, record.position, members)
                    });
                    (record.position, value)
                }
                Records::Delimited(reader, layout) => {
                    let Some(record) = reader.next()? else {
                        return Ok(None);
                    };
                    if record.line <= layout.header_line
                        || layout.columns.is_empty(&record, options)
                    {
                        continue;
                    }
                    self.id = saves_ids.then(|| layout.columns.id(&record)).flatten();
                    let mut value = layout
                        .columns
                        .row(table, &mut self.converter, input, &record);
                    if !options.keep_totals && !options.skip_line.contains(&record.line) {
                        value = self.totals.check(&record, value);
                    }
                    if value.is_ok() && options.includes(record.line) {
                        self.converter
                            .ambiguities
                            .row(&record, layout.delimiter, options);
                        self.short.check(&record, layout.columns.width());
                    }
                    (record.line.into(), value)
                }
            };
            let line = position.line;
            if std::mem::replace(&mut self.previous_line, line) == line && options.names(line) {
                let why = "--skip-line and --from-line cannot select among the rows of one line; \
                           edit the file, or convert it to JSON Lines with `jq -c '.[]'`";
                return Err(Invalid::at(line, why));
            }
            if options.from_item.is_some() && position.item.is_none() {
                return Err(Invalid::file(
                    "--from-item needs a JSON array; use --from-line",
                ));
            }
            if options.includes(line) && position.item >= options.from_item {
                if let Ok(row) = &value {
                    references.check(row, &mut self.reference_warnings);
                }
                return Ok(Some(value.map(|value| Row { position, value })));
            }
        }
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row, Invalid>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.broken {
            return None;
        }
        self.read().unwrap_or_else(|error| {
            self.broken = true;
            Some(Err(error))
        })
    }
}
