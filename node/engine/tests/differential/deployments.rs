//! Cases with a deployment in the middle: some calls, a backfill for a new version in small batches
//! between further calls, then calls to the new version. For any interleaving, the result must
//! match both the reference and a backfill without interruptions.

use std::ops::AddAssign;

use flower_engine::deploy::BatchEnd;
use serde_json::Value;

use super::{
    app::{App, Key, Materialization},
    case::{same_response, same_state},
    database::TestDb,
    reference::Reference,
    rng::Rng,
    steps::{self, Step},
};

/// Number of calls before, during and after the backfill.
const CALLS: [u64; 3] = [12, 12, 8];
/// Maximum batches per backfill, which must terminate.
const MOST_PAGES: u64 = 900;
/// Gap between the revisions of two calls, which leaves room for those of backfill batches.
const APART: u64 = 1_000;

/// Coverage counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Backfills of several batches with mutations in between.
    pub staged: u64,
    pub failed: u64,
    pub indexes: u64,
    pub roots: u64,
    /// Deployments that changed the key type of a derived value.
    pub keys: u64,
    /// Backfills that kept some derived values, and those that had to keep fewer than planned.
    pub kept: u64,
    pub restarted: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Self) {
        self.staged += more.staged;
        self.failed += more.failed;
        self.indexes += more.indexes;
        self.roots += more.roots;
        self.keys += more.keys;
        self.kept += more.kept;
        self.restarted += more.restarted;
    }
}

