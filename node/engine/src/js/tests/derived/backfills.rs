//! Backfills of stored cells. A backfill in batches, with concurrent writes, must give the same
//! result as a single pass over the final rows.

mod batches;
mod imports;
mod schema;
mod versions;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::ORDERS;
use crate::{
    data::{
        cell::{CellId, Generation},
        key::Space,
        view::View,
    },
    deploy::{self, BatchEnd, BatchError, BatchTask},
    js::tests::*,
};

/// The application with a different shipping price, a new index, and a derived value that reads it.
fn changed() -> String {
    ORDERS.replace("s + 490", "s + 590").replace(
        "{ indexes: { byOrder: ['order'] } });",
        "{ indexes: { byOrder: ['order'], byCents: ['order', 'cents'] } });
             const dearest = derived('dearest', { order: t.id('orders') }, t.int(), (db, key) =>
               db.lines.byCents.range(key).desc().first()?.cents ?? 0,
               { materialize: { each: orders }, index: 'byValue' });",
    )
}

fn manifest(source: &str) -> flower_api::manifest::Manifest {
    inspect(source, &Limits::default(), &Deadline::never()).unwrap()
}

impl TestDb {
    /// A database whose first application was deployed.
    fn deployed(source: &str) -> Self {
        let mut db = database(source);
        db.revision = 1;
        let (view, revision) = (&db.view, Revision(1));
        let planned = deploy::plan_deployment(view, source, manifest(source), None, revision);
        db.view.apply(&planned.unwrap().patch);
        db.take_over();
        db
    }

    /// Starts a deployment and returns whether it needs a backfill.
    fn begin(&mut self, source: &str) -> bool {
        self.revision += 1;
        let revision = Revision(self.revision);
        let planned =
            deploy::plan_deployment(&self.view, source, manifest(source), None, revision).unwrap();
        self.view.apply(&planned.patch);
        planned.building
    }

    fn batch(&mut self, rows: u64) -> BatchEnd {
        self.page_within(&Limits::default(), rows).unwrap()
    }

    fn page_within(&mut self, limits: &Limits, rows: u64) -> Result<BatchEnd, BatchError> {
        self.revision += 1;
        let stamp = Stamp {
            now_ms: 1,
            revision: Revision(self.revision),
            seed: 1,
        };
        let view: Arc<dyn View> = Arc::new(self.view.clone());
        let mut evaluate = |task: BatchTask| {
            // Batches share only stored state.
            let deployment = Arc::clone(&task.deployment);
            let mut isolate = Isolate::new(deployment, limits).unwrap();
            isolate.build(&task, stamp, &Deadline::never())
        };
        let batch = deploy::run_batch(&view, rows, None, stamp.revision, &mut evaluate);
        let batch = batch?.unwrap();
        self.view.apply(&batch.patch);
        Ok(batch.end)
    }

    fn backfill(&mut self, rows: u64) -> BatchEnd {
        loop {
            match self.batch(rows) {
                BatchEnd::Going => {}
                end => return end,
            }
        }
    }

    /// Switches calls to the newly active deployment.
    fn take_over(&mut self) -> Generation {
        let (hash, ..) = deploy::active(&self.view).unwrap().unwrap();
        self.deployment = deploy::load(&self.view, &hash).unwrap().unwrap();
        let deployment = Arc::clone(&self.deployment);
        self.isolate = Isolate::new(deployment, &Limits::default()).unwrap();
        let wrong = crate::derived::check(&self.view, &self.deployment);
        assert_eq!(wrong, Vec::<String>::new());
        self.deployment.generation
    }

    /// The cell records of a generation, without their revisions.
    fn cells_of(&self, of: Generation) -> BTreeMap<CellId, Vec<u8>> {
        let cells = self.view.entries().filter_map(|(space, key, value)| {
            let (id, generation) = CellId::at(space, key)?;
            (generation == of).then(|| (id, value[8..].to_vec()))
        });
        cells.collect()
    }

