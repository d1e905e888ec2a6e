//! Unique indexes, totals and defaults that are added to a table with rows.

use super::*;

fn app(fields: &str, indexes: &str) -> String {
    format!(
        "import {{ mutation, query, t, table }} from '@flower/sdk';
         table('users', {{ name: t.text(), {fields} }}, {{ indexes: {{ {indexes} }} }});
         export const add = mutation({{}}, (tx, row) => tx.users.insert(row));
         export const edit = mutation({{}}, (tx, {{ id, ...row }}) => tx.users.patch(id, row));
         export const all = query({{}}, (db) => db.users.all().map(({{ id, ...row }}) => row));
         export const totals = query({{}}, (db, key) =>
           [db.users.i.range(key).count(), db.users.i.range(key).sum('n')]);"
    )
}

const UNIQUE: &str = "i: { on: ['name'], unique: true }";

impl TestDb {
    fn refusal(&self, source: &str) -> String {
        let revision = Revision(self.revision + 1);
        let planned = deploy::plan_deployment(&self.view, source, manifest(source), None, revision);
        planned.unwrap_err().to_string()
    }
}

#[test]
fn duplicates_fail_the_backfill_of_a_unique_index() {
    for concurrent in [false, true] {
        let mut db = TestDb::deployed(&app("", ""));
        let first = db.mutate("add", json!({ "name": "ann" }));
        db.mutate("add", json!({ "name": "bob" }));
        if concurrent {
            assert!(db.begin(&app("", UNIQUE)));
            assert_eq!(db.batch(1), BatchEnd::Going);
        }
        let second = db.mutate("add", json!({ "name": "ann" }));
        assert!(concurrent || db.begin(&app("", UNIQUE)));
        let BatchEnd::Failed(why) = db.backfill(1) else {
            panic!("the backfill must fail");
        };
        let (first, id) = (first.as_str().unwrap(), second.as_str().unwrap());
        assert!(
            why.contains(&format!("rows {first} and {id} have the same name")),
            "{why}"
        );

        db.mutate("edit", json!({ "id": second, "name": "eve" }));
        db.begin(&app("", UNIQUE));
        assert_eq!(db.backfill(1), BatchEnd::Active);
        db.take_over();
        let problem = db.fails("add", json!({ "name": "eve" }));
        assert_eq!(
            (problem.status, &problem.code[..]),
            (409, "unique-violation")
        );
        assert_eq!(
            problem.detail,
            "users.i: another row already has the same name"
        );
    }
}

#[test]
fn existing_rows_get_a_new_default_and_never_lose_it_silently() {
    let index = "i: { on: ['n'], sum: ['n'] }";
    let mut db = TestDb::deployed(&app("n: t.int().optional()", index));
    let ids = ["ann", "bob"].map(|name| db.mutate("add", json!({ "name": name })));
    assert!(
        db.begin(&app("n: t.int().default(7)", index)),
        "the index is rebuilt"
    );
    db.mutate("add", json!({ "name": "eve", "n": 1 }));
    assert_eq!(db.backfill(1), BatchEnd::Active);
    db.take_over();
    db.sweep();
    let all =
        json!([{ "name": "ann", "n": 7 }, { "name": "bob", "n": 7 }, { "name": "eve", "n": 1 }]);
    assert_eq!(db.query("all", json!({})), all);
    assert_eq!(db.query("totals", json!({ "n": 7 })), json!([2, 14]));
    assert_eq!(db.query("totals", json!({})), json!([3, 15]));

    let changed = app("n: t.int().default(8)", index);
    assert!(db.refusal(&changed).contains("call patch(id, {})"));
    for id in ids {
        db.mutate("edit", json!({ "id": id }));
    }
    db.begin(&changed);
    assert_eq!(db.backfill(10), BatchEnd::Active);
    db.take_over();
    assert_eq!(db.query("all", json!({})), all);
    assert_eq!(db.query("totals", json!({})), json!([3, 15]));
}

#[test]
fn totals_cost_the_same_at_any_size_and_do_not_drift() {
    let mut db = TestDb::deployed(&app("n: t.number()", "i: { on: ['name'], sum: ['n'] }"));
    let row = json!({ "name": "ann", "n": 0.1 });
    let costs = |db: &mut TestDb| {
        let write = db.cost("add", row.clone());
        let read = db.query_raw("totals", r#"{"name":"ann"}"#).unwrap().cost;
        (write.rows_read, read.rows_read)
    };
    let small = costs(&mut db);
    let large = db.mutate("add", json!({ "name": "ann", "n": 1.7e308 }));
    let overflow = db.fails("add", json!({ "name": "bob", "n": 1.7e308 }));
    assert!(
        overflow.detail.contains("exceed the largest number"),
        "{overflow:?}"
    );
    (0..98).for_each(|_| drop(db.mutate("add", row.clone())));
    db.mutate("edit", json!({ "id": large, "name": "bob" }));
    assert_eq!(costs(&mut db), small);
    assert_eq!(
        db.query("totals", json!({ "name": "ann" })),
        json!([100, 10])
    );
}
