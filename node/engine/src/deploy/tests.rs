//! Tests of schema changes, index backfills and the sweep.

use std::collections::BTreeSet;

use flower_api::manifest::FieldType;
use serde_json::{Value, json};

use super::*;
use crate::{
    data::{
        key::Space,
        record,
        view::{MemoryView, PatchBuilder},
    },
    js::{Deadline, Isolate, Limits, Stamp, inspect},
};

fn bundle(tables: &str) -> String {
    format!(
        "import {{ mutation, query, t, table }} from '@flower/sdk';\n{tables}\n\
         export const fill = mutation({{}}, (tx, {{ rows }}) => \
           rows.map((row) => tx.things.insert(row)));\n\
         export const byN = query({{}}, (db) => db.things.byN.range().all().map((r) => r.n));\n\
         export const all = query({{}}, (db) => db.things.all());"
    )
}

struct Site {
    view: MemoryView,
    revision: u64,
}

impl Site {
    fn new(tables: &str) -> Self {
        let mut site = Self {
            view: MemoryView::default(),
            revision: 0,
        };
        site.deploy(tables).unwrap();
        site
    }

    fn plan(&mut self, tables: &str, by: Option<&str>) -> Result<PlannedDeployment, DeployError> {
        self.revision += 1;
        let source = bundle(tables);
        let manifest = inspect(
            &source,
            &Limits::default(),
            &Deadline::never(),
            crate::js::Origin::New,
        )
        .unwrap()
        .manifest;
        plan_deployment(&self.view, &source, manifest, by, Revision(self.revision))
    }

    fn deploy(&mut self, tables: &str) -> Result<Vec<String>, String> {
        let planned = self.plan(tables, None).map_err(|e| e.to_string())?;
        self.view.apply(&planned.patch);
        let mut end = if planned.building {
            BatchEnd::Going
        } else {
            BatchEnd::Active
        };
        while end == BatchEnd::Going {
            end = self.batch(1_000);
        }
        if let BatchEnd::Failed(why) = end {
            return Err(why);
        }
        self.sweep();
        assert_eq!(active(&self.view).unwrap().unwrap().0, planned.hash);
        Ok(planned.changes)
    }

    /// Runs the next backfill batch.
    fn batch(&mut self, rows: u64) -> BatchEnd {
        self.batch_unless(None, rows)
    }

    fn batch_unless(&mut self, abort: Option<BackfillAbort>, rows: u64) -> BatchEnd {
        self.revision += 1;
        let revision = Revision(self.revision);
        let view: Arc<dyn View> = Arc::new(self.view.clone());
        let mut evaluate = |_: BatchTask| panic!("there are no derived values");
        let batch = run_batch(&view, rows, abort, revision, &mut evaluate).unwrap();
        let batch = batch.unwrap();
        self.view.apply(&batch.patch);
        batch.end
    }

    fn sweep(&mut self) {
        while let Some(patch) = sweep(&self.view, 100).unwrap() {
            self.view.apply(&patch);
        }
    }

    fn current(&self) -> Arc<Deployment> {
        let (hash, _, _) = active(&self.view).unwrap().unwrap();
        load(&self.view, &hash).unwrap().unwrap()
    }

    fn isolate(&mut self) -> (Isolate, Stamp) {
        self.revision += 1;
        let stamp = Stamp {
            now_ms: 1,
            revision: Revision(self.revision),
            seed: 1,
        };
        (
            Isolate::new(self.current(), &Limits::default()).unwrap(),
            stamp,
        )
    }

    fn fill(&mut self, rows: Value) {
        let (mut isolate, stamp) = self.isolate();
        let (view, never) = (Arc::new(self.view.clone()), Deadline::never());
        let args = json!({ "rows": rows }).to_string();
        let done = isolate.mutate("fill", &args, view, stamp, &never).unwrap();
        self.view.apply(&done.patch.unwrap().seal());
    }

