//! Importing an export restores the cells that the deployment had stored.

use flower_api::{GroupId, export::Line};

use super::{
    batches::{SUM, kits, tight_pages},
    *,
};
use crate::{
    admin::{
        export::{Exporter, Source},
        import::{self, Mark},
    },
    txn::derived::Roots,
};

/// The application with spending computed from payments, a new and empty table.
fn paid() -> String {
    let orders = "db.orders.byCustomer.range({ customer }).sum((o) => get(total, { order: o.id }))";
    let payments = "db.payments.byCustomer.range({ customer }).sum('cents')";
    assert!(ORDERS.contains(orders));
    let source = ORDERS.replace(orders, payments).replace(
        "{ materialize: 'always' }",
        "{ materialize: 'always', index: 'byValue' }",
    );
    format!(
        "{source}
        table('payments', {{ customer: t.text(), cents: t.int() }},
          {{ indexes: {{ byCustomer: ['customer'] }} }});
        export const pay = mutation({{}}, (tx, payment) => tx.payments.insert(payment));
        export const spenders = query({{}}, (db) => db.spent.byValue.range().all());"
    )
}

impl TestDb {
    fn export(&self) -> Vec<Line> {
        let source = Source {
            cluster: None,
            group: GroupId(0),
            program: "test".into(),
            revision: Revision(self.revision),
            cells: false,
        };
        let mut exporter = Exporter::new(Arc::new(self.view.clone()), source);
        let mut text = Vec::new();
        while let Some(batch) = exporter.page(1 << 20).unwrap() {
            text.extend_from_slice(&batch);
        }
        import::parse(std::str::from_utf8(&text).unwrap()).unwrap()
    }

    /// Imports an export of the same application. Returns the number of steps that evaluated
    /// derived values.
    fn import(&mut self, lines: Vec<Line>) -> u64 {
        let Some(Line::Header(header)) = lines.first() else {
            panic!("an export begins with its header")
        };
        self.revision = header.revision.0;
        let mut mark = Mark::begin("test", header);
        let (rows, rest): (Vec<_>, Vec<_>) =
            lines.into_iter().partition(|l| matches!(l, Line::Row(_)));
        let roots: Vec<_> = rest
            .into_iter()
            .filter(|l| matches!(l, Line::Root(_)))
            .collect();
        let deployment = Arc::clone(&self.deployment);
        let patch = import::write(&self.view, &deployment, &mut mark, &rows).unwrap();
        self.view.apply(&patch.seal());
        let of_rows = Roots::of_next_rows(&self.view, &deployment, &mut mark, 1_000).unwrap();
        let mut steps = self.keep(&of_rows);
        if let Some(roots) = import::only_roots(&roots) {
            steps += self.keep(&Roots::of_lines(&deployment, &roots).unwrap());
        }
        assert!(mark.all_built);
        steps
    }

    fn keep(&mut self, roots: &Roots) -> u64 {
        let mut steps = 0;
        loop {
            self.revision += 1;
            steps += 1;
            let (view, stamp) = (Arc::new(self.view.clone()), self.stamp());
            let done = self.isolate.store(roots, view, stamp, &self.deadline);
            let (patch, all) = done.unwrap();
            self.view.apply(&patch.seal());
            let swept = deploy::sweep(&self.view, 10).unwrap();
            assert!(swept.is_none(), "state left between steps: {swept:?}");
            if all {
                return steps;
            }
            assert!(steps < 50, "it terminates");
        }
    }

    fn stored(&self) -> Vec<CellId> {
        let cells = self.cells_of(self.deployment.generation);
        cells.into_keys().collect()
    }
}

/// Deployments and imports carry roots over regardless of what their code reads.
#[test]
fn hollow_roots_kept_by_a_deployment_are_imported() {
    let mut db = TestDb::deployed(ORDERS);
    db.mutate("place", json!({ "customer": "ann", "lines": [1000] }));
    db.mutate("watch", json!({ "customer": "ann" }));
    assert!(db.begin(&paid()));
    assert_eq!(db.backfill(100), BatchEnd::Active);
    db.take_over();
    assert_eq!(db.count(Space::Cells), 1 + 1, "of both deployments");

    let mut copy = TestDb::deployed(&paid());
    copy.import(db.export());
    assert_eq!(copy.stored(), db.stored());
    for db in [&mut db, &mut copy] {
        db.mutate("pay", json!({ "customer": "ann", "cents": 7 }));
        let spenders = db.query("spenders", json!({}));
        assert_eq!(spenders, json!([{ "customer": "ann", "value": 7 }]));
    }
}

/// A backfill needs several batches for such a value, and so does an import.
#[test]
fn a_large_cell_is_imported_in_several_steps() {
    let mut db = TestDb::deployed(&kits(SUM));
    let kit = db.mutate("kit", json!({}));
    db.mutate("many", json!({ "kit": kit, "parts": 600 }));
    let mut copy = TestDb::deployed(&kits(SUM));
    copy.isolate = Isolate::new(Arc::clone(&copy.deployment), &tight_pages()).unwrap();
    assert!(copy.import(db.export()) > 1);
    let of = copy.take_over();
    assert_eq!(copy.cells_of(of), db.cells_of(of));
    assert_eq!(copy.count(Space::Readers), db.count(Space::Readers));
}

/// Earlier versions stored NaN as null, so their exports can contain such rows.
#[test]
fn an_import_stores_an_error_that_a_mutation_would_reject() {
    let source = |value: &str| {
        format!(
            "import {{ derived, mutation, query, t, table }} from '@flower/sdk';
             const a = table('a', {{}});
             derived('mean', {{ a: t.id(a) }}, t.json(), () => {value},
               {{ materialize: {{ each: a }}, onError: 'reject' }});
             export const add = mutation((tx) => tx.a.insert({{}}));
             export const read = query((db, key) => db.mean.get(key));"
        )
    };
    let mut db = TestDb::deployed(&source("null"));
    let id = db.mutate("add", json!({}));
    let mut copy = TestDb::deployed(&source("NaN"));
    copy.import(db.export());
    assert_eq!(copy.stored(), db.stored());
    let detail = copy.query_fails("read", json!({ "a": id })).detail;
    assert!(detail.contains("is NaN"), "{detail}");
}
