//! Deployments that keep the cells of versioned values.

use super::*;

/// The application with these versions of `subtotal`, `total` and `spent`.
fn versioned([subtotal, total, spent]: [u32; 3]) -> String {
    ORDERS
        .replace(
            "l.qty * l.cents));",
            &format!("l.qty * l.cents), {{ version: {subtotal} }});"),
        )
        .replace(
            "index: 'byValue' }",
            &format!("index: 'byValue', version: {total} }}"),
        )
        .replace(
            "materialize: 'always' }",
            &format!("materialize: 'always', version: {spent} }}"),
        )
}

fn with_orders(count: u64) -> (TestDb, Value) {
    let mut db = TestDb::deployed(&versioned([1, 1, 1]));
    let mut order = Value::Null;
    for cents in 1..=count {
        order = db.mutate("place", json!({ "customer": "ann", "lines": [cents] }));
    }
    db.mutate("watch", json!({ "customer": "ann" }));
    (db, order)
}

#[test]
fn unchanged_versions_need_no_backfill_and_no_sweep() {
    let (mut db, order) = with_orders(50);
    let records = |db: &TestDb| -> Vec<_> {
        let all = db.view.entries();
        let data = all.filter(|(space, ..)| !matches!(space, Space::Meta | Space::Deploy));
        data.map(|(space, key, value)| (space, key.to_vec(), value.to_vec()))
            .collect()
    };
    let before = records(&db);
    assert!(!db.begin(&format!("{}\n// again", versioned([1, 1, 1]))));
    db.take_over();
    db.sweep();
    assert_eq!(records(&db), before);
    assert_eq!(
        db.mutate("add", json!({ "order": order, "cents": 9 })),
        json!([549, 549])
    );
    assert_eq!(db.query("ranking", json!({}))[0]["value"], 549);
    assert_eq!(
        db.query("spentBy", json!({ "customer": "ann" })),
        1_275 + 50 * 490 + 9
    );
}

#[test]
fn a_new_version_recomputes_the_value_and_its_readers_only() {
    let (mut db, order) = with_orders(20);
    let subtotals = |db: &TestDb| {
        let mut cells = db.cells_of(Generation(0));
        cells.retain(|id, _| id.name() == "subtotal");
        cells
    };
    let before = subtotals(&db);
    assert!(db.begin(&versioned([1, 2, 1]).replace("s + 490", "s + 590")));
    assert_eq!(db.backfill(3), BatchEnd::Active);
    let built = db.take_over();
    // Each obsolete cell takes its reader records with it, so a step has more than ten writes.
    while let Some(patch) = deploy::sweep(&db.view, 10).unwrap() {
        db.view.apply(&patch);
    }
    db.take_over();
    assert_eq!((before.len(), subtotals(&db)), (20, before));
    assert_eq!(db.cells_of(built).len(), 21);
    assert_eq!(
        db.query("spentBy", json!({ "customer": "ann" })),
        210 + 20 * 590
    );
    assert_eq!(
        db.mutate("add", json!({ "order": order, "cents": 9 })),
        json!([619, 619])
    );
    assert_eq!(db.query("ranking", json!({})).as_array().unwrap().len(), 20);
}

#[test]
fn a_changed_input_is_recomputed_under_the_same_version() {
    let (mut db, order) = with_orders(3);
    let defaulted = "cents: t.int(), fee: t.int().default(7) }";
    let source = versioned([1, 1, 1]).replace("cents: t.int() }", defaulted);
    assert!(db.begin(&source.replace("l.qty * l.cents", "l.qty * l.cents + l.fee")));
    assert_eq!(db.backfill(100), BatchEnd::Active);
    db.take_over();
    assert_eq!(db.query("totalOf", json!({ "order": order })), 500);
}