impl Tally {
    /// The situations that a full run must cover, with their counts.
    pub fn shapes(&self) -> [(&'static str, u64); 2] {
        [
            ("staged build", self.staged),
            ("derived value with another key", self.keys),
        ]
    }
}

/// Generates `count` calls, numbered from `from`.
fn calls(rng: &mut Rng, app: &App, count: u64, from: u64) -> Vec<Step> {
    let mut calls = steps::random(rng, app, count);
    for call in &mut calls {
        call.revision = (from + call.revision) * APART;
    }
    calls
}

/// Runs a call on the engine and the reference. Returns whether it wrote anything.
fn both(reference: &Reference, db: &mut TestDb, step: &Step) -> Result<bool, String> {
    let (kind, name) = match step.query {
        true => ("query", "ask"),
        false => ("mutation", "step"),
    };
    let (now, revision) = (1_000 + step.revision, step.revision);
    let expected = reference.call(kind, name, &step.args(), now, revision);
    let here = |why: String| format!("at revision {revision}: {why}");
    let found = db.execute(step).map_err(here)?;
    same_response(&expected, &found).map_err(here)?;
    match db.check().into_iter().next() {
        Some(why) => Err(here(why)),
        None => Ok(found.patch.is_some()),
    }
}

/// The roots that carry over to `next`: those of values that are `always` in both versions and have
/// compatible keys.
fn roots(dump: &Value, app: &App, next: &App) -> Vec<Value> {
    let always = |app: &App, name: &str| {
        let at = name[1..].parse().ok();
        let derived = at.and_then(|at: usize| app.derived.get(at));
        derived
            .filter(|d| d.kept == Materialization::Always)
            .map(|d| d.key)
    };
    let fits = |a: Key, b: Key| a == b || matches!((a, b), (Key::Row(_), Key::Row(_)));
    let cells = dump["cells"].as_array().into_iter().flatten();
    let carried = cells.filter(|cell| {
        let name = cell["name"].as_str().unwrap_or_default();
        let keys = always(app, name).zip(always(next, name));
        cell["root"] == true && keys.is_some_and(|(a, b)| fits(a, b))
    });
    carried.cloned().collect()
}

/// Runs the case for a seed. If it is `versioned`, the deployment keeps some derived values.
pub fn execute(seed: u64, versioned: bool) -> Result<Tally, String> {
    let mut rng = Rng::new(seed);
    let mut app = App::random(&mut rng);
    let next = match versioned {
        true => app.slightly_changed(&mut rng),
        false => app.changed(&mut rng),
    };
    let before = Reference::new(&app.text());
    let mut db = TestDb::deployed(&app.text(), 1)?;
    for step in &calls(&mut rng, &app, CALLS[0], 0) {
        if both(&before, &mut db, step)? {
            same_state(&app, &before, &db)?;
        }
    }
    let mut tally = Tally::default();
    let mut tables = app.tables.iter().zip(&next.tables);
    tally.indexes += u64::from(tables.any(|(a, b)| a.indexes != b.indexes));
    let named = app.derived.iter().zip(&next.derived);
    tally.keys += u64::from(named.into_iter().any(|(a, b)| a.key != b.key));
    let mut meanwhile = calls(&mut rng, &app, CALLS[1], CALLS[0]).into_iter();
    let mut revision = CALLS[0] * APART + 1;
    let (mut pages, mut writes) = (0, 0);
    let begun = revision;
    if db.begin(&next.text(), revision)? {
        let end = loop {
            for step in meanwhile.by_ref().take(rng.below(3)) {
                writes += u64::from(both(&before, &mut db, &step)?);
                revision = step.revision;
            }
            (pages, revision) = (pages + 1, revision + 1);
            if pages > MOST_PAGES {
                return Err(format!("the build does not end in {pages} pages"));
            }
            match db.page(1 + rng.below(4) as u64, revision)? {
                BatchEnd::Going => {}
                end => break end,
            }
        };
        if let BatchEnd::Failed(why) = end {
            db.take_over()?;
            same_state(&app, &before, &db).map_err(|why| format!("after the failure: {why}"))?;
            return rightly_failed(&why, &before, &app, &next)
                .map(|()| Tally { failed: 1, ..tally });
        }
    }
    tally.staged += u64::from(pages > 1 && writes > 0);
    let dump = before.dump();
    let carried = roots(&dump, &app, &next);
    tally.roots += u64::from(!carried.is_empty());
    let after = Reference::new(&next.text());
    let loaded = after.load(&dump["rows"], &carried);
    if loaded.response.get("result").is_none() {
        return Err(format!(
            "the build succeeded; the reference: {:?}",
            loaded.response
        ));
    }
    db.take_over()?;
    tally.kept += u64::from(pages > 1 && db.deployment.index_names.contains_key("#"));
    tally.restarted += u64::from(db.deployment.generation.0 > begun);
    let built = |why: String| format!("after {pages} pages: {why}");
    same_state(&next, &after, &db).map_err(built)?;
    rebuild(&mut db, &next, revision)?;
    same_state(&next, &after, &db).map_err(|why| format!("built at once: {why}"))?;
    for step in &calls(&mut rng, &next, CALLS[2], CALLS[0] + CALLS[1]) {
        if both(&after, &mut db, step)? {
            same_state(&next, &after, &db)?;
        }
    }
    Ok(tally)
}

/// Deploys the application again, with an uninterrupted backfill.
fn rebuild(db: &mut TestDb, app: &App, revision: u64) -> Result<(), String> {
    if db.begin(&format!("{}\n// again", app.text()), revision + 1)? {
        while db.page(1_000, revision + 2)? == BatchEnd::Going {}
    }
    db.take_over()
}

/// Checks that a backfill failed only because the reference also rejects the rows or has an error
/// in a cell.
fn rightly_failed(why: &str, before: &Reference, app: &App, next: &App) -> Result<(), String> {
    let dump = before.dump();
    let after = Reference::new(&next.text());
    let loaded = after.load(&dump["rows"], &roots(&dump, app, next));
    let cells = after.dump();
    let mut cells = cells["cells"].as_array().into_iter().flatten();
    let failing = cells.any(|cell| cell["outcome"].get("error").is_some());
    match failing || loaded.response.get("refused").is_some() {
        true => Ok(()),
        false => Err(format!(
            "the build failed, and the reference does not: {why}"
        )),
    }
}
