//! Cells that need several backfill batches, and the state that passes between batches. Cycles and
//! errors in cells that have lost their readers do not count.

use super::*;
use crate::limits::BuildLimits;

const PARTS: &str = "import { derived, mutation, t, table } from '@flower/sdk';
    const kits = table('kits', {});
    const parts = table('parts', { kit: t.id('kits'), n: t.int() }, { indexes: { byKit: ['kit'] } });
    export const kit = mutation({ args: {} }, (tx) => tx.kits.insert({}));
    export const part = mutation({ args: { kit: t.id('kits'), n: t.int() } },
      (tx, part) => tx.parts.insert(part));
    export const many = mutation({}, (tx, { kit, parts }) => {
      for (let n = 0; n < parts; n++) tx.parts.insert({ kit, n });
    });
    export const change = mutation({ args: { part: t.id('parts'), n: t.int() } },
      (tx, { part, n }) => { tx.parts.patch(part, { n }); });
    export const drop = mutation({ args: { part: t.id('parts') } },
      (tx, { part }) => { tx.parts.delete(part); });";

/// An application with a value per kit that reads a value per part.
pub(super) fn kits(sum: &str) -> String {
    format!(
        "{PARTS}
        const size = derived('size', {{ part: t.id('parts') }}, t.int(),
          (db, {{ part }}) => db.parts.get(part).n);
        derived('whole', {{ kit: t.id('kits') }}, t.int(), (db, key, get) =>
          {sum}, {{ materialize: {{ each: kits }} }});"
    )
}

pub(super) const SUM: &str =
    "db.parts.byKit.range(key).all().reduce((sum, part) => sum + get(size, { part: part.id }), 0)";

#[test]
fn a_value_too_large_for_a_call_is_backfilled_and_maintained() {
    let tight = |cells, rows_read| Limits {
        cells: 10,
        rows_read: 300,
        build: BuildLimits {
            cells,
            rows_read,
            ..BuildLimits::default()
        },
        ..Limits::default()
    };
    let mut db = TestDb::deployed(PARTS);
    let kit = db.mutate("kit", json!({}));
    let parts: Vec<Value> = (0..40)
        .map(|n| db.mutate("part", json!({ "kit": kit, "n": n })))
        .collect();
    assert!(db.begin(&kits(SUM)));
    // One kit takes 41 evaluations and at least 80 rows and entries.
    let limits = Limits {
        rows_read: 10,
        ..tight(1_000, 10)
    };
    match db.page_within(&limits, 1) {
        Err(BatchError::Budget(problem)) => {
            let setting = "FLOWER_LIMIT_ROWS_READ";
            assert_eq!(problem.setting.as_deref(), Some(setting));
            assert!(
                problem.detail.contains("the backfill exceeded"),
                "{problem:?}"
            );
        }
        other => panic!("{other:?}"),
    }
    let limits = tight(41, 1_000);
    while db.page_within(&limits, 1).unwrap() == BatchEnd::Going {}
    db.take_over();
    // An incremental update fits in one call.
    let deployment = Arc::clone(&db.deployment);
    db.isolate = Isolate::new(deployment, &limits).unwrap();
    db.mutate("change", json!({ "part": parts[7], "n": 100 }));
    db.take_over();
}

/// A cell that exceeds a batch's budget makes progress in every batch, while mutations change both
/// the inputs that it has read and those that it has not.
#[test]
fn a_large_cell_is_backfilled_in_several_batches() {
    let limits = tight_pages();
    for changes in [false, true] {
        let mut db = TestDb::deployed(PARTS);
        let kit = db.mutate("kit", json!({}));
        let mut parts: Vec<Value> = (0..300)
            .map(|n| db.mutate("part", json!({ "kit": kit, "n": n })))
            .collect();
        assert!(db.begin(&kits(SUM)));
        let mut batches = 0;
        while db.page_within(&limits, 20).unwrap() == BatchEnd::Going {
            batches += 1;
            assert!(batches < 200, "it terminates");
            if changes && batches < 40 {
                let (first, last) = (parts[batches].clone(), parts.pop().unwrap());
                db.mutate("change", json!({ "part": first, "n": 1_000 + batches }));
                db.mutate("drop", json!({ "part": last }));
            }
        }
        assert!(batches > 5, "{batches}");
        let of = db.take_over();
        assert_eq!(db.cells_of(of).len(), parts.len() + 1);
        let noted = |db: &TestDb| {
            let mut all = db.view.entries();
            all.any(|(space, key, _)| space == Space::Readers && key.starts_with(&of.log()))
        };
        assert!(!noted(&db), "nothing is left of the build");
    }
}

