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

impl World {
    fn refusal(&self, source: &str) -> String {
        let revision = Revision(self.revision + 1);
        let planned = deploy::plan_deployment(&self.view, source, manifest(source), None, revision);
        planned.unwrap_err().to_string()
    }
}

#[test]
fn duplicates_fail_the_backfill_of_a_unique_index() {
    for concurrent in [false, true] {
        let mut world = World::deployed(&app("", ""));
        let first = world.mutate("add", json!({ "name": "ann" }));
        world.mutate("add", json!({ "name": "bob" }));
        if concurrent {
            assert!(world.begin(&app("", UNIQUE)));
            assert_eq!(world.page(1), PageEnd::Going);
        }
        let second = world.mutate("add", json!({ "name": "ann" }));
        assert!(concurrent || world.begin(&app("", UNIQUE)));
        let PageEnd::Failed(why) = world.build(1) else {
            panic!("the backfill must fail");
        };
        let (first, id) = (first.as_str().unwrap(), second.as_str().unwrap());
        assert!(
            why.contains(&format!("rows {first} and {id} have the same name")),
            "{why}"
        );

        world.mutate("edit", json!({ "id": second, "name": "eve" }));
        world.begin(&app("", UNIQUE));
        assert_eq!(world.build(1), PageEnd::Active);
        world.take_over();
        let problem = world.fails("add", json!({ "name": "eve" }));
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
    let mut world = World::deployed(&app("n: t.int().optional()", index));
    let ids = ["ann", "bob"].map(|name| world.mutate("add", json!({ "name": name })));
    assert!(
        world.begin(&app("n: t.int().default(7)", index)),
        "the index is rebuilt"
    );
    world.mutate("add", json!({ "name": "eve", "n": 1 }));
    assert_eq!(world.build(1), PageEnd::Active);
    world.take_over();
    world.sweep();
    let all =
        json!([{ "name": "ann", "n": 7 }, { "name": "bob", "n": 7 }, { "name": "eve", "n": 1 }]);
    assert_eq!(world.query("all", json!({})), all);
    assert_eq!(world.query("totals", json!({ "n": 7 })), json!([2, 14]));
    assert_eq!(world.query("totals", json!({})), json!([3, 15]));

    let changed = app("n: t.int().default(8)", index);
    assert!(world.refusal(&changed).contains("call patch(id, {})"));
    for id in ids {
        world.mutate("edit", json!({ "id": id }));
    }
    world.begin(&changed);
    assert_eq!(world.build(10), PageEnd::Active);
    world.take_over();
    assert_eq!(world.query("all", json!({})), all);
    assert_eq!(world.query("totals", json!({})), json!([3, 15]));
}

#[test]
fn totals_cost_the_same_at_any_size_and_do_not_drift() {
    let mut world = World::deployed(&app("n: t.number()", "i: { on: ['name'], sum: ['n'] }"));
    let row = json!({ "name": "ann", "n": 0.1 });
    let costs = |world: &mut World| {
        let write = world.cost("add", row.clone());
        let read = world.query_raw("totals", r#"{"name":"ann"}"#).unwrap().cost;
        (write.rows_read, read.rows_read)
    };
    let small = costs(&mut world);
    let large = world.mutate("add", json!({ "name": "ann", "n": 1.7e308 }));
    let overflow = world.fails("add", json!({ "name": "bob", "n": 1.7e308 }));
    assert!(
        overflow.detail.contains("exceed the largest number"),
        "{overflow:?}"
    );
    (0..98).for_each(|_| drop(world.mutate("add", row.clone())));
    world.mutate("edit", json!({ "id": large, "name": "bob" }));
    assert_eq!(costs(&mut world), small);
    assert_eq!(
        world.query("totals", json!({ "name": "ann" })),
        json!([100, 10])
    );
}
