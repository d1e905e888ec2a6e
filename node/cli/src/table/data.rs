//! `flower data`: shows a page of a table.

use clap::Args;
use flower_api::{
    manifest::{FieldType, Table},
    wire::ReadClass,
};
use serde_json::{Map, Value, json};

use super::{
    Remote, cell,
    remote::{Page, PageRequest},
};
use crate::{Failure, Output, PartitionTarget, print, progress::with_spinner};

/// Longer values are shortened in the text output.
const CELL_CHARS: usize = 60;

#[derive(Debug, Args)]
pub(crate) struct DataArgs {
    /// The table.
    table: String,
    /// Show at most this many rows, up to 1000.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    limit: u64,
    /// Show the newest rows first.
    #[arg(long)]
    desc: bool,
    /// Show only the rows in which this id field refers to a row that does not exist.
    #[arg(long, value_name = "FIELD")]
    orphans: Option<String>,
    /// Continue after the page that printed this cursor.
    #[arg(long, allow_hyphen_values = true)]
    cursor: Option<String>,
    /// Read class: fresh, local, 'bounded; ms=AGE' or 'session; min=REVISION'.
    #[arg(long, value_name = "CLASS", default_value = "fresh")]
    read: ReadClass,
    #[command(flatten)]
    at: PartitionTarget,
}

pub(crate) async fn data(args: DataArgs, output: Output) -> Result<(), Failure> {
    let remote = Remote::new(&args.at)?;
    let table = remote.table(&args.table).await?;
    let orphans = (args.orphans.as_deref()).map(|field| is_orphan(&table, field));
    let mut request = PageRequest {
        table: &args.table,
        cursor: args.cursor,
        size: args.limit,
        desc: args.desc,
        conditions: Vec::from_iter(orphans.transpose()?),
    };
    let page = with_spinner("reading rows", first_rows(&remote, &mut request, args.read)).await?;
    if output == Output::Json {
        return print::json(&page);
    }
    if page.rows.is_empty() {
        print::line("No rows.");
        return Ok(());
    }
    let fields = table.fields.iter().map(|(name, _)| name.as_str());
    let head: Vec<&str> = ["id"].into_iter().chain(fields).collect();
    let rows = page.rows.iter().map(|row| cells(&table, row)).collect();
    print::line(print::table(&head, rows, head.len()));
    if let Some(cursor) = page.cursor {
        let order = if args.desc { "--desc " } else { "" };
        print::line(format!("Continue with {order}--cursor {cursor}"));
    }
    Ok(())
}

/// The condition that a field refers to a row that does not exist.
fn is_orphan(table: &Table, field: &str) -> Result<Value, Failure> {
    let target = (table.target(field)).ok_or_else(|| {
        Failure::here(format!(
            "'{field}' is not a reference; pass --orphans a field that is declared with t.id()"
        ))
    })?;
    Ok(json!({ "field": field, "op": "missingFrom", "value": target }))
}

/// Passes over the empty pages of a filtered table.
async fn first_rows(
    remote: &Remote,
    request: &mut PageRequest<'_>,
    read: ReadClass,
) -> Result<Page, Failure> {
    loop {
        let page = remote.page(request, read).await?;
        if !page.rows.is_empty() || page.cursor.is_none() {
            return Ok(page);
        }
        request.cursor = page.cursor;
    }
}

fn cells(table: &Table, row: &Map<String, Value>) -> Vec<String> {
    let id = row.get("id").and_then(Value::as_str).unwrap_or_default();
    let values = table.fields.iter().map(|(name, ty)| match row.get(name) {
        None => "-".to_owned(),
        Some(value) => print::brief(&text(ty, value), CELL_CHARS),
    });
    [id.to_owned()].into_iter().chain(values).collect()
}

fn text(ty: &FieldType, value: &Value) -> String {
    let plain = match ty.required() {
        FieldType::Json => None,
        FieldType::Time => cell::iso_time(value),
        _ => value.as_str().map(str::to_owned),
    };
    plain.unwrap_or_else(|| value.to_string())
}