/// A backfill over a cycle terminates for every batch size.
#[test]
fn a_cycle_longer_than_a_batch_ends_the_backfill() {
    let ring = format!(
        "{PARTS}
        const ring = derived('ring', {{ part: t.id('parts') }}, t.int(), (db, {{ part }}, get) => {{
          const {{ kit, n }} = db.parts.get(part);
          const next = db.parts.byKit.range({{ kit }}).all().find((p) => p.n === (n + 1) % 40);
          return 1 + get(ring, {{ part: next.id }});
        }}, {{ materialize: {{ each: parts }} }});"
    );
    for rows in [1, 3, 1_000] {
        let mut db = TestDb::deployed(PARTS);
        let kit = db.mutate("kit", json!({}));
        for n in 0..40 {
            db.mutate("part", json!({ "kit": kit, "n": n }));
        }
        assert!(db.begin(&ring));
        let mut batches = 0;
        let end = loop {
            match db.batch(rows) {
                BatchEnd::Going => batches += 1,
                end => break end,
            }
            assert!(batches < 300, "it terminates");
        };
        match end {
            BatchEnd::Failed(why) => assert!(why.contains("cycle"), "{why}"),
            other => panic!("{other:?}"),
        }
    }
}

/// The cells that an evaluation stored before it hit a cycle have no reader. Even if they exceed
/// what one batch can collect or create, they must not be collected and recreated forever.
#[test]
fn a_cycle_behind_several_batches_of_cells_ends_the_backfill() {
    let cycle = format!(
        "{PARTS}
        const cost = derived('cost', {{ part: t.id('parts') }}, t.int(),
          (db, {{ part }}) => db.parts.get(part).n);
        const rate = derived('rate', {{ kit: t.id('kits') }}, t.int(),
          (db, key, get) => get(total, key));
        const total = derived('total', {{ kit: t.id('kits') }}, t.int(), (db, key, get) =>
          db.parts.byKit.range(key).all().reduce((sum, part) => sum + get(cost, {{ part: part.id }}), 0)
            + get(rate, key), {{ materialize: {{ each: kits }} }});"
    );
    let mut db = TestDb::deployed(PARTS);
    let kit = db.mutate("kit", json!({}));
    db.mutate("many", json!({ "kit": kit, "parts": 1_500 }));
    assert!(db.begin(&cycle));
    for batches in 0.. {
        match db.batch(200) {
            BatchEnd::Going => assert!(batches < 30, "it terminates"),
            BatchEnd::Failed(why) => {
                assert!(why.contains("cycle"), "{why}");
                assert!(batches > 3, "{batches}");
                break;
            }
            BatchEnd::Active => panic!("it cannot be built"),
        }
    }
}

/// A batch blocks mutations, so the gas of nested cells counts against its budget too.
#[test]
fn a_cell_with_slow_dependencies_takes_several_batches() {
    let slow = kits(SUM).replace(
        "=> db.parts.get(part).n",
        "=> { for (let i = 0; i < 200000; i++); return db.parts.get(part).n; }",
    );
    for (rows, most) in [(400, 20), (1, 1)] {
        let mut db = TestDb::deployed(PARTS);
        let kit = db.mutate("kit", json!({}));
        db.mutate("many", json!({ "kit": kit, "parts": 40 }));
        assert!(db.begin(&slow));
        let of = deploy::pending(&db.view).unwrap().unwrap().generation;
        let mut built = 0;
        while db.batch(rows) == BatchEnd::Going {
            let now = db.cells_of(of).len();
            assert!(now > built || now == 41, "each batch makes progress");
            assert!(now <= built + most, "{built} cells, then {now}");
            built = now;
        }
        assert!(built > 20, "{built}");
        db.take_over();
    }
}

