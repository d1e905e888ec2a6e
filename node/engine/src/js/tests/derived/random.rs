//! Random edits of a spreadsheet. Incremental maintenance must match a fresh evaluation of the same
//! rows, and rejected mutations must leave no trace.

use std::collections::BTreeMap;

use proptest::{prelude::*, test_runner::TestRunner};

use super::{shapes::SHEET, *};
use crate::data::view::PatchBuilder;

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn name() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&NAMES[..])
}

fn text() -> impl Strategy<Value = String> {
    let part = prop_oneof![
        3 => (0..4u8).prop_map(|n| n.to_string()),
        5 => name().prop_map(str::to_owned),
        2 => name().prop_map(|n| format!("?{n}")),
        1 => Just("!x".to_owned()),
    ];
    prop::collection::vec(part, 1..4).prop_map(|parts| parts.join("+"))
}

#[derive(Debug, Clone)]
enum Act {
    Set(Vec<(&'static str, Option<String>)>),
    Keep(Vec<&'static str>),
}

fn act() -> impl Strategy<Value = Act> {
    let set = (name(), prop::option::weighted(0.85, text()));
    prop_oneof![
        4 => prop::collection::vec(set, 1..4).prop_map(Act::Set),
        2 => prop::collection::vec(name(), 1..3).prop_map(Act::Keep),
    ]
}

/// The value or error that a query returns for each name.
fn seen(db: &mut TestDb) -> BTreeMap<&'static str, String> {
    let one = |db: &mut TestDb, name| {
        let args = json!({ "names": [name] }).to_string();
        match db.query_raw("see", &args) {
            Ok(done) => done.result,
            Err(CallError::Refused(error)) if error.code == "internal" => {
                let thrown = db.isolate.thrown().unwrap();
                thrown.lines().next().unwrap().to_owned()
            }
            Err(error) => error.to_string(),
        }
    };
    NAMES.iter().map(|name| (*name, one(db, *name))).collect()
}

/// The view with rows and their index entries only.
fn rows_only(view: &MemoryView) -> MemoryView {
    let mut patch = PatchBuilder::new();
    for (space, key, _) in view.entries() {
        let row = key.ends_with(crate::data::range::ROW_TAIL);
        let entry = space == Space::Index && key.starts_with(b"_\0sheet");
        if !(entry || space == Space::Data && row) {
            patch.delete(space, key.clone());
        }
    }
    let mut rows = view.clone();
    rows.apply(&patch.seal());
    rows
}

#[derive(Debug, Default)]
struct Coverage {
    steps: u32,
    refused: u32,
    errors: u32,
    collected: u32,
}

fn run(db: &mut TestDb, fresh: &mut TestDb, acts: &[Act], reached: &mut Coverage) {
    for act in acts {
        let before = db.view.clone();
        let cells = db.cells();
        let (name, args) = match act {
            Act::Set(cells) => {
                let cells: serde_json::Map<String, Value> = cells
                    .iter()
                    .map(|(name, text)| ((*name).to_owned(), json!(text)))
                    .collect();
                ("set", Value::Object(cells))
            }
            Act::Keep(names) => ("keep", json!({ "names": names })),
        };
        reached.steps += 1;
        if let Err(error) = db.mutate_raw(name, &args.to_string()) {
            let reported = error.to_string();
            let thrown = db.isolate.thrown().is_some();
            assert!(thrown || reported.contains("cycle"), "{reported}");
            assert!(before.entries().eq(db.view.entries()));
            reached.refused += 1;
        }
        reached.collected += u32::from(db.cells() < cells);
        fresh.view = rows_only(&db.view);
        let (kept, made) = (seen(db), seen(fresh));
        reached.errors += kept.values().filter(|v| v.contains("DerivedError")).count() as u32;
        // A cycle's message depends on the cell at which it is entered.
        for (name, value) in &kept {
            let other = &made[name];
            let cycle = value.contains("cycle") && other.contains("cycle");
            assert!(cycle || value == other, "{name}: {value} against {other}");
        }
    }
}

#[test]
fn maintained_values_match_a_fresh_evaluation() {
    let (mut db, mut fresh) = (database(SHEET), database(SHEET));
    let mut reached = Coverage::default();
    let mut runner = TestRunner::deterministic();
    for _ in 0..60 {
        let tree = prop::collection::vec(act(), 12)
            .new_tree(&mut runner)
            .unwrap();
        db.view = MemoryView::default();
        let acts = proptest::strategy::ValueTree::current(&tree);
        run(&mut db, &mut fresh, &acts, &mut reached);
    }
    assert!(
        reached.refused > 20 && reached.errors > 100 && reached.collected > 20,
        "{reached:?}"
    );
}
