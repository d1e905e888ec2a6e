//! Tables, sizes and JSON as the commands print them.

use std::{fmt::Display, io::Write};

use comfy_table::{Cell, CellAlignment, ContentArrangement, Table, presets};
use serde::Serialize;

use super::Failure;

/// The exit code when standard output is closed, which shells use for SIGPIPE.
pub(super) const READER_GONE: i32 = 141;

/// Prints a line to standard output. Exits quietly if that is closed.
pub(crate) fn line(text: impl Display) {
    let text = printable(&text.to_string());
    let mut out = std::io::stdout().lock();
    let Err(error) = writeln!(out, "{text}").and_then(|()| out.flush()) else {
        return;
    };
    if error.kind() == std::io::ErrorKind::BrokenPipe {
        std::process::exit(READER_GONE);
    }
    error_line(format_args!("cannot write the output: {error}"));
    std::process::exit(i32::from(super::exit::FAILED));
}

/// Prints a line to standard error, ignoring write errors.
pub(crate) fn error_line(text: impl Display) {
    let text = printable(&text.to_string());
    let _ = writeln!(std::io::stderr(), "flower: {text}");
}

/// Escapes the characters that a terminal would act on, except line feeds and tabs. The escapes
/// are those of JSON, so a JSON document keeps its meaning.
pub(super) fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for c in text.chars() {
        let reorders = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match reorders || (c.is_control() && c != '\n' && c != '\t') {
            true => printable += &format!("\\u{:04x}", u32::from(c)),
            false => printable.push(c),
        }
    }
    printable
}

/// Text as one printable line, cut after `limit` characters.
pub(super) fn brief(text: &str, limit: usize) -> String {
    let mut chars = text.chars();
    let mut start: String = chars.by_ref().take(limit).collect();
    start.extend(chars.next().map(|_| '…'));
    printable(&start).replace('\n', "\\n").replace('\t', "\\t")
}

/// A JSON document on standard output.
pub(super) fn json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value);
    line(text.map_err(|e| Failure::here(format!("cannot format the output: {e}")))?);
    Ok(())
}

/// A table without lines; columns from `right` on hold numbers.
pub(super) fn table(head: &[&str], rows: Vec<Vec<String>>, right: usize) -> Table {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head.iter().copied());
    table.add_rows(
        rows.into_iter()
            .map(|row| row.into_iter().map(Cell::new).collect::<Vec<_>>()),
    );
    for (number, column) in table.column_iter_mut().enumerate() {
        if number >= right {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

/// A human-readable size.
pub(super) fn bytes(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

/// A human-readable size, or a dash if it is unknown.
pub(super) fn known(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), bytes)
}