    fn query(&mut self, name: &str) -> Value {
        let (mut isolate, stamp) = self.isolate();
        let (view, never) = (Arc::new(self.view.clone()), Deadline::never());
        let done = isolate.query(name, "{}", view, stamp, &never).unwrap();
        serde_json::from_str(&done.result).unwrap()
    }

    fn index_entries(&self) -> usize {
        self.view
            .entries()
            .filter(|(space, ..)| *space == Space::Index)
            .count()
    }
}

const PLAIN: &str = "table('things', { n: t.int(0, 9) });";
const INDEXED: &str = "table('things', { n: t.int(0, 9) }, { indexes: { byN: ['n'] } });";

#[test]
fn redeploying_the_first_bundle_changes_nothing() {
    let mut site = Site::new(PLAIN);
    let again = site.plan(PLAIN, None).unwrap();
    assert!(!again.changed && again.patch.is_empty() && again.changes.is_empty());
    let (_, since, _) = active(&site.view).unwrap().unwrap();
    let managed = site.plan(PLAIN, Some("ns/app")).unwrap();
    assert!(!managed.changed && !managed.patch.is_empty());
    site.view.apply(&managed.patch);
    let (hash, still, by) = active(&site.view).unwrap().unwrap();
    assert_eq!((still, by.as_deref()), (since, Some("ns/app")));
    assert_eq!(hash.len(), 64);
    assert_eq!(site.current().source.as_ref(), bundle(PLAIN));
}

#[test]
fn only_the_active_and_the_previous_bundle_are_kept() {
    let mut site = Site::new(PLAIN);
    for source in [INDEXED, PLAIN, &format!("{PLAIN};"), INDEXED] {
        let before = site.current().hash.clone();
        site.deploy(source).unwrap();
        assert!(load(&site.view, &before).unwrap().is_some());
        assert_eq!(previous(&site.view).unwrap(), Some(before));
    }
    let bundles = site
        .view
        .entries()
        .filter(|(space, ..)| *space == Space::Deploy);
    assert_eq!(bundles.count(), 2);
    assert!(load(&site.view, "other").unwrap().is_none());
}

#[test]
fn an_index_is_built_over_the_rows_that_exist() {
    let mut site = Site::new(PLAIN);
    site.fill(json!([{"n": 5}, {"n": 1}, {"n": 3}]));
    let changes = site.deploy(INDEXED).unwrap();
    assert_eq!(changes, ["adds index things.byN on n (3 rows)"]);
    assert_eq!(site.query("byN"), json!([1, 3, 5]));
    site.fill(json!([{"n": 2}]));
    assert_eq!(site.query("byN"), json!([1, 2, 3, 5]));
    // An index that is dropped and declared again after rows changed has no stale entries.
    assert_eq!(site.deploy(PLAIN).unwrap(), ["drops index things.byN"]);
    assert_eq!(site.index_entries(), 0);
    site.fill(json!([{"n": 4}]));
    site.deploy(INDEXED).unwrap();
    assert_eq!(site.query("byN"), json!([1, 2, 3, 4, 5]));
    // Another definition under the same name.
    let reversed = "table('things', { n: t.int(0, 9), m: t.int().optional() },
        { indexes: { byN: ['m', 'n'] } });";
    let changes = site.deploy(reversed).unwrap();
    assert!(
        changes.contains(&"drops index things.byN".into()),
        "{changes:?}"
    );
    assert_eq!(site.query("byN"), json!([1, 2, 3, 4, 5]));
    assert_eq!(site.index_entries(), 5);
}

#[test]
fn entries_that_are_left_over_are_never_read() {
    let mut site = Site::new(INDEXED);
    site.fill(json!([{"n": 1}]));
    let stale: Vec<_> = site
        .view
        .entries()
        .map(|(s, k, v)| (s, k.clone(), v.clone()))
        .collect();
    site.deploy(PLAIN).unwrap();
    let mut left = PatchBuilder::new();
    for (space, key, value) in stale.into_iter().filter(|(s, ..)| *s == Space::Index) {
        left.put(space, key, value);
    }
    site.view.apply(&left.seal());
    site.deploy(INDEXED).unwrap();
    assert_eq!(site.query("byN"), json!([1]));
    assert_eq!(site.index_entries(), 1, "leftover entries are swept");
}

