//! Tests of the hub's limits, and a randomized comparison with a model that keeps every write and
//! every result.

use flower_engine::{Entry, EntryKind, PatchBuilder, ReadSetBuilder, Space};
use flower_raft::storage::recent::{Ring, Written};
use proptest::prelude::*;

use super::*;

const LIVE: u64 = 0;

pub(crate) fn key(name: &str) -> Key {
    Key {
        caller: Default::default(),
        name: name.into(),
        args: "{}".into(),
    }
}

pub(crate) fn ask(id: &str, name: &str) -> WatchedQuery {
    WatchedQuery {
        id: id.into(),
        key: key(name),
        has: None,
    }
}

pub(crate) fn bounds() -> Bounds {
    Bounds {
        watches: 2,
        queries: 3,
        bytes: 3_000,
    }
}

pub(crate) fn written(index: u64, cells: &[u8]) -> Written {
    let mut patch = PatchBuilder::new();
    for cell in cells {
        patch.put(Space::Index, vec![*cell], &b"v"[..]);
    }
    let entry = Entry {
        kind: EntryKind::Mutations,
        revision: Revision(index),
        stamp_ms: 0,
        patches: vec![Arc::new(patch.seal())],
    };
    Written::of(index, &entry)
}

pub(crate) fn outcome(key: &Key, result: &str, cells: &[u8]) -> Arc<QueryOutcome> {
    let mut reads = ReadSetBuilder::default();
    for cell in cells {
        reads.record(Space::Index, &[*cell]);
    }
    Arc::new(QueryOutcome::new(
        key,
        Ok(result.into()),
        Some(reads.finish()),
    ))
}

#[test]
fn enforces_limits_and_a_rejection_changes_nothing() {
    let mut hub = Hub::new(bounds(), 0, Revision(0));
    let four: Vec<WatchedQuery> = ["a", "b", "c", "d"].map(|n| ask(n, n)).to_vec();
    assert_eq!(hub.open(1, &four, Revision(0)), Err(Refused::Queries(3)));
    let twice = [ask("a", "x"), ask("a", "y")];
    assert_eq!(
        hub.open(1, &twice, Revision(0)),
        Err(Refused::Twice("a".into()))
    );
    let long = [ask("a", &"x".repeat(3_000))];
    assert_eq!(hub.open(1, &long, Revision(0)), Err(Refused::Bytes(3_000)));
    assert_eq!((hub.watches(), hub.queries(), hub.bytes()), (0, 0, 0));

    hub.open(1, &four[..3], Revision(0)).unwrap();
    hub.open(2, &four[..2], Revision(0)).unwrap();
    assert_eq!(hub.open(3, &[], Revision(0)), Err(Refused::Watches(2)));
    assert_eq!((hub.queries(), hub.size(1)), (3, Some(3)));
    let bytes = hub.bytes();
    assert_eq!(hub.change(1, &[], &four[3..]), Err(Refused::Queries(3)));
    assert_eq!(
        hub.change(1, &["z".into()], &[]),
        Err(Refused::Unknown("z".into()))
    );
    assert_eq!(hub.change(7, &[], &[]), Err(Refused::Gone));
    assert_eq!(hub.bytes(), bytes);
    // Removals come first, so an id can be reused for another query.
    assert_eq!(
        hub.change(1, &["c".into()], &[ask("c", "d")]),
        Ok(vec![key("c")])
    );
    assert!(!hub.watched(&key("c")) && hub.watched(&key("d")));

    assert_eq!(hub.close(1), [key("d")]);
    let mut rest = hub.close(2);
    rest.sort();
    assert_eq!(rest, [key("a"), key("b")]);
    assert_eq!((hub.watches(), hub.queries(), hub.bytes()), (0, 0, 0));
    assert!(hub.read_sets.is_empty() && hub.untracked.is_empty() && hub.ids.is_empty());
}