#[test]
fn an_infinite_loop_fails_the_backfill_at_the_cell_gas_limit() {
    let mut db = TestDb::deployed(PARTS);
    db.mutate("kit", json!({}));
    assert!(db.begin(&kits("{ for (;;) {} }")));
    match db.backfill(10) {
        BatchEnd::Failed(why) => assert!(why.contains("a tenth of FLOWER_LIMIT_GAS"), "{why}"),
        other => panic!("{other:?}"),
    }
}

/// Limits under which a batch evaluates only a few cells.
pub(super) fn tight_pages() -> Limits {
    Limits {
        cells: 10,
        rows_read: 3_000,
        build: BuildLimits {
            cells: 40,
            rows_read: 3_000,
            ..BuildLimits::default()
        },
        ..Limits::default()
    }
}

/// A batch stores a failed cell for a suspended reader, which then stops reading it.
#[test]
fn an_unread_error_does_not_fail_the_backfill() {
    let prices = format!(
        "{PARTS}
        const price = derived('price', {{ n: t.int() }}, t.int(), (db, {{ n }}) => {{
          if (n === 3) throw new Error('no price');
          return n;
        }});
        derived('whole', {{ kit: t.id('kits') }}, t.int(), (db, key, get) =>
          db.parts.byKit.range(key).all().reduce((sum, part) => {{
            try {{ return sum + get(price, {{ n: part.n }}) }} catch {{ return sum }}
          }}, 0), {{ materialize: {{ each: kits }} }});"
    );
    for changed in [true, false] {
        let mut db = TestDb::deployed(PARTS);
        let kit = db.mutate("kit", json!({}));
        let parts: Vec<Value> = (0..100)
            .map(|n| db.mutate("part", json!({ "kit": kit, "n": n })))
            .collect();
        assert!(db.begin(&prices));
        let limits = tight_pages();
        assert_eq!(db.page_within(&limits, 20).unwrap(), BatchEnd::Going);
        let of = deploy::pending(&db.view).unwrap().unwrap().generation;
        assert!(db.cells_of(of).len() > 3, "some prices were evaluated");
        if changed {
            db.mutate("change", json!({ "part": parts[3], "n": 1_000 }));
        }
        let end = loop {
            match db.page_within(&limits, 20).unwrap() {
                BatchEnd::Going => {}
                end => break end,
            }
        };
        match end {
            BatchEnd::Active if changed => {
                let of = db.take_over();
                assert_eq!(db.cells_of(of).len(), parts.len() + 1);
            }
            BatchEnd::Failed(why) if !changed => assert!(why.contains("no price"), "{why}"),
            other => panic!("{changed}: {other:?}"),
        }
    }
}

const ENDS: &str = "import { derived, mutation, t, table } from '@flower/sdk';
    const ends = table('ends', { name: t.text(), on: t.text() }, { indexes: { byName: ['name'] } });
    const tops = table('tops', { on: t.text().optional() });
    export const end = mutation({}, (tx, end) => tx.ends.insert(end));
    export const top = mutation({}, (tx, { on }) => tx.tops.insert({ on }));
    export const turn = mutation({}, (tx, { end, on }) => { tx.ends.patch(end, { on }); });
    export const point = mutation({}, (tx, { tops, on }) => {
      for (const id of tops) tx.tops.patch(id, { on });
    });";

/// A batch defers a cell because of a cycle. The next batch hits another cycle, in a cell that only
/// the first cell's stale record reads. Neither cycle may fail the backfill, whether or not the
/// first cell is invalidated when its own cycle is broken (its record may never have read it).
#[test]
fn a_cycle_read_only_by_a_stale_cell_does_not_fail_the_backfill() {
    for (hears, rows) in [(true, 1_000), (false, 1_000), (false, 1)] {
        only_a_stale_cell_reads_a_cycle(hears, rows);
    }
}