/// Writes rows directly, bypassing the isolate for speed.
fn crowd(site: &mut Site, rows: u64) {
    let mut patch = PatchBuilder::new();
    for n in 0..rows {
        let id = crate::data::codec::mint_id(Revision(1_000), n as u32).unwrap();
        patch.put(
            Space::Data,
            record::row_key("things", &id),
            record::value(Revision(1_000), &format!("{{\"n\":{}}}", n % 10)),
        );
    }
    site.view.apply(&patch.seal());
}

#[test]
fn an_index_over_many_rows_is_built_in_pages_while_they_change() {
    let mut site = Site::new(PLAIN);
    let rows = 12_345;
    crowd(&mut site, rows);
    let before = site.current();
    let planned = site.plan(INDEXED, None).unwrap();
    assert!(planned.building, "{:?}", planned.changes);
    assert!(
        planned.changes[0].contains("about 12"),
        "{:?}",
        planned.changes
    );
    site.view.apply(&planned.patch);
    let mut batches = 0;
    loop {
        batches += 1;
        match site.batch(1_000) {
            BatchEnd::Going => {}
            end => {
                assert_eq!(end, BatchEnd::Active);
                break;
            }
        }
        assert_eq!(
            site.current().hash,
            before.hash,
            "the old deployment is still active"
        );
        let backfill = pending(&site.view).unwrap().unwrap();
        assert_eq!(backfill.done, (batches * 1_000).min(rows));
        assert!(
            backfill.total.abs_diff(rows) < rows / 10,
            "{}",
            backfill.total
        );
        // Insert a row between batches; the mutation indexes it itself.
        site.fill(json!([{"n": 7}]));
    }
    assert_eq!(batches, 13);
    let all = site.query("byN");
    assert_eq!(all.as_array().unwrap().len() as u64, rows + batches - 1);
    assert!(pending(&site.view).unwrap().is_none());
}

#[test]
fn a_newer_deployment_replaces_a_backfill() {
    let mut site = Site::new(PLAIN);
    crowd(&mut site, 3_000);
    let first = site.plan(INDEXED, None).unwrap();
    site.view.apply(&first.patch);
    assert_eq!(site.batch(1_000), BatchEnd::Going);
    // Deploying the same bundle again continues the backfill.
    let again = site.plan(INDEXED, None).unwrap();
    assert!(again.building && again.patch.is_empty());
    let twice = "table('things', { n: t.int(0, 9) }, { indexes: { byN: ['n'], more: ['n'] } });";
    site.deploy(twice).unwrap();
    assert_eq!(
        site.index_entries(),
        6_000,
        "the first backfill's entries are swept"
    );
    assert!(load(&site.view, &first.hash).unwrap().is_none());
    // Redeploying the active bundle cancels the backfill.
    let plain = site.plan(PLAIN, None).unwrap();
    assert!(!plain.building, "dropping indexes needs no backfill");
    site.view.apply(&plain.patch);
    let other = site.plan(INDEXED, None).unwrap();
    site.view.apply(&other.patch);
    assert_eq!(site.batch(10), BatchEnd::Going);
    let back = site.plan(PLAIN, None).unwrap();
    assert!(!back.changed && !back.building);
    site.view.apply(&back.patch);
    assert!(pending(&site.view).unwrap().is_none());
    site.sweep();
    assert_eq!(site.index_entries(), 0);
    assert_eq!(site.current().source.as_ref(), bundle(PLAIN));
}