#[test]
fn retries_a_failed_query_with_backoff() {
    let mut hub = Hub::new(bounds(), 1, Revision(1));
    let mut ring = Ring::new(1 << 20, 1);
    hub.open(1, &[ask("a", "q")], Revision(0)).unwrap();
    let problem = flower_api::wire::Problem::new(500, "budget", "Budget", "too long");
    let failed = Arc::new(QueryOutcome::new(&key("q"), Err(problem), None));
    hub.learn(&key("q"), 1, &failed, &ring, 1_000);
    hub.settle(1, 1, Revision(1), &BTreeMap::from([(key("q"), failed)]));
    assert!(!hub.has_update(1));
    let write = written(2, &[9]);
    ring.note(write.clone());
    assert!(hub.mark(Some(&[write]), 2, Revision(2), 2_000).is_empty());
    assert!(hub.tick(5_999).is_empty() && !hub.has_update(1));
    assert_eq!(hub.tick(6_000), BTreeSet::from([1]));
    assert!(hub.has_update(1));
    // After a second failure with no writes in between, the delay doubles.
    let problem = flower_api::wire::Problem::new(500, "budget", "Budget", "too long");
    let failed = Arc::new(QueryOutcome::new(&key("q"), Err(problem), None));
    hub.learn(&key("q"), 2, &failed, &ring, 6_000);
    hub.settle(1, 2, Revision(2), &BTreeMap::from([(key("q"), failed)]));
    assert!(hub.tick(15_999).is_empty() && !hub.has_update(1));
    assert_eq!(hub.tick(16_000), BTreeSet::from([1]));
    let problem = flower_api::wire::Problem::new(500, "budget", "Budget", "too long");
    let failed = Arc::new(QueryOutcome::new(&key("q"), Err(problem), None));
    hub.learn(&key("q"), 2, &failed, &ring, 16_000);
    hub.settle(1, 2, Revision(2), &BTreeMap::from([(key("q"), failed)]));
    // Any successful evaluation ends the backoff, because the watch still has the failure.
    let result = outcome(&key("q"), "1", &[1]);
    hub.learn(&key("q"), 2, &result, &ring, 16_100);
    assert_eq!(hub.tick(16_100), BTreeSet::from([1]));
    assert!(hub.has_update(1));
    hub.settle(1, 2, Revision(2), &BTreeMap::from([(key("q"), result)]));
    assert!(hub.tick(1 << 40).is_empty() && !hub.has_update(1));
}

#[test]
fn reevaluates_an_exception_when_its_read_set_is_written() {
    let mut hub = Hub::new(bounds(), 1, Revision(1));
    let mut ring = Ring::new(1 << 20, 1);
    hub.open(1, &[ask("a", "q")], Revision(0)).unwrap();
    let mut reads = ReadSetBuilder::default();
    reads.record(Space::Index, &[7]);
    let problem = flower_api::wire::Problem::new(500, "internal", "Internal error", "thrown");
    let thrown = Arc::new(QueryOutcome::new(
        &key("q"),
        Err(problem),
        Some(reads.finish()),
    ));
    hub.learn(&key("q"), 1, &thrown, &ring, 0);
    hub.settle(1, 1, Revision(1), &BTreeMap::from([(key("q"), thrown)]));
    for (index, cell, invalidated) in [(2, 9, false), (3, 7, true)] {
        let write = written(index, &[cell]);
        ring.note(write.clone());
        let changed = hub.mark(Some(&[write]), index, Revision(index), 0);
        assert_eq!(
            (!changed.is_empty(), hub.has_update(1)),
            (invalidated, invalidated),
            "{index}"
        );
    }
}

