//! A test case: an application and a sequence of calls. It runs on the engine and on the reference,
//! and reports the first difference.

use std::{collections::VecDeque, ops::AddAssign, sync::Arc};

use bytes::Bytes;
use flower_engine::{Patch, Space, View, data::view::MemoryView, deploy::InjectedBug};
use serde_json::Value;

use super::{
    app::App,
    database::{EngineOutcome, TestDb},
    reference::{Reference, ReferenceOutcome},
    rng::Rng,
    steps::{self, Step},
    stored,
};

/// Length of the revision prefix of a stored value.
const REVISION: usize = 8;
/// Calls per case.
const STEPS: u64 = 40;
/// Number of earlier states that are kept for evaluating calls against a stale view.
const KEPT: usize = 4;

/// An application and the calls to run on it.
#[derive(Debug, Clone)]
pub struct Case {
    pub app: App,
    pub steps: Vec<Step>,
    /// An injected engine bug that the case must find.
    pub bug: Option<InjectedBug>,
}

/// Coverage counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub steps: u64,
    pub diamonds: u64,
    pub collections: u64,
    pub errors_halfway: u64,
    pub cycles: u64,
    pub spanning_windows: u64,
    /// Removals of an `always` root that read only other derived values.
    pub emptied: u64,
    pub rejections: u64,
    pub faults: u64,
    /// Calls evaluated against an older state whose result was still valid in the newer one.
    pub with_read_set: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Self) {
        self.steps += more.steps;
        self.diamonds += more.diamonds;
        self.collections += more.collections;
        self.errors_halfway += more.errors_halfway;
        self.cycles += more.cycles;
        self.spanning_windows += more.spanning_windows;
        self.emptied += more.emptied;
        self.rejections += more.rejections;
        self.faults += more.faults;
        self.with_read_set += more.with_read_set;
    }
}

impl Tally {
    /// The situations that a full run must cover, with their counts.
    pub fn shapes(&self) -> [(&'static str, u64); 9] {
        [
            ("diamond", self.diamonds),
            ("collection", self.collections),
            ("error halfway", self.errors_halfway),
            ("cycle", self.cycles),
            ("spanning window", self.spanning_windows),
            ("root over emptied values", self.emptied),
            ("rejection", self.rejections),
            ("fault after writes", self.faults),
            ("certified", self.with_read_set),
        ]
    }

    fn count(&mut self, called: &ReferenceOutcome) {
        let seen = called.seen;
        let refused = |code: &str| called.refusals.iter().any(|c| c == code);
        self.steps += 1;
        self.diamonds += u64::from(seen.diamond > 0);
        self.collections += u64::from(seen.collected > 0);
        self.errors_halfway += u64::from(seen.halfway > 0);
        self.spanning_windows += u64::from(seen.spanning > 0);
        self.emptied += u64::from(seen.emptied > 0);
        self.cycles += u64::from(refused("derived-cycle"));
        self.rejections += u64::from(refused("derived-rejected"));
        self.faults += u64::from(called.response.get("fault").is_some());
    }
}

impl Case {
    /// Generates the case for a seed.
    pub fn random(seed: u64, bug: Option<InjectedBug>) -> Self {
        let mut rng = Rng::new(seed);
        let app = App::random(&mut rng);
        let steps = steps::random(&mut rng, &app, STEPS);
        Self { app, steps, bug }
    }