/// A request to fail a backfill may arrive after another has replaced it.
#[test]
fn a_stale_failure_does_not_end_a_newer_backfill() {
    let mut site = Site::new(PLAIN);
    crowd(&mut site, 300);
    let first = site.plan(INDEXED, None).unwrap();
    site.view.apply(&first.patch);
    let abort = |site: &Site| BackfillAbort {
        since: pending(&site.view).unwrap().unwrap().since,
        why: "a row is too much".into(),
    };
    let of_first = abort(&site);
    let twice = "table('things', { n: t.int(0, 9) }, { indexes: { byN: ['n'], more: ['n'] } });";
    let second = site.plan(twice, None).unwrap();
    site.view.apply(&second.patch);
    assert_eq!(site.batch_unless(Some(of_first), 100), BatchEnd::Going);
    assert_eq!(pending(&site.view).unwrap().unwrap().done, 100);
    let of_second = abort(&site);
    let why = of_second.why.clone();
    assert_eq!(
        site.batch_unless(Some(of_second), 100),
        BatchEnd::Failed(why)
    );
    assert_eq!(failed(&site.view).unwrap().unwrap().hash, second.hash);
}

/// `newest` must identify a request that was planned before the cancellation as stale.
#[test]
fn cancelling_a_backfill_counts_as_the_latest_deployment() {
    let mut site = Site::new(PLAIN);
    site.fill(json!([{"n": 1}]));
    let last = |site: &Site| newest(&site.view).unwrap().unwrap();
    let first = last(&site);
    let backfill = site.plan(INDEXED, None).unwrap();
    assert!(backfill.building);
    site.view.apply(&backfill.patch);
    let begun = last(&site);
    assert!(begun > first);
    let back = site.plan(PLAIN, None).unwrap();
    site.view.apply(&back.patch);
    let given_up = last(&site);
    assert!(given_up > begun, "{given_up} is after {begun}");
    // It does not decrease when only the manager changes.
    let managed = site.plan(PLAIN, Some("ns/app")).unwrap();
    site.view.apply(&managed.patch);
    assert_eq!(last(&site), given_up);
}

#[test]
fn an_unindexable_row_fails_the_backfill_but_not_the_mutation() {
    let base = "table('things', { n: t.int(), s: t.text() });";
    let indexed = "table('things', { n: t.int(), s: t.text() }, { indexes: { byN: ['s'] } });";
    let long = json!([{"n": 1, "s": "x".repeat(9_000)}]);
    let mut site = Site::new(base);
    site.fill(json!([{"n": 1, "s": "x"}]));
    let planned = site.plan(indexed, None).unwrap();
    site.view.apply(&planned.patch);
    site.fill(long.clone());
    let BatchEnd::Failed(why) = site.batch(10) else {
        panic!("it failed")
    };
    assert!(why.contains("index on s of table things"), "{why}");
    let reported = failed(&site.view).unwrap().unwrap();
    assert_eq!((reported.hash, reported.why), (planned.hash, why));
    assert_eq!(site.current().source.as_ref(), bundle(base));
    // It also fails now that the row exists, and succeeds once the row is gone.
    assert!(site.deploy(indexed).unwrap_err().contains("index on s"));
    site.sweep();
    assert_eq!(site.index_entries(), 0);
}

/// An index's stored name has no revision in one database, but may have one in a database that
/// imports its rows.
#[test]
fn the_key_size_limit_ignores_the_stored_index_name() {
    let base = "table('things', { s: t.text() });";
    let indexed = "table('things', { s: t.text() }, { indexes: { byS: ['s'] } });";
    let row = |bytes: usize| json!([{ "s": "x".repeat(bytes) }]);
    // The key's overhead: the prefix, three bytes around the string, and the id.
    let beside = record::index_prefix("things", "byS").len() + 3 + crate::data::codec::ID_CHARS;
    let most = flower_api::limits::KEY_BYTES as usize - beside;
    Site::new(indexed).fill(row(most));
    let mut later = Site::new(base);
    later.fill(row(most));
    later.deploy(indexed).unwrap();
    later.fill(row(most));
    assert_eq!(later.index_entries(), 2);
    later.deploy(base).unwrap();
    later.fill(row(most + 1));
    let refused = later.deploy(indexed).unwrap_err();
    assert!(
        refused.contains("4097 bytes; the limit is 4096"),
        "{refused}"
    );
}