#[test]
fn only_a_new_query_is_refused_for_lack_of_memory() {
    let account = Account::default();
    let mut hub = Hub::new(bounds(), 1, Revision(1)).with_account(account.clone());
    let ring = Ring::new(1 << 20, 1);
    let asks = ["old", "new", "small"].map(|name| ask(name, name));
    hub.open(1, &asks, Revision(0)).unwrap();
    let mut lacks = |name, rows: std::ops::Range<u16>| {
        let (key, mut reads) = (key(name), ReadSetBuilder::default());
        rows.for_each(|row| reads.record(Space::Index, &row.to_be_bytes()));
        let outcome = QueryOutcome::new(&key, Ok("1".into()), Some(reads.finish()));
        hub.learn(&key, 1, &outcome, &ring, LIVE);
        hub.lacking_bytes(&key).is_some()
    };
    assert!(!lacks("old", 0..1));
    let none = flower_runtime::memory::Limits {
        budget: 0,
        maximum: 0,
        allowance: 0,
    };
    account.record(none, 0, 0);
    assert!(!lacks("old", 0..900) && !lacks("small", 0..50));
    assert!(lacks("new", 1_000..1_900) && lacks("new", 1_000..1_901));
    assert!(hub.tick(4_999).is_empty() && hub.tick(5_000) == BTreeSet::from([1]));

    // The retry may find the same result in the cache.
    let mut reads = ReadSetBuilder::default();
    (2_000..2_900_u16).for_each(|row| reads.record(Space::Index, &row.to_be_bytes()));
    let cached = QueryOutcome::new(&key("new"), Ok("1".into()), Some(reads.finish()));
    hub.learn(&key("new"), 1, &cached, &ring, 5_000);
    assert!(hub.lacking_bytes(&key("new")).is_some() && hub.tick(14_999).is_empty());
    account.record(Default::default(), 0, 0);
    hub.learn(&key("new"), 1, &cached, &ring, 15_000);
    assert_eq!(hub.lacking_bytes(&key("new")), None);
    assert_eq!(hub.tick(15_000), BTreeSet::from([1]));
}

#[test]
fn does_not_resend_a_result_that_the_client_has() {
    let mut hub = Hub::new(bounds(), 5, Revision(5));
    let ring = Ring::new(1 << 20, 5);
    let result = outcome(&key("q"), "1", &[1]);
    let has = WatchedQuery {
        has: Some(result.etag),
        ..ask("a", "q")
    };
    hub.open(1, &[has, ask("b", "q")], Revision(3)).unwrap();
    assert!(hub.has_update(1));
    assert_eq!(hub.same(1), None, "no update was sent yet");
    hub.learn(&key("q"), 5, &result, &ring, LIVE);
    let outcomes = BTreeMap::from([(key("q"), result)]);
    let changes = hub.changes(1, &outcomes);
    let changed: Vec<&str> = changes.iter().map(|changed| &*changed.id).collect();
    assert_eq!(changed, ["b"]);
    assert_eq!(hub.settle(1, 5, Revision(5), &outcomes), Revision(3));
    assert_eq!(hub.same(1), Some(Revision(5)));
}

#[test]
fn a_client_never_sees_an_earlier_state() {
    let mut hub = Hub::new(bounds(), 1, Revision(1));
    let ring = Ring::new(1 << 20, 1);
    hub.open(1, &[ask("a", "q")], Revision(0)).unwrap();
    hub.learn(&key("q"), 1, &outcome(&key("q"), "1", &[7]), &ring, LIVE);
    for (index, cell) in [(2, 7), (3, 8)] {
        hub.mark(
            Some(&[written(index, &[cell])]),
            index,
            Revision(index),
            LIVE,
        );
    }
    // The client comes from another node, which had applied a write to the query's new read set.
    hub.open(2, &[ask("a", "q")], Revision(3)).unwrap();
    assert_eq!(hub.due(2), (vec![key("q")], 3));
    // Or it comes from this node, where nothing had changed for it.
    let result = outcome(&key("q"), "2", &[7]);
    hub.learn(&key("q"), 3, &result, &ring, LIVE);
    hub.settle(2, 3, Revision(3), &BTreeMap::from([(key("q"), result)]));
    hub.mark(Some(&[written(4, &[8])]), 4, Revision(4), LIVE);
    assert_eq!(hub.due(2), (Vec::new(), 3));
    assert_eq!(hub.same(2), Some(Revision(4)));
    assert_eq!(hub.due(2), (Vec::new(), 4));
}

