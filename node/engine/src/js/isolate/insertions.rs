//! Inserts the rows of a table import without passing them through JavaScript.
//!
//! It takes only batches of `__tables.write` that its handler would store in the same way, and leaves
//! all errors to the handler.

use flower_api::manifest::FunctionKind;
use serde_json::{Value, json};

use crate::{
    Stamp,
    data::record::Row,
    js::engine::{Engine, JsOutcome},
    txn::transaction::Transaction,
};

const FUNCTION: &str = "__tables.write";
/// Up to this magnitude, JavaScript keeps an integer as it is.
const MAX_INTEGER: u64 = 1 << 53;

pub(super) struct Inserted {
    table: String,
    ids: Vec<String>,
}

impl Inserted {
    /// Runs the handler without writes, which checks the table and updates the derived values.
    pub fn finish(self, engine: &Engine, stamp: Stamp) -> JsOutcome {
        let args = json!({ "table": self.table, "writes": [] }).to_string();
        match engine.invoke(FunctionKind::Mutation, FUNCTION, &args, stamp) {
            JsOutcome::Result(_) => JsOutcome::Result(Value::from(self.ids).to_string()),
            failure => failure,
        }
    }
}

/// Inserts the rows of a call with these validated arguments. `None` leaves `transaction` unused.
pub(super) fn run(transaction: &mut Transaction, function: &str, args: Value) -> Option<Inserted> {
    let (FUNCTION, Value::Object(mut args)) = (function, args) else {
        return None;
    };
    let (Value::String(table), Value::Array(writes)) =
        (args.remove("table")?, args.remove("writes")?)
    else {
        return None;
    };
    if transaction.deployment.manifest.files.contains_key(&table) {
        return None;
    }
    let rows: Vec<Row> = writes.into_iter().map(row).collect::<Option<_>>()?;
    let insert = |row| transaction.insert_row(0, &table, row).ok();
    let Some(ids) = rows.into_iter().map(insert).collect() else {
        transaction.restart();
        return None;
    };
    Some(Inserted { table, ids })
}

fn row(mut write: Value) -> Option<Row> {
    let is_insertion = write["op"] == "insert";
    let is_plain = |value: &Value| match value {
        Value::Array(items) => items.iter().all(is_stable),
        value => is_stable(value),
    };
    match write.get_mut("row")?.take() {
        Value::Object(row) if is_insertion && row.values().all(is_plain) => Some(row),
        _ => None,
    }
}

/// Whether a value is a scalar that JavaScript would not respell, as it does `1.0`.
fn is_stable(value: &Value) -> bool {
    match value {
        Value::Number(number) => match number.as_i64() {
            Some(integer) => integer.unsigned_abs() <= MAX_INTEGER,
            None => number.as_f64().is_some_and(|float| float.fract() != 0.0),
        },
        Value::Array(_) | Value::Object(_) => false,
        Value::Null | Value::Bool(_) | Value::String(_) => true,
    }
}