#[test]
fn incompatible_schema_changes_are_rejected_with_the_reason() {
    let base = "table('things', { n: t.int(0, 9), s: t.text(9), e: t.oneOf('a', 'b') });";
    let row = json!([{"n": 1, "s": "long text", "e": "b"}]);
    let with = |fields: &str| format!("table('things', {{ {fields} }});");
    for (fields, what, why) in [
        (
            "n: t.int(0, 9), s: t.text(9), e: t.oneOf('a', 'b'), x: t.int()",
            "adds the required field 'x'",
            "/x: is missing",
        ),
        (
            "n: t.text(), s: t.text(9), e: t.oneOf('a', 'b')",
            "changes 'n' from an integer to a string",
            "/n: must be a string, not a number",
        ),
        (
            "n: t.int(2, 9), s: t.text(9), e: t.oneOf('a', 'b')",
            "narrows 'n'",
            "/n: must be at least 2, not 1",
        ),
        (
            "n: t.int(0, 9), s: t.text(8), e: t.oneOf('a', 'b')",
            "narrows 's'",
            "/s: must have at most 8 characters, not 9",
        ),
        (
            "n: t.int(0, 9), s: t.text(9), e: t.oneOf('a')",
            "changes 'e' from one of a, b to one of a",
            "/e: must be one of a",
        ),
        (
            "n: t.int(0, 9), s: t.text(9)",
            "removes the field 'e'",
            "/e: unknown field; expected one of n, s",
        ),
        (
            "",
            "removes the field 'n', removes the field 's'",
            "/n: unknown field",
        ),
    ] {
        let mut site = Site::new(base);
        assert!(
            site.deploy(&with(fields)).is_ok(),
            "no rows, so {fields} is fine"
        );
        let mut site = Site::new(base);
        site.fill(row.clone());
        let error = site.deploy(&with(fields)).unwrap_err();
        assert!(error.contains("table things has rows"), "{error}");
        assert!(error.contains(what), "{fields}: {error}");
        assert!(error.contains(why), "{fields}: {error}");
        assert_eq!(site.current().source.as_ref(), bundle(base));
    }
    let mut site = Site::new(base);
    site.fill(row);
    let error = site.deploy("table('other', {});").unwrap_err();
    assert!(
        error.contains("things has 1 rows: only an empty table can be dropped"),
        "{error}"
    );
}

#[test]
fn a_stricter_schema_is_allowed_if_all_rows_match() {
    let base = "table('things', { n: t.int(), s: t.text().optional(), e: t.text(), colr: t.text().optional() });";
    for fields in [
        "n: t.int(), s: t.text().optional(), e: t.text()",
        "n: t.int(0, 9), s: t.text(), e: t.oneOf('a', 'b'), color: t.text().optional()",
    ] {
        let mut site = Site::new(base);
        site.fill(json!([{"n": 1, "s": "x", "e": "a"}, {"n": 9, "s": "y", "e": "b"}]));
        let stricter = format!("table('things', {{ {fields} }});");
        let changes = site.deploy(&stricter).unwrap();
        let removed = "table things: removes the field 'colr'";
        assert!(changes.contains(&removed.into()), "{changes:?}");
        site.fill(json!([{"n": 2, "s": "z", "e": "a"}]));
        assert_eq!(site.query("all").as_array().unwrap().len(), 3);
    }
}