#[derive(Debug, Clone)]
enum Move {
    Write(Vec<u8>),
    /// The ring evicts its entries.
    Forget,
    /// A watch is updated from the state this many entries ago.
    Step(u64, u64),
    /// A call evaluates a query in the state this many entries ago.
    Call(usize, u64),
    /// A query's read set is forgotten.
    Evict(usize),
    Add(u64, usize),
    Remove(u64, usize),
    CatchUp,
    /// A watch gets a `same` event if nothing has changed.
    Same(u64),
    /// A client sees the latest state on another node, then reconnects.
    Return(u64),
}

fn moves() -> impl Strategy<Value = Move> {
    let cell = 0u8..6;
    prop_oneof![
        4 => prop::collection::vec(cell, 1..3).prop_map(Move::Write),
        1 => Just(Move::Forget),
        6 => (1u64..3, 0u64..3).prop_map(|(w, ago)| Move::Step(w, ago)),
        2 => (0usize..4, 0u64..4).prop_map(|(q, ago)| Move::Call(q, ago)),
        1 => (0usize..4).prop_map(Move::Evict),
        1 => (1u64..3, 0usize..4).prop_map(|(w, q)| Move::Add(w, q)),
        1 => (1u64..3, 0usize..4).prop_map(|(w, q)| Move::Remove(w, q)),
        4 => Just(Move::CatchUp),
        1 => (1u64..3).prop_map(Move::Same),
        1 => (1u64..3).prop_map(Move::Return),
    ]
}

/// The reference model, which keeps the full history.
struct Model {
    history: Vec<Vec<u8>>,
}

impl Model {
    fn count(&self, cell: u8, at: u64) -> usize {
        let upto = self.history.iter().take(at as usize);
        upto.flatten().filter(|c| **c == cell).count()
    }

    /// The cells that a query reads at a position: its own, and the one that it points to.
    fn cells(&self, query: usize, at: u64) -> [u8; 2] {
        let own = query as u8;
        [own, own + 1 + (self.count(own, at) % 2) as u8]
    }

    /// The number of writes to each of a query's cells, up to a position.
    fn result(&self, query: usize, at: u64) -> String {
        format!(
            "{:?}",
            self.cells(query, at).map(|cell| self.count(cell, at))
        )
    }
}

struct Walk {
    hub: Hub,
    ring: Ring,
    reference: Model,
    /// The results that each client shows, and their position.
    models: BTreeMap<Number, (BTreeMap<Arc<str>, String>, u64)>,
}

impl Walk {
    fn now(&self) -> u64 {
        self.reference.history.len() as u64
    }

    fn catch_up(&mut self) {
        let written = self.ring.since(self.hub.marked());
        let last = self.ring.last();
        let invalidated = self
            .hub
            .mark(written.as_deref(), last, Revision(last), LIVE);
        assert!(
            invalidated
                .iter()
                .all(|number| self.hub.has_update(*number))
        );
    }

    fn evaluate(&mut self, query: usize, at: u64) -> Arc<QueryOutcome> {
        let key = key(&query.to_string());
        let outcome = outcome(
            &key,
            &self.reference.result(query, at),
            &self.reference.cells(query, at),
        );
        self.hub.learn(&key, at, &outcome, &self.ring, LIVE);
        outcome
    }

    fn step(&mut self, number: Number, ago: u64) {
        self.catch_up();
        let at = self.now().saturating_sub(ago);
        let (_, from) = self.hub.due(number);
        // The node always takes a view that includes the change.
        if at < from {
            return;
        }
        let (due, _) = self.hub.due(number);
        let mut outcomes = BTreeMap::new();
        for key in due {
            let query = key.name.parse().unwrap();
            outcomes.insert(key, self.evaluate(query, at));
        }
        let changes = self.hub.changes(number, &outcomes);
        self.hub.settle(number, at, Revision(at), &outcomes);
        let (model, as_of) = self.models.get_mut(&number).unwrap();
        for changed in changes {
            let json = changed.outcome.result.as_ref().unwrap();
            let text = String::from_utf8(json.to_vec()).unwrap();
            assert_ne!(model.get(&changed.id), Some(&text), "sent twice");
            model.insert(changed.id, text);
        }
        assert!(*as_of <= at, "the client went back in time");
        *as_of = at;
        for (id, shown) in model {
            let query = id.parse().unwrap();
            assert_eq!(shown, &self.reference.result(query, at), "{id} at {at}");
        }
    }