    fn sweep(&mut self) {
        while let Some(patch) = deploy::sweep(&self.view, 10).unwrap() {
            assert!(patch.writes().len() <= 11, "and where it goes on");
            self.view.apply(&patch);
        }
    }

    /// The generations that have stored records.
    fn generations(&self) -> Vec<u64> {
        let found = self
            .view
            .entries()
            .filter_map(|(space, key, _)| match space {
                Space::Readers => Generation::of_reader(key),
                _ => CellId::at(space, key).map(|(_, of)| of),
            });
        let mut found: Vec<u64> = found.map(|of| of.0).collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

/// A deterministic random number generator.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

fn any_call(db: &mut TestDb, rng: &mut SeededRng, orders: &mut Vec<Value>) {
    let customer = ["ann", "bob", "eve"][rng.below(3) as usize];
    let at = rng.below(orders.len().max(1) as u64) as usize;
    let cents = rng.below(9) * 700;
    match (rng.below(7), orders.get(at).cloned()) {
        (0, _) => {
            db.mutate("watch", json!({ "customer": customer }));
        }
        (1 | 2, Some(order)) => {
            db.mutate("add", json!({ "order": order, "cents": cents }));
        }
        (3, Some(order)) => {
            db.mutate("rename", json!({ "order": order, "customer": customer }));
        }
        (4, Some(order)) => {
            db.mutate("drop", json!({ "order": order }));
            orders.remove(at);
        }
        _ => {
            let lines = [cents, 100];
            orders.push(db.mutate("place", json!({ "customer": customer, "lines": lines })));
        }
    }
}

#[test]
fn a_backfill_under_writes_matches_a_single_pass() {
    let mut most_pages = 0;
    for seed in 1..=25 {
        let (mut rng, mut orders) = (SeededRng(seed), Vec::new());
        let mut db = TestDb::deployed(ORDERS);
        (0..20).for_each(|_| any_call(&mut db, &mut rng, &mut orders));
        if !db.begin(&changed()) {
            panic!("seed {seed}: a build is needed");
        }
        let mut batches = 0;
        loop {
            let calls = if batches < 40 { rng.below(4) } else { 0 };
            (0..calls).for_each(|_| any_call(&mut db, &mut rng, &mut orders));
            batches += 1;
            match db.batch(1 + rng.below(4)) {
                BatchEnd::Going => {}
                end => {
                    assert_eq!(end, BatchEnd::Active, "seed {seed}");
                    break;
                }
            }
        }
        most_pages = most_pages.max(batches);
        let built = db.take_over();
        assert_ne!(built, Generation(0));
        let roots = |db: &TestDb, of: Generation| -> Vec<CellId> {
            let cells = db.cells_of(of).into_iter();
            let roots = cells.filter(|(id, value)| id.name() == "spent" && value[1] == 1);
            roots.map(|(id, _)| id).collect()
        };
        assert_eq!(roots(&db, Generation(0)), roots(&db, built), "seed {seed}");
        // Backfill the same code again, without concurrent writes.
        if db.begin(&format!("{}\n// again", changed())) {
            assert_eq!(db.backfill(1_000), BatchEnd::Active);
        }
        let at_once = db.take_over();
        assert_eq!(db.cells_of(built), db.cells_of(at_once), "seed {seed}");
        db.sweep();
        assert_eq!(db.take_over(), at_once);
        assert!(
            db.generations().iter().all(|of| *of == at_once.0),
            "seed {seed}"
        );
        // Maintenance continues to work afterwards.
        (0..5).for_each(|_| any_call(&mut db, &mut rng, &mut orders));
    }
    assert!(most_pages > 10, "only {most_pages} pages");
}

#[test]
fn backfill_errors_fail_the_deployment_and_never_a_mutation() {
    let mut db = TestDb::deployed(ORDERS);
    db.mutate("place", json!({ "customer": "ann", "lines": [1000] }));
    let before = db.view.clone();
    let strict = ORDERS.replace(
        "return s < 5000",
        "if (s > 4000) throw new Error('too dear'); return s < 5000",
    );
    assert!(db.begin(&strict));
    // The old code is still active, and writes a row that the new code rejects.
    let dear = db.mutate("place", json!({ "customer": "bob", "lines": [4500] }));
    let BatchEnd::Failed(why) = db.backfill(1) else {
        panic!("it failed")
    };
    let reported = format!("total({{\"order\":{dear}}}): too dear");
    assert!(why.contains(&reported), "{why}");
    let failed = deploy::failed(&db.view).unwrap().unwrap();
    assert_eq!(failed.why, why);
    assert!(deploy::pending(&db.view).unwrap().is_none());
    db.sweep();
    assert_eq!(db.take_over(), Generation(0));
    assert_eq!(db.generations(), [0]);
    assert_eq!(db.query("totalOf", json!({ "order": dear })), 4990);
    // A new deployment clears the failure. With the earlier rows, the same code succeeds.
    db.view = before;
    assert!(db.begin(&strict));
    assert_eq!(db.backfill(1), BatchEnd::Active);
    assert!(deploy::failed(&db.view).unwrap().is_none());
}

#[test]
fn reading_a_value_index_in_a_derived_value_is_an_error() {
    let mut db = TestDb::deployed(ORDERS);
    db.mutate("place", json!({ "customer": "ann", "lines": [1000] }));
    let ranked = format!(
        "{ORDERS}
         derived('rank', {{ order: t.id('orders') }}, t.int(),
           (db) => db.total.byValue.range().count(), {{ materialize: {{ each: orders }} }});"
    );
    assert!(db.begin(&ranked));
    let BatchEnd::Failed(why) = db.backfill(1_000) else {
        panic!("it failed")
    };
    let reported = "a derived value cannot read the index of a derived value";
    assert!(why.contains(reported), "{why}");
}

#[test]
fn existing_errors_do_not_block_a_deployment() {
    let failing = ORDERS.replace(
        "return s < 5000",
        "if (s > 4000) throw new Error('dear'); return s < 5000",
    );
    let storing = failing.replace("index: 'byValue'", "index: 'byValue', onError: 'store'");
    let mut db = TestDb::deployed(&storing);
    let order = db.mutate("place", json!({ "customer": "ann", "lines": [4500] }));
    assert!(db.begin(&format!("{failing}\n// again")));
    assert_eq!(db.backfill(10), BatchEnd::Active);
    db.take_over();
    let error = db.query_raw("totalOf", &json!({ "order": order }).to_string());
    assert!(error.is_err(), "it is stored as before");
}

#[test]
fn keys_of_another_type_and_values_that_are_dropped_leave_nothing() {
    let mut db = TestDb::deployed(ORDERS);
    db.mutate("place", json!({ "customer": "ann", "lines": [1000] }));
    db.mutate("watch", json!({ "customer": "ann" }));
    assert_eq!(db.count(Space::Cells), 1);
    let other = ORDERS
        .replace(
            "derived('spent', { customer: t.text() }",
            "derived('spent', { customer: t.int() }",
        )
        .replace(
            "byCustomer.range({ customer })",
            "byCustomer.range({ customer: `c${customer}` })",
        );
    assert!(db.begin(&other));
    assert_eq!(db.backfill(100), BatchEnd::Active);
    let of = db.take_over();
    db.sweep();
    assert_eq!(db.count(Space::Cells), 0, "its keys name nothing any more");
    assert_eq!(db.generations(), [of.0]);
    assert_eq!(db.cells(), 2);
    let plain = "import { mutation, t, table } from '@flower/sdk';
        table('orders', { customer: t.text() }, { indexes: { byCustomer: ['customer'] } });
        table('lines', { order: t.id('orders'), qty: t.int(), cents: t.int() },
          { indexes: { byOrder: ['order'] } });
        export const noop = mutation({}, () => 1);";
    assert!(!db.begin(plain), "nothing is built");
    db.take_over();
    db.sweep();
    assert_eq!((db.cells(), db.count(Space::Readers)), (0, 0));
}
