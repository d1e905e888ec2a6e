//! The reads that return more than one value: a list of notes, and a document.

use anyhow::{Result, ensure};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use super::{Caller, Connection, TENANTS};
use crate::workload::{Call, Operation};

/// The documents of each tenant.
pub const DOCUMENTS: u32 = 100;
const LIST_ROWS: usize = 50;
/// They take 4 KB.
const DOCUMENT_LINES: usize = 64;

pub const SCHEMA: &str =
    "CREATE TABLE documents (tenant text, number int, lines json, PRIMARY KEY (tenant, number))";
pub const LIST: &str = "SELECT json_agg(first) FROM \
    (SELECT k, v, editor FROM notes WHERE tenant = $1 ORDER BY k LIMIT 50) first";
pub const DOCUMENT: &str = "SELECT lines FROM documents WHERE tenant = $1 AND number = $2";

/// The contents of every document.
pub fn lines() -> Value {
    let line = |at| json!({ "sku": format!("sku-{at:04}"), "name": "green tea", "cents": 1_250, "paid": true });
    (0..DOCUMENT_LINES).map(line).collect()
}

/// The statement that loads PostgreSQL's documents.
pub fn insertion() -> String {
    format!(
        "INSERT INTO documents SELECT 'tenant-' || i % {TENANTS}, i / {TENANTS}, '{}' \
         FROM generate_series(0, {TENANTS} * {DOCUMENTS} - 1) i",
        lines()
    )
}

#[derive(Deserialize)]
struct Response<'a> {
    reader: Option<&'a str>,
    rows: Vec<IgnoredAny>,
}

/// Makes one of the two calls, and checks its reader and the number of its rows.
pub(super) async fn read(connection: &mut Connection, caller: &Caller, call: &Call) -> Result<()> {
    let (number, n) = (call.index / TENANTS % DOCUMENTS, rand::random::<u32>() >> 1);
    let is_list = call.operation == Operation::List;
    let rows = match connection {
        Connection::Http(http) => {
            let (route, args) = match is_list {
                true => (&caller.list, format!(r#"{{"n":{n}}}"#)),
                false => (
                    &caller.document,
                    format!(r#"{{"n":{n},"number":{number}}}"#),
                ),
            };
            let body = http.send(route, None, args.into()).await?;
            let Response { reader, rows } = serde_json::from_slice(&body)?;
            ensure!(
                reader == caller.id.as_deref(),
                "{:?} read as {reader:?}",
                caller.id
            );
            rows
        }
        Connection::Postgres(session) => serde_json::from_slice(&match is_list {
            true => session.execute("list", &[&caller.tenant]).await?,
            false => (session.execute("document", &[&caller.tenant, &number.to_string()])).await?,
        })?,
    };
    let expected = if is_list { LIST_ROWS } else { DOCUMENT_LINES };
    ensure!(
        rows.len() == expected,
        "{} rows instead of {expected}",
        rows.len()
    );
    Ok(())
}