    fn same(&mut self, number: Number) {
        self.catch_up();
        let Some(Revision(to)) = self.hub.same(number) else {
            return;
        };
        let (model, as_of) = self.models.get_mut(&number).unwrap();
        assert!(*as_of <= to, "the client went back in time");
        *as_of = to;
        for (id, shown) in model {
            let query = id.parse().unwrap();
            assert_eq!(shown, &self.reference.result(query, to), "{id} at {to}");
        }
    }

    fn come_back(&mut self, number: Number) {
        self.catch_up();
        let now = self.now();
        let (model, as_of) = self.models.get_mut(&number).unwrap();
        *as_of = now;
        let names = self.hub.watches[&number].names.keys();
        let asks = names.map(|id| WatchedQuery {
            has: model
                .get(id)
                .map(|shown| outcome(&key(id), shown, &[]).etag),
            ..ask(id, id)
        });
        let asks: Vec<WatchedQuery> = asks.collect();
        self.hub.close(number);
        self.hub.open(number, &asks, Revision(now)).unwrap();
    }

    fn run(&mut self, one: Move) {
        match one {
            Move::Write(cells) => {
                self.reference.history.push(cells.clone());
                self.ring.note(written(self.now(), &cells));
            }
            Move::Forget => self.ring.reset(self.now()),
            Move::Step(number, ago) => self.step(number.into(), ago),
            Move::Call(query, ago) => {
                let at = self.now().saturating_sub(ago);
                self.evaluate(query, at);
            }
            Move::Evict(query) => self.hub.forget(&key(&query.to_string())),
            Move::Add(number, query) => {
                let id = query.to_string();
                let _ = self.hub.change(number.into(), &[], &[ask(&id, &id)]);
            }
            Move::Remove(number, query) => {
                let id: Arc<str> = query.to_string().into();
                let number = number.into();
                if self
                    .hub
                    .change(number, std::slice::from_ref(&id), &[])
                    .is_ok()
                {
                    let (model, _) = self.models.get_mut(&number).unwrap();
                    model.remove(&id);
                }
            }
            Move::CatchUp => self.catch_up(),
            Move::Same(number) => self.same(number.into()),
            Move::Return(number) => self.come_back(number.into()),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]
    /// For any order of writes, updates, evictions and calls: after an update, the client shows
    /// every query as of that update's position; nothing is sent twice; and once nothing is due,
    /// the client shows the latest state.
    #[test]
    fn every_update_shows_one_state(moves in prop::collection::vec(moves(), 1..60)) {
        let bounds = Bounds { watches: 2, queries: 4, bytes: 1 << 20 };
        let mut walk = Walk {
            hub: Hub::new(bounds, 0, Revision(0)),
            ring: Ring::new(400, 0),
            reference: Model { history: Vec::new() },
            models: BTreeMap::from([(1, Default::default()), (2, Default::default())]),
        };
        walk.hub.open(1, &[ask("0", "0"), ask("1", "1")], Revision(0)).unwrap();
        walk.hub.open(2, &[ask("1", "1"), ask("3", "3")], Revision(0)).unwrap();
        for one in moves {
            walk.run(one);
        }
        for number in [1, 2] {
            walk.step(number, 0);
            prop_assert!(!walk.hub.has_update(number));
            let names = walk.hub.size(number).unwrap();
            prop_assert_eq!(walk.models[&number].0.len(), names);
        }
        walk.hub.close(1);
        walk.hub.close(2);
        prop_assert!(walk.hub.read_sets.is_empty() && walk.hub.untracked.is_empty());
        prop_assert_eq!(walk.hub.bytes(), 0);
    }
}