    /// Runs the case. The engine runs it twice, once with frequently replaced isolates, and the
    /// patches must be byte-identical. Each call is also evaluated against a recent earlier state:
    /// if nothing in its read set has been written since, the outcome must be the same.
    pub fn execute(&self) -> Result<Tally, String> {
        let bundle = self.app.text();
        let reference = Reference::new(&bundle);
        let mut reused = TestDb::new(&bundle, self.bug)?;
        let mut fresh = TestDb::empty(Arc::clone(&reused.deployment), 9);
        let mut states: VecDeque<(Arc<MemoryView>, Patch)> = VecDeque::new();
        let mut tally = Tally::default();
        for step in &self.steps {
            let here = |why: String| format!("at revision {}: {why}", step.revision);
            let (kind, name) = match step.query {
                true => ("query", "ask"),
                false => ("mutation", "step"),
            };
            let (now, revision) = (1_000 + step.revision, step.revision);
            let expected = reference.call(kind, name, &step.args(), now, revision);
            tally.count(&expected);
            let before = Arc::clone(&reused.view);
            let found = reused.execute(step).map_err(here)?;
            let early = match states.len() {
                0 => None,
                kept => {
                    let since = Rng::new(revision).below(kept);
                    let view = Arc::clone(&states[since].0);
                    let early = reused.evaluate(step, view).map_err(here)?;
                    let holds = early.reads.as_ref().is_some_and(|reads| {
                        let mut patches = states.range(since..).map(|(_, patch)| patch);
                        !patches.any(|patch| reads.touched_by(patch))
                    });
                    holds.then_some(early)
                }
            };
            let again = fresh.execute(step).map_err(here)?;
            same_response(&expected, &found).map_err(here)?;
            same_played(&found, &again, "a fresh isolate").map_err(here)?;
            if let Some(early) = early {
                same_played(&found, &early, "one prepared earlier and certified").map_err(here)?;
                tally.with_read_set += 1;
            }
            if let Some(patch) = found.patch {
                no_idle_write(&before, &patch).map_err(here)?;
                same_state(&self.app, &reference, &reused).map_err(here)?;
                states.push_back((before, patch));
                if states.len() > KEPT {
                    states.pop_front();
                }
            }
        }
        Ok(tally)
    }
}

/// Checks that every write except a row's changes the stored value. A redundant write would wake
/// watches and misreport the revision that last changed a cell.
fn no_idle_write(before: &MemoryView, patch: &Patch) -> Result<(), String> {
    let body = |value: &Bytes| value.slice(value.len().min(REVISION)..);
    for write in patch.writes() {
        if write.space == Space::Data && write.key.ends_with(b"\0r") {
            continue;
        }
        let stored = before.get(write.space, &write.key);
        let stored = stored.map_err(|error| error.to_string())?;
        if stored.as_ref().map(body) == write.value.as_ref().map(body) {
            let (space, key) = (write.space, write.key.escape_ascii());
            return Err(format!("{key} in {space} is written, and stays as it was"));
        }
    }
    Ok(())
}

/// Checks that the stored state matches the reference and is internally consistent.
pub fn same_state(app: &App, reference: &Reference, db: &TestDb) -> Result<(), String> {
    let (found, wrong) = stored::dump(app, &db.view, db.deployed);
    let mut expected = reference.dump();
    without_empty(&mut expected);
    if let Some(why) = difference("", &expected, &found) {
        return Err(why);
    }
    match wrong.into_iter().chain(db.check()).next() {
        Some(first) => Err(first),
        None => Ok(()),
    }
}

/// Drops empty lists, because an empty index leaves nothing in the store.
fn without_empty(dump: &mut Value) {
    for part in ["rows", "indexes", "values"] {
        if let Some(lists) = dump[part].as_object_mut() {
            lists.retain(|_, list| list.as_array().is_none_or(|list| !list.is_empty()));
        }
    }
}

fn same_played(found: &EngineOutcome, other: &EngineOutcome, which: &str) -> Result<(), String> {
    if let Some(why) = difference("", &found.response, &other.response) {
        return Err(format!("{which} answers something else {why}"));
    }
    match found.patch == other.patch {
        true => Ok(()),
        false => Err(format!("{which} writes something else")),
    }
}

/// Checks that the engine and the reference give the same response.
pub fn same_response(expected: &ReferenceOutcome, found: &EngineOutcome) -> Result<(), String> {
    let refused = expected.response.get("refused").is_some();
    let same = match found.response.get("refused").and_then(Value::as_str) {
        // Several refusals may apply, and their order is unspecified.
        Some(code) => refused && expected.refusals.iter().any(|c| c == code),
        None => expected.response == found.response,
    };
    match same {
        true => Ok(()),
        false => Err(difference("", &expected.response, &found.response).unwrap_or_default()),
    }
}

/// Describes the first difference between two values.
fn difference(at: &str, expected: &Value, found: &Value) -> Option<String> {
    // Compare as text, because field order matters.
    let texts = (expected.to_string(), found.to_string());
    if texts.0 == texts.1 {
        return None;
    }
    let parts = match (expected, found) {
        (Value::Array(e), Value::Array(f)) if e.len() == f.len() => {
            let pairs = e.iter().zip(f).enumerate();
            let mut differences = pairs.map(|(i, (e, f))| difference(&format!("{at}/{i}"), e, f));
            differences.find_map(|part| part)
        }
        (Value::Object(e), Value::Object(f)) if e.keys().eq(f.keys()) => {
            let mut differences = e
                .iter()
                .map(|(k, e)| difference(&format!("{at}/{k}"), e, &f[k]));
            differences.find_map(|part| part)
        }
        _ => None,
    };
    let whole = || format!("{at}: the reference has\n  {expected}\nthe engine\n  {found}");
    Some(parts.unwrap_or_else(whole))
}
