//! Checks unique indexes and totals. The users' committed writes are replayed on a model, which
//! must explain each write's effect, each query's result and the stored rows.

use std::collections::BTreeMap;

use flower_api::Revision;
use flower_load::target::AttemptResult;
use flower_store::sabotage::reach;
use serde_json::{Value, json};

use super::rows::{Logged, Rows};
use crate::users::{Action, Call};

const TABLES: [&str; 2] = ["names", "payments"];

/// The owner and amount of each row, by table and unique key.
#[derive(Default)]
struct Model(BTreeMap<(String, String), (String, i64)>);

impl Model {
    /// The state after these writes.
    fn after<'a>(actions: impl IntoIterator<Item = &'a Logged>) -> Result<Self, String> {
        let mut model = Self::default();
        for row in actions {
            let expected = model.apply(&row.action, &row.user);
            if expected == "duplicate" && !row.action.catches && row.effect == expected {
                return Err(format!("unique index: a refused write left {row:?}"));
            }
            if row.effect != expected {
                return Err(format!(
                    "unique index: the effect should be '{expected}' in {row:?}"
                ));
            }
        }
        Ok(model)
    }

    fn apply(&mut self, action: &Action, user: &str) -> &'static str {
        let [key, to] = [&action.key, &action.to].map(|key| (action.table.clone(), key.clone()));
        let row = (user.to_owned(), action.cents);
        match (&*action.verb, self.0.contains_key(&key)) {
            ("insert", true) => return "duplicate",
            ("insert", false) => self.0.insert(key, row),
            (_, false) => return "absent",
            ("update", true) if to != key && self.0.contains_key(&to) => return "duplicate",
            ("update", true) => self.0.remove(&key).and(self.0.insert(to, row)),
            (_, true) => self.0.remove(&key),
        };
        "done"
    }

    /// A table as the query `statement` returns it.
    fn rows(&self, name: &str) -> Value {
        let rows = self.0.iter().filter(|((table, _), _)| table == name);
        rows.map(|((_, key), (owner, cents))| json!([key, owner, cents]))
            .collect()
    }

    /// The count and sum of one user's payments, or of all.
    fn totals(&self, user: Option<&str>) -> Value {
        let rows = self.0.iter().filter(|((table, _), (owner, _))| {
            table == "payments" && user.is_none_or(|user| user == owner)
        });
        let cents: Vec<i64> = rows.map(|(_, (_, cents))| *cents).collect();
        json!([cents.len(), cents.iter().sum::<i64>()])
    }
}

/// Checks that a state's rows are those that its `actions` lead to.
pub(crate) fn check_rows(rows: &Rows) -> Result<(), String> {
    let model = Model::after(&rows.actions()?)?;
    for table in TABLES {
        let fields = |(_, row): &(Revision, Value)| json!([row["key"], row["owner"], row["cents"]]);
        let mut stored: Vec<Value> = rows.table(table).map(fields).collect();
        stored.sort_by_key(Value::to_string);
        let (stored, expected) = (Value::from(stored), model.rows(table));
        if stored != expected {
            return Err(format!(
                "unique index: {table} holds {stored}, but should hold {expected}"
            ));
        }
    }
    Ok(())
}

/// Checks each query result against the state at its revision.
pub(crate) fn check_reads(calls: &[Call], actions: &[Logged]) -> Result<(), String> {
    for call in calls.iter().filter(|call| call.action.is_none()) {
        for attempt in &call.attempts {
            let AttemptResult::Result {
                value, revision, ..
            } = &attempt.ended
            else {
                continue;
            };
            let model = Model::after(actions.iter().take_while(|row| row.revision.0 <= *revision))?;
            for (checker, field, expected) in [
                ("unique index", "names", model.rows("names")),
                ("unique index", "payments", model.rows("payments")),
                ("totals", "all", model.totals(None)),
                ("totals", "own", model.totals(Some(call.user))),
            ] {
                if value[field] != expected {
                    return Err(format!(
                        "{checker}: at revision {revision}, {} returned {value}, but '{field}' should be {expected}",
                        attempt.host
                    ));
                }
            }
            reach("totals recounted");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A state with these inserts of one key, and this many rows that have the key.
    fn state(inserts: &[(&str, bool)], stored: usize) -> Rows {
        let mut rows = Rows::default();
        for (serial, (effect, catches)) in (1..).zip(inserts) {
            let row = json!({
                "serial": serial, "table": "names", "verb": "insert", "key": "p", "to": "p",
                "cents": 1, "catches": catches, "user": "ada", "at": 0, "effect": effect,
            });
            rows.0.insert(
                ("actions".into(), serial.to_string()),
                (Revision(serial), row),
            );
        }
        for id in 0..stored {
            let row = json!({ "key": "p", "owner": "ada", "cents": 1 });
            rows.0
                .insert(("names".into(), id.to_string()), (Revision(1), row));
        }
        rows
    }

    #[test]
    fn detects_duplicates_wrong_refusals_and_effects_of_refused_writes() {
        let (done, caught) = (("done", true), ("duplicate", true));
        assert_eq!(check_rows(&state(&[done, caught], 1)), Ok(()));
        for (rows, expected) in [
            (state(&[done, done], 2), "should be 'duplicate'"),
            (state(&[caught], 0), "should be 'done'"),
            (state(&[done, caught], 2), "names holds"),
            (
                state(&[done, ("duplicate", false)], 1),
                "a refused write left",
            ),
        ] {
            let why = check_rows(&rows).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }
}