/// There are too many rows to validate during planning, so the backfill validates them and any
/// concurrent writes.
#[test]
fn a_large_table_is_validated_in_batches() {
    let stricter = "table('things', { n: t.int(0, 8) });";
    let odd = |site: &mut Site, id: &str| {
        let mut patch = PatchBuilder::new();
        let key = record::row_key("things", id);
        patch.put(Space::Data, key, record::value(Revision(1), "{\"n\":9}"));
        site.view.apply(&patch.seal());
    };
    let begun = || {
        let mut site = Site::new(PLAIN);
        for n in 0..3_000 {
            let id = crate::data::codec::mint_id(Revision(1_000), n).unwrap();
            let mut patch = PatchBuilder::new();
            let key = record::row_key("things", &id);
            patch.put(
                Space::Data,
                key,
                record::value(Revision(1_000), "{\"n\":3}"),
            );
            site.view.apply(&patch.seal());
        }
        site
    };
    assert_eq!(
        begun().deploy(stricter).unwrap(),
        ["table things: narrows 'n' (an integer)"]
    );
    // An invalid row beyond those validated during planning.
    let mut site = begun();
    odd(
        &mut site,
        &crate::data::codec::mint_id(Revision(2_000), 0).unwrap(),
    );
    let why = site.deploy(stricter).unwrap_err();
    assert!(why.contains("must be at most 8, not 9"), "{why}");
    assert_eq!(site.current().source.as_ref(), bundle(PLAIN));
    // An invalid row written behind the backfill's position, and one ahead of it.
    for batches in [0, 2] {
        let mut site = begun();
        let planned = site.plan(stricter, None).unwrap();
        assert!(planned.building);
        site.view.apply(&planned.patch);
        for _ in 0..batches {
            assert_eq!(site.batch(1_000), BatchEnd::Going);
        }
        site.fill(json!([{"n": 9}]));
        let BatchEnd::Failed(why) = site.batch(1_000) else {
            panic!("it failed")
        };
        assert!(why.contains("must be at most 8, not 9"), "{why}");
    }
}

/// The table is empty when another's backfill begins, and gets rows during it.
#[test]
fn rows_written_during_the_backfill_of_another_table_must_fit_too() {
    const OTHER: &str = "export const other = mutation({}, (tx, { n }) => {
        tx.others.delete(tx.others.insert({ n: 9 }));
        tx.others.patch(tx.others.insert({ n: 9 }), { n });
    });";
    let base =
        format!("table('things', {{ n: t.int() }}); table('others', {{ n: t.int() }}); {OTHER}");
    let stricter = format!(
        "table('things', {{ n: t.int() }}, {{ indexes: {{ byN: ['n'] }} }});
        table('others', {{ n: t.int(0, 8) }}); {OTHER}"
    );
    // A write that the mutation reverts does not count.
    for (n, fits) in [(8, true), (9, false)] {
        let mut site = Site::new(&base);
        site.fill(json!([{"n": 1}]));
        let planned = site.plan(&stricter, None).unwrap();
        assert!(planned.building);
        site.view.apply(&planned.patch);
        let (mut isolate, stamp) = site.isolate();
        let (view, never) = (Arc::new(site.view.clone()), Deadline::never());
        let args = json!({ "n": n }).to_string();
        let done = isolate.mutate("other", &args, view, stamp, &never).unwrap();
        site.view.apply(&done.patch.unwrap().seal());
        assert_eq!(site.batch(10) == BatchEnd::Active, fits, "{n}");
    }
}

#[test]
fn compatible_schema_changes_are_allowed() {
    let base = "table('things', { n: t.int(0, 9), s: t.text(9), e: t.oneOf('a', 'b') });";
    for fields in [
        "n: t.int(0, 10), s: t.text(9), e: t.oneOf('a', 'b'), x: t.int().optional()",
        "n: t.int(), s: t.text(), e: t.oneOf('b', 'c', 'a')",
        "n: t.number(), s: t.text(9).optional(), e: t.text()",
        "e: t.oneOf('a', 'b'), n: t.int(0, 9), s: t.text(9)",
    ] {
        let mut site = Site::new(base);
        site.fill(json!([{"n": 1, "s": "x", "e": "a"}]));
        site.deploy(&format!(
            "table('things', {{ {fields} }}); table('more', {{}});"
        ))
        .unwrap();
        assert_eq!(site.query("all")[0]["s"], "x");
    }
}

