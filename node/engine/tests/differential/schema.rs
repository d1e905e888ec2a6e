//! Random calls on `schema.js`. The reference counts and sums by scanning, so it checks the
//! maintained totals, including those that were backfilled during writes.

use std::sync::Arc;

use flower_engine::deploy::BatchEnd;
use serde_json::{Value, json};

use super::{case::same_response, database::TestDb, reference::Reference, rng::Rng, steps::Step};

const BUNDLE: &str = include_str!("schema.js");

fn fields(rng: &mut Rng, percent: usize) -> Value {
    let tags: Vec<_> = (0..rng.below(4))
        .map(|_| rng.pick(&["x", "y", "z"]))
        .collect();
    let fields = [
        ("group", json!(rng.below(3))),
        ("at", json!(rng.below(5) * 1_000)),
        (
            "code",
            json!(rng.pick(&[None, Some("a"), Some("ab"), Some("b")])),
        ),
        ("tags", json!(tags)),
        ("n", json!(rng.pick(&[None, Some(-1), Some(2), Some(5)]))),
        (
            "price",
            json!(rng.pick(&[None, Some(0.25), Some(-1.5), Some(7.0)])),
        ),
        (rng.pick(&["mark", "stamp"]), json!(rng.below(9))),
    ];
    fields.into_iter().filter(|_| rng.chance(percent)).collect()
}

fn write(rng: &mut Rng) -> Value {
    let (op, percent) = rng.pick(&[
        ("insert", 100),
        ("insert", 100),
        ("patch", 30),
        ("patch", 30),
        ("delete", 0),
    ]);
    json!({ "op": op, "at": rng.below(50), "row": fields(rng, percent), "caught": rng.chance(70) })
}

fn read(rng: &mut Rng) -> Value {
    let (index, field, value) = rng.pick(&[("byCode", "code", "a"), ("byTag", "tags", "x")]);
    let (group, value) = (rng.below(3), rng.pick(&[None, Some(value)]));
    let mut op = match rng.below(7) {
        0 => json!({}),
        1 => json!({ "since": rng.below(5) * 1_000 }),
        2 => json!({ "index": index, "where": {} }),
        3 => json!({ "index": index, "where": { "group": { "gte": group } } }),
        4 => json!({ "index": index, "where": { "group": group } }),
        _ => json!({ "index": index, "where": { "group": group, field: value } }),
    };
    op["op"] = json!("read");
    op["desc"] = json!(rng.chance(40));
    op["odd"] = json!(rng.chance(30));
    op
}

/// Sometimes merges a read with others, or gives it an offset.
fn varied(mut op: Value, rng: &mut Rng) -> Value {
    let spans_list = op["index"] == "byTag" && op["where"].get("tags").is_none();
    if rng.chance(35) && !spans_list {
        op["others"] = json!([rng.below(3), rng.below(3)]);
    }
    if rng.chance(30) {
        op["skip"] = json!(rng.below(4));
    }
    op
}

/// Runs a call on the engine and the reference, and returns the response.
fn execute(db: &mut TestDb, reference: &Reference, step: &Step) -> Value {
    let (kind, name) = if step.query {
        ("query", "ask")
    } else {
        ("mutation", "step")
    };
    let expected = reference.call(
        kind,
        name,
        &step.args(),
        1_000 + step.revision,
        step.revision,
    );
    let found = db.execute(step).unwrap();
    same_response(&expected, &found).unwrap_or_else(|why| panic!("{step:?}: {why}"));
    assert_eq!(found.response.get("internal"), None, "{step:?}");
    assert_eq!(db.check(), Vec::<String>::new(), "{step:?}");
    found.response
}

pub fn play_seed(seed: u64) {
    let (rng, reference) = (&mut Rng::new(seed), Reference::new(BUNDLE));
    let variants = &mut Rng::new(!seed);
    let mut db = TestDb::deployed(&BUNDLE.replace("TOTALS = true", "TOTALS = false"), 1).unwrap();
    let (mut building, mut built, mut rejected) = (false, false, 0);
    for round in 1..80 {
        let revision = 10 * round;
        let query = Step {
            revision,
            query: true,
            ops: vec![varied(read(rng), variants)],
        };
        let earlier = db.evaluate(&query, Arc::clone(&db.view)).unwrap();
        let ops = vec![
            write(rng),
            varied(read(rng), variants),
            write(rng),
            json!({ "op": "values" }),
        ];
        let mutation = Step {
            revision,
            query: false,
            ops,
        };
        let patch = db.evaluate(&mutation, Arc::clone(&db.view)).unwrap().patch;
        let response = execute(&mut db, &reference, &mutation);
        rejected += usize::from(response["refused"] == "unique-violation");
        let later = execute(&mut db, &reference, &query);
        if patch.is_some_and(|patch| !earlier.reads.unwrap().touched_by(&patch)) {
            assert_eq!(
                earlier.response, later,
                "the read set of {query:?} is incomplete"
            );
        }
        if round == 20 {
            building = db.begin(BUNDLE, revision + 1).unwrap();
        } else if building && db.page(3, revision + 1).unwrap() == BatchEnd::Active {
            db.take_over().unwrap();
            (building, built) = (false, true);
        }
    }
    assert!(built && rejected > 0, "seed {seed} covers too little");
}