fn only_a_stale_cell_reads_a_cycle(hears: bool, rows: u64) {
    let linked = format!(
        "{ENDS}
        const reach = derived('reach', {{ name: t.text() }}, t.int(), (db, {{ name }}, get) => {{
          const found = db.ends.byName.range({{ name }}).first();
          return found ? 1 + get(reach, {{ name: found.on }}) : 0;
        }});
        derived('length', {{ top: t.id(tops) }}, t.int(), (db, {{ top }}, get) => {{
          const {{ on }} = db.tops.get(top);
          return on === undefined ? -1 : get(reach, {{ name: on }});
        }}, {{ materialize: {{ each: tops }} }});"
    );
    let mut db = TestDb::deployed(ENDS);
    let tops: Vec<Value> = (0..12)
        .map(|n| if n == 0 { "first" } else { "rest" })
        .map(|on| db.mutate("top", json!({ "on": on })))
        .collect();
    assert!(db.begin(&linked));
    let of = deploy::pending(&db.view).unwrap().unwrap().generation;
    for _ in 0..8 {
        assert_eq!(db.batch(1), BatchEnd::Going);
    }
    // The first of eight dirty cells hits a cycle, and the batch ends before the others.
    let ring = db.mutate("end", json!({ "name": "ring", "on": "ring" }));
    db.mutate("point", json!({ "tops": tops[..1], "on": "ring" }));
    db.mutate("point", json!({ "tops": tops[1..8], "on": "other" }));
    assert_eq!(db.batch(1), BatchEnd::Going);
    let cycles = [&of.log()[..], b"y"].concat();
    let mut entries = db.view.entries();
    assert!(entries.any(|(space, key, _)| space == Space::Readers && key.starts_with(&cycles)));
    drop(entries);
    if hears {
        db.mutate("point", json!({ "tops": tops[..1], "on": null }));
    } else {
        db.mutate("turn", json!({ "end": ring, "on": "other" }));
    }
    db.mutate("end", json!({ "name": "first", "on": "first" }));
    assert_eq!(db.backfill(rows), BatchEnd::Active);
    assert_eq!(db.take_over(), of);
}

/// A batch replays at most 2,000 logged rows, and evaluates nothing until all are replayed.
const USERS: &str = "import { derived, mutation, t, table } from '@flower/sdk';
    const users = table('users', {});
    table('points', { user: t.id('users'), n: t.int() }, { indexes: { byUser: ['user'] } });
    export const join = mutation({}, (tx, { n }) =>
      Array.from({ length: n }, () => tx.users.insert({})));
    export const leave = mutation({}, (tx, { users }) => {
      for (const user of users) tx.users.delete(user);
    });";

/// Deleting the rows writes nothing that their cells read.
#[test]
fn deleting_more_rows_than_a_batch_replays_leaves_no_cells() {
    let scores = format!(
        "{USERS}
        derived('score', {{ user: t.id('users') }}, t.int(),
          (db, key) => db.points.byUser.range(key).sum((p) => p.n),
          {{ materialize: {{ each: users }}, index: 'byValue' }});"
    );
    let mut db = TestDb::deployed(USERS);
    let users = db.mutate("join", json!({ "n": 2_800 }));
    assert!(db.begin(&scores));
    let of = deploy::pending(&db.view).unwrap().unwrap().generation;
    while db.cells_of(of).len() < 2_050 {
        assert_eq!(db.batch(700), BatchEnd::Going);
    }
    db.mutate("leave", json!({ "users": users }));
    assert_eq!(db.backfill(1_000), BatchEnd::Active);
    assert_eq!(db.cells_of(of).len(), 0);
    db.take_over();
}

/// Pending roots do not count towards the limit on stale cells. A pending root whose row is deleted
/// is never created.
#[test]
fn the_largest_insert_does_not_fail_the_backfill() {
    let values = (0..11).map(|n| {
        format!(
            "derived('v{n}', {{ user: t.id('users') }}, t.int(),
              (db, {{ user }}) => db.users.get(user) ? {n} : -1, {{ materialize: {{ each: users }} }});"
        )
    });
    let values = format!("{USERS} {}", values.collect::<String>());
    let mut db = TestDb::deployed(USERS);
    db.mutate("join", json!({ "n": 2 }));
    assert!(db.begin(&values));
    assert_eq!(db.batch(1), BatchEnd::Going);
    let users = db.mutate("join", json!({ "n": 2_050 }));
    assert_eq!(db.batch(1_000), BatchEnd::Going);
    let gone = &users.as_array().unwrap()[1_900..];
    db.mutate("leave", json!({ "users": gone }));
    assert_eq!(db.backfill(2_000), BatchEnd::Active);
    let of = db.take_over();
    assert_eq!(db.cells_of(of).len(), 11 * (2 + 1_900));
}
