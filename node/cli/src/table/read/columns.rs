//! Matches column names and JSON keys to fields, and assembles rows.

use flower_api::manifest::{FieldType, Table};
use serde_json::{Map, Value};

use super::{
    Invalid, Options, Position,
    convert::Converter,
    delimited::{Cell, Record},
    input::Input,
    references::id_text,
    shown,
};
use crate::{print, table::types::is_optional};

enum Target {
    /// The position of a field in the table.
    Field(usize),
    Ignored,
    /// The `id` column of an export. Imported rows get new ids.
    Id,
    Unknown,
}

/// A name without case, spaces or punctuation, so that `Unit Price` matches `unitPrice`.
fn folded(name: &str) -> String {
    let letters = name.chars().filter(|c| c.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

fn target(table: &Table, options: &Options, name: &str, number: Option<usize>) -> Target {
    let position = |field: &str| table.fields.iter().position(|(name, _)| name == field);
    let selects = |column: &str| {
        column.trim().eq_ignore_ascii_case(name)
            || (number.is_some() && column.parse().ok() == number)
    };
    if options.ignore_column.iter().any(|column| selects(column)) {
        return Target::Ignored;
    }
    let mapped = options.column.iter().find(|(column, _)| selects(column));
    if let Some(field) = position(mapped.map_or(name, |(_, field)| field)) {
        return Target::Field(field);
    }
    let name = folded(name);
    let mut similar = (0..table.fields.len()).filter(|n| folded(&table.fields[*n].0) == name);
    match (similar.next(), similar.next()) {
        _ if name == "id" => Target::Id,
        (Some(field), None) if !name.is_empty() => Target::Field(field),
        _ => Target::Unknown,
    }
}

fn field_names(table: &Table) -> String {
    let names: Vec<&str> = table.fields.iter().map(|(name, _)| name.as_str()).collect();
    names.join(", ")
}

fn unknown(table: &Table, column: &str) -> String {
    format!(
        "matches none of the fields {}; pass --column {} or --ignore-column {}",
        field_names(table),
        shown(&format!("{column}=FIELD")),
        shown(column),
    )
}

pub(super) fn check_options(table: &Table, options: &Options) -> Result<(), Invalid> {
    let mut fields = options.column.iter().map(|(_, field)| field);
    match fields.find(|field| table.field(field).is_none()) {
        None => Ok(()),
        Some(field) => Err(Invalid::file(format!(
            "--column names the unknown field '{field}'; use one of {}",
            field_names(table)
        ))),
    }
}

/// How many cells of a row name a field. Column numbers fit any row, so they do not count.
pub(super) fn count_matches(table: &Table, options: &Options, row: &Record) -> usize {
    let names = row
        .cells
        .iter()
        .map(|cell| String::from_utf8_lossy(&cell.bytes));
    names
        .filter(|name| matches!(target(table, options, name.trim(), None), Target::Field(_)))
        .count()
}

/// The columns of a CSV or TSV file.
pub(super) struct Columns {
    names: Vec<String>,
    /// For each field of the table, the position of its column.
    sources: Vec<Option<usize>>,
    /// The position of the `id` column.
    id: Option<usize>,
}

impl Columns {
    pub fn new(
        table: &Table,
        options: &Options,
        input: &Input,
        header: &Record,
        notes: &mut Vec<String>,
    ) -> Result<Self, Invalid> {
        let mut columns = Self {
            names: Vec::new(),
            sources: vec![None; table.fields.len()],
            id: None,
        };
        let (mut unmatched, mut width) = (Vec::new(), 0);
        for (at, cell) in header.cells.iter().enumerate() {
            let name = input.checked(&cell.bytes);
            let name = name.map_err(|why| columns.error(header, at, why))?.trim();
            columns.names.push(name.to_owned());
            match target(table, options, name, Some(at + 1)) {
                Target::Field(field) => columns.assign(table, header, field, at)?,
                Target::Ignored => {}
                Target::Id if options.save_ids.is_some() => columns.id = Some(at),
                Target::Id => notes.push("ignored the id column; the rows get new ids".to_owned()),
                Target::Unknown => unmatched.push(at),
            }
            if !name.is_empty() || unmatched.last() != Some(&at) {
                width = at + 1;
            }
        }
        // Trailing separators in the header do not make columns.
        columns.names.truncate(width);
        unmatched.retain(|at| *at < width);
        columns.check_complete(table, options, header, &unmatched)?;
        for at in unmatched {
            let column = columns.label(at);
            notes.push(format!("ignored column {column}, which matches no field"));
        }
        Ok(columns)
    }

    fn assign(
        &mut self,
        table: &Table,
        header: &Record,
        field: usize,
        at: usize,
    ) -> Result<(), Invalid> {
        let Some(other) = self.sources[field].replace(at) else {
            return Ok(());
        };
        let why = format!(
            "column {} also holds the field {}; leave one out with --ignore-column NUMBER",
            other + 1,
            table.fields[field].0
        );
        Err(self.error(header, at, why))
    }

    /// An unmatched column is harmless only if it cannot be a field under another name.
    fn check_complete(
        &self,
        table: &Table,
        options: &Options,
        header: &Record,
        unmatched: &[usize],
    ) -> Result<(), Invalid> {
        let fields = table.fields.iter().zip(&self.sources);
        let missing: Vec<_> = fields.filter(|(_, source)| source.is_none()).collect();
        let named = count_matches(table, options, header) > 0 || options.header_line.is_some();
        if !named && !table.fields.is_empty() {
            let why = format!(
                "expected a header row with the fields {}; add one, or name it with --header-line \
                 and its columns with --column COLUMN=FIELD; --delimiter sets the separator",
                field_names(table)
            );
            return Err(Invalid::at(header.line, why));
        }
        if let Some(&at) = unmatched.first().filter(|_| !missing.is_empty()) {
            let column = match self.names[at].as_str() {
                name if name.is_empty() || name.len() > 30 => (at + 1).to_string(),
                name => name.to_owned(),
            };
            return Err(self.error(header, at, unknown(table, &column)));
        }
        match missing.iter().find(|((_, ty), _)| !is_optional(ty)) {
            None => Ok(()),
            Some(((name, _), _)) => Err(Invalid::at(
                header.line,
                format!("no column holds the required field {name}; add one to the file"),
            )),
        }
    }

    pub fn row(
        &self,
        table: &Table,
        converter: &mut Converter,
        input: &Input,
        record: &Record,
    ) -> Result<Value, Invalid> {
        let cells = &record.cells;
        if let Some(at) = (self.names.len()..cells.len()).find(|at| !cells[*at].is_blank()) {
            let why = "the header has no such column; quote values that contain the separator";
            return Err(self.error(record, at, why));
        }
        // Each of several joined files may start with a byte order mark, which hides a quote.
        let is_name =
            |(name, cell): (&String, &Cell)| match cell.bytes.strip_prefix("\u{feff}".as_bytes()) {
                Some(rest) => rest == name.as_bytes() || rest == format!("\"{name}\"").as_bytes(),
                None => cell.bytes == name.as_bytes(),
            };
        let repeats_header =
            cells.len() >= self.names.len() && self.names.iter().zip(cells).all(is_name);
        if repeats_header {
            return Err(Invalid::at(record.line, "the row repeats the header"));
        }
        let values = table
            .fields
            .iter()
            .zip(&self.sources)
            .map(|((_, ty), source)| {
                let Some(at) = *source else { return Ok(None) };
                let value = match cells.get(at) {
                    None if is_optional(ty) => Ok(None),
                    None => Err("the row ends before this column".to_owned()),
                    Some(cell) if cell.null => converter.member(ty, None),
                    Some(cell) => input.checked(&cell.bytes).and_then(|text| {
                        converter.cell(ty, if cell.quoted { text } else { text.trim() })
                    }),
                };
                value.map_err(|why| self.error(record, at, why))
            });
        assemble(&table.fields, values.collect())
    }

    /// Whether a record is not a row. From PostgreSQL, one that has all its cells always is.
    pub fn is_empty(&self, record: &Record, options: &Options) -> bool {
        record.is_blank() && !(options.is_postgres() && record.cells.len() == self.width())
    }

    /// The content of a row's `id` column.
    pub fn id(&self, record: &Record) -> Option<String> {
        let cell = record
            .cells
            .get(self.id?)
            .filter(|cell| !cell.null && !cell.is_blank())?;
        Some(String::from_utf8_lossy(&cell.bytes).trim().to_owned())
    }

    /// The number of columns in the header.
    pub fn width(&self) -> usize {
        self.names.len()
    }

    fn label(&self, at: usize) -> String {
        match self.names.get(at).filter(|name| !name.is_empty()) {
            Some(name) => format!("{} ({})", at + 1, print::brief(name, 40)),
            None => (at + 1).to_string(),
        }
    }

    fn error(&self, record: &Record, at: usize, why: impl Into<String>) -> Invalid {
        Invalid::at(record.line, why).in_column(self.label(at))
    }
}

/// The `id` member of a JSON object.
pub(super) fn id_of_object(
    table: &Table,
    options: &Options,
    members: &[(String, Value)],
) -> Option<String> {
    let is_id = |name: &str| matches!(target(table, options, name.trim(), None), Target::Id);
    match &members.iter().find(|(name, _)| is_id(name))?.1 {
        Value::String(id) if !id.trim().is_empty() => Some(id.trim().to_owned()),
        Value::Number(id) => Some(id_text(id)),
        _ => None,
    }
}

/// Makes a row from the members of a JSON object.
pub(super) fn from_object(
    table: &Table,
    converter: &mut Converter,
    position: Position,
    members: Vec<(String, Value)>,
) -> Result<Value, Invalid> {
    let error =
        |name: &str, why: String| Invalid::at(position, why).in_column(print::brief(name, 40));
    let mut given = vec![None; table.fields.len()];
    for (name, value) in members {
        match target(table, converter.options, name.trim(), None) {
            Target::Ignored | Target::Id => {}
            Target::Unknown => return Err(error(&name, unknown(table, &name))),
            Target::Field(field) if given[field].is_some() => {
                let why = "the object has this field twice; remove one".to_owned();
                return Err(error(&name, why));
            }
            Target::Field(field) => given[field] = Some(value),
        }
    }
    let values = table
        .fields
        .iter()
        .zip(given)
        .map(|((name, ty), value)| converter.member(ty, value).map_err(|why| error(name, why)));
    assemble(&table.fields, values.collect())
}

/// Takes all values, even after an invalid one, so that each has added its evidence.
fn assemble(
    fields: &[(String, FieldType)],
    values: Vec<Result<Option<Value>, Invalid>>,
) -> Result<Value, Invalid> {
    let mut row = Map::with_capacity(fields.len());
    for ((name, _), value) in fields.iter().zip(values) {
        row.extend(value?.map(|value| (name.clone(), value)));
    }
    Ok(row.into())
}
