//! Recognizes a spreadsheet's totals row, which would otherwise be imported as data.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Invalid, delimited::Record};

const LABELS: [&str; 7] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
];

/// The sums of the numeric fields so far.
#[derive(Default)]
pub(super) struct Totals(BTreeMap<String, f64>);

impl Totals {
    /// Rejects a row that starts with a label such as "Total" and holds the sum of a column.
    pub fn check(
        &mut self,
        record: &Record,
        row: Result<Value, Invalid>,
    ) -> Result<Value, Invalid> {
        let label = record.cells.iter().find(|cell| !cell.is_blank());
        let labelled = label.is_some_and(|cell| {
            let text = cell.bytes.trim_ascii();
            let text = text.strip_suffix(b":").unwrap_or(text);
            LABELS
                .iter()
                .any(|label| text.eq_ignore_ascii_case(label.as_bytes()))
        });
        let line = record.line;
        let row = row.map_err(|mut error| {
            if labelled {
                error.why += &format!("; if this is a totals row, pass --skip-line {line}");
            }
            error
        })?;
        for (field, value) in row.as_object().into_iter().flatten() {
            let Some(number) = value.as_f64() else {
                continue;
            };
            match self.0.get_mut(field) {
                Some(sum) if labelled && (*sum - number).abs() < 0.01 => {
                    let why = format!(
                        "looks like the total of the rows above; pass --skip-line {line} to \
                         leave it out, or --keep-totals to import it"
                    );
                    return Err(Invalid::at(line, why).in_column(field));
                }
                Some(sum) => *sum += number,
                None => drop(self.0.insert(field.clone(), number)),
            }
        }
        Ok(row)
    }
}