#[test]
fn corrupt_records_are_reported() {
    let mut site = Site::new(PLAIN);
    let (hash, ..) = active(&site.view).unwrap().unwrap();
    for value in [
        &b"short"[..],
        b"12345678",
        b"12345678\x02{}",
        b"12345678\x01{",
    ] {
        let mut patch = PatchBuilder::new();
        patch.put(Space::Deploy, hash.clone().into_bytes(), value.to_vec());
        site.view.apply(&patch.seal());
        assert!(load(&site.view, &hash).is_err());
    }
    let mut patch = PatchBuilder::new();
    patch.put(Space::Meta, crate::data::key::meta::ACTIVE, &b"{"[..]);
    site.view.apply(&patch.seal());
    assert!(active(&site.view).is_err());
    assert!(matches!(
        site.plan(PLAIN, None),
        Err(DeployError::Storage(_))
    ));
}

#[test]
fn leftovers_are_swept_a_little_at_a_time() {
    let mut site = Site::new(INDEXED);
    site.fill(json!([{"n": 1}, {"n": 2}]));
    let used: BTreeSet<Vec<u8>> = site
        .view
        .entries()
        .filter(|(space, ..)| *space == Space::Index)
        .map(|(_, key, _)| key.to_vec())
        .collect();
    let mut left = PatchBuilder::new();
    for n in 0..7u8 {
        for (table, index) in [("things", "byN.900"), ("gone", "x.1"), ("things", "a.1")] {
            let mut key = record::index_prefix(table, index);
            key.push(n);
            left.put(Space::Index, key, record::value(Revision(1), ""));
        }
    }
    site.view.apply(&left.seal());
    let mut rounds = 0;
    while let Some(patch) = sweep(&site.view, 5).unwrap() {
        assert!(patch.writes().len() <= 5);
        site.view.apply(&patch);
        rounds += 1;
    }
    assert_eq!(rounds, 5);
    let rest = site
        .view
        .entries()
        .filter(|(space, ..)| *space == Space::Index);
    assert_eq!(
        rest.map(|(_, key, _)| key.to_vec())
            .collect::<BTreeSet<_>>(),
        used
    );
}

/// Mutations wait during a sweep, and one that takes too long is discarded and restarted at the
/// same key.
#[test]
fn a_sweep_goes_over_large_rows_a_few_at_a_time() {
    let mut site = Site::new(PLAIN);
    let mut patch = PatchBuilder::new();
    for n in 0..12 {
        let key = record::row_key("things", &format!("{n:02}"));
        patch.put(Space::Data, key, vec![0; walk::AT_ONCE / 4]);
    }
    patch.put(Space::Meta, crate::data::key::meta::SWEEP, &b""[..]);
    site.view.apply(&patch.seal());
    let mut rounds = 0;
    while let Some(patch) = sweep(&site.view, 100).unwrap() {
        site.view.apply(&patch);
        rounds += 1;
    }
    assert_eq!(rounds, 3);
}

#[test]
fn optionality_follows_the_manifest() {
    let site = Site::new("table('things', { n: t.optional(t.int()) });");
    let ty = &site.current().manifest.tables["things"].fields[0].1;
    assert!(matches!(ty, FieldType::Optional { .. }));
}

#[test]
fn the_duplicate_search_finds_a_pair_in_any_of_its_passes() {
    let table =
        |indexes| format!("table('things', {{ n: t.int() }}, {{ indexes: {{ {indexes} }} }});");
    for duplicate in [0, 1, 2, 3, 1_199, 1_200] {
        let mut site = Site::new(&table(""));
        site.fill(
            (0..1_200)
                .chain([duplicate])
                .map(|n| json!({ "n": n }))
                .collect(),
        );
        let planned = site.plan(&table("byN: { on: ['n'], unique: true }"), None);
        site.view.apply(&planned.unwrap().patch);
        let backfill = pending(&site.view).unwrap().unwrap();
        let (mut search, mut found) = (DuplicateSearch::with_capacity(&backfill, 200), None);
        while found.is_none() && !search.is_done() {
            found = search.step(&site.view).unwrap();
        }
        let found = found.is_some_and(|why| why.contains("has the same n"));
        assert_eq!(found, duplicate < 1_200, "{duplicate}");
    }
}
