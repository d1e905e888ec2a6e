//! The applications that a run deploys in sequence. All serve the same calls, and each has an index
//! or a materialized value that must be backfilled.

use crate::APP;

/// The part that end users call. Each write leaves a row in `actions`, from which the checkers
/// replay the history.
const USERS: &str = r#"
const entry = { key: t.text(40), owner: t.text(40), cents: t.int() };
// Without totals, only the uniqueness check makes concurrent inserts conflict.
table("names", entry, { indexes: { byName: { on: ["key"], unique: true } } });
table("payments", entry, {
  indexes: {
    byReference: { on: ["key"], unique: true },
    byPayer: { on: ["owner"], sum: ["cents"] },
  },
});
const action = {
  serial: t.int(),
  table: t.text(40),
  verb: t.text(40),
  key: t.text(40),
  to: t.text(40),
  cents: t.int(),
  catches: t.bool(),
};
table("actions", { ...action, user: t.text(40), at: t.int(), effect: t.text(40) });

const keyed = (db, name) => (name === "names" ? db.names.byName : db.payments.byReference);

function perform(tx, { table, verb, key, to, cents }) {
  const owner = tx.caller.id;
  if (verb === "insert") {
    tx[table].insert({ key, owner, cents });
    return "done";
  }
  const row = keyed(tx, table).range({ key }).first();
  if (!row) return "absent";
  if (verb === "update") tx[table].patch(row.id, { key: to, owner, cents });
  else tx[table].delete(row.id);
  return "done";
}

// The row in `actions` comes first, so an uncaught UniqueError has a write to undo.
export const act = mutation({ args: action, allow: "users" }, (tx, args) => {
  const row = { ...args, user: tx.caller.id, at: tx.now, effect: "duplicate" };
  const id = tx.actions.insert(row);
  try {
    row.effect = perform(tx, args);
    tx.actions.patch(id, { effect: row.effect });
  } catch (error) {
    if (!args.catches || error.name !== "UniqueError") throw error;
  }
  return row;
});

export const statement = query({ allow: "users" }, (db) => {
  const rows = (name) => keyed(db, name).range().all().map((r) => [r.key, r.owner, r.cents]);
  const totals = (range) => [range().count(), range().sum("cents")];
  return {
    user: db.caller.id,
    names: rows("names"),
    payments: rows("payments"),
    all: totals(() => db.payments.byPayer.range()),
    own: totals(() => db.payments.byPayer.range({ owner: db.caller.id })),
  };
});
"#;

/// An indexed, materialized value for each list.
const KEPT: &str = r#"
derived("twice", { list: t.id(lists) }, t.int(0), (db, { list }) =>
  db.items.byList.range({ list }).sum(() => 2), { materialize: { each: lists }, index: "byTwice" });
"#;

/// A derived value that reads two others.
const READS_OTHERS: &str = r#"
derived("both", { list: t.id(lists) }, t.int(0), (db, key, get) => get(long, key) + get(holds, key),
  { materialize: { each: lists } });
"#;

/// The application that a run starts with.
pub(crate) fn first() -> String {
    format!("{APP}{USERS}")
}

/// The application with this number.
pub fn bundle(number: u32) -> String {
    let app = first();
    let app = match number % 3 {
        // Renames the index through which the run's final read finds every write's trace, a unique
        // index, and one with totals.
        0 => ["bySerial", "byReference", "byPayer"]
            .iter()
            .fold(app, |app, index| {
                app.replace(index, &format!("{index}{number}"))
            }),
        1 => app + KEPT,
        _ => app + READS_OTHERS,
    };
    format!("{app}// {number}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_third_bundle_renames_its_index_in_declaration_and_use() {
        let renamed = bundle(3);
        assert_eq!(renamed.matches("bySerial3").count(), 2);
        assert!(!renamed.contains("bySerial:"));
        assert_ne!(bundle(1), bundle(4));
    }
}
