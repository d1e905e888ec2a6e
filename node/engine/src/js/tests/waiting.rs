//! Actions that take turns in one isolate behave as if each had its own.

use flower_api::access::Caller;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{TestDb, database};
use crate::{
    Limits,
    js::{
        action::{Run, Start},
        heap::UNTRACKED,
    },
};

/// Changes module state, old blocks and new ones between its waits, and reports all of it.
const APP: &str = r#"
import { action } from "@flower/sdk";
let owner = "none", rows = Array.from({ length: 200 }, (_, id) => ({ id }));
const seen = new Map();
export const walk = action({}, async (ctx, { name, waits }) => {
  const before = owner, trail = [];
  owner = name;
  for (let n = 0; n < waits; n++) {
    rows = rows.slice(7).concat({ id: name.repeat(n) });
    seen.set(`${name} ${n}`, new Uint8Array(3000 * n));
    for (let i = 0; i < 300 * n; i++) { const cycle = {}; cycle.self = cycle; }
    console.log(name, n);
    await new Promise((resolve) => setTimeout(resolve, 1));
    trail.push([owner, seen.size, rows.length, rows.at(-1), crypto.randomUUID(), Math.random()]);
  }
  return { before, trail };
});
"#;

/// An action, with everything that it has produced.
struct Walker {
    run: Run,
    output: Vec<Value>,
    ended: bool,
}

impl Walker {
    fn new(db: &TestDb, number: u8, waits: u8) -> Self {
        let input = json!({ "name": format!("user {number}"), "waits": waits }).to_string();
        let start = Start {
            name: "walk",
            partition: "_",
            caller: &Caller::Service,
            input: &input,
            endpoint: false,
            variables: Default::default(),
            job: None,
            now_ms: 1,
            entropy: [number; 32],
        };
        Self {
            run: Run::new(&db.deployment.manifest, &Limits::default(), start).unwrap(),
            output: Vec::new(),
            ended: false,
        }
    }

    fn step(&mut self, db: &mut TestDb, capacity: u64) {
        let step = (db.isolate).take_turn(&mut self.run, capacity, &db.deadline);
        for request in &step.requests {
            (self.run).settle(request["id"].as_u64().unwrap(), Ok(Value::Null), 2);
        }
        let lines: Vec<_> = step.console.iter().map(|line| &line.text).collect();
        self.ended = step.outcome.is_some();
        let result = step.outcome.map(Result::unwrap);
        self.output.push(json!([step.requests, lines, result]));
    }
}

#[test]
fn a_waiting_action_is_not_replayed_if_there_is_room() {
    for (capacity, replays) in [(u64::MAX, false), (0, true)] {
        let mut db = database(APP);
        let [mut first, mut second] = [1, 2].map(|number| Walker::new(&db, number, 1));
        first.step(&mut db, capacity);
        second.step(&mut db, capacity);
        assert_eq!(db.isolate.waiting_bytes() == 0, replays);
        // Only a replay checks this hash.
        first.run.effects ^= 1;
        let step = (db.isolate).take_turn(&mut first.run, capacity, &db.deadline);
        assert_eq!(step.outcome.unwrap().is_err(), replays);
    }
}

#[test]
fn the_state_of_an_abandoned_action_is_freed() {
    let mut db = database(APP);
    let [mut first, mut second, mut third] = [1, 2, 3].map(|number| Walker::new(&db, number, 1));
    first.step(&mut db, u64::MAX);
    second.step(&mut db, u64::MAX);
    assert!(db.isolate.waiting_bytes() > 0);
    drop((first, second));
    third.step(&mut db, u64::MAX);
    assert_eq!(db.isolate.waiting_bytes(), 0);
}

#[test]
fn a_waiting_action_keeps_only_what_it_has_changed() {
    let source = APP.replace("length: 200 }", "length: 20_000 }").replace(
        "owner = name;",
        "for (let i = 0; i < rows.length; i += 100) rows[i].id++;
         await new Promise((resolve) => setTimeout(resolve, 1));",
    );
    let mut db = database(&source);
    let [mut first, mut second] = [1, 2].map(|number| Walker::new(&db, number, 1));
    first.step(&mut db, u64::MAX);
    second.step(&mut db, u64::MAX);
    let bytes = db.isolate.waiting_bytes();
    assert!((1..200_000).contains(&bytes), "{bytes}");
    db.isolate.free_waiting(1);
    assert_eq!(db.isolate.waiting_bytes(), 0);
}

#[test]
fn garbage_does_not_keep_a_waiting_action_from_fitting() {
    let source = APP.replace("length: 200 }", "length: 30_000 }").replace(
        "owner = name;",
        "for (let i = 0; i < 10; i++) { const cycle = [new Uint8Array(100_000)]; cycle.push(cycle); }
         await new Promise((resolve) => setTimeout(resolve, 1));",
    );
    let [ample, tight] = [u64::MAX, 500_000].map(|capacity| {
        let mut db = database(&source);
        let mut walkers = [1, 2].map(|number| Walker::new(&db, number, 1));
        (walkers.iter_mut()).for_each(|walker| walker.step(&mut db, capacity));
        db.isolate.waiting_bytes()
    });
    assert!(ample > 1_000_000 && tight > 0, "{ample} {tight}");
}

#[test]
fn an_action_without_its_events_goes_on_but_is_never_replayed() {
    let (mut db, mut other) = (database(APP), database(APP));
    let [mut forgetful, mut expected] = [1, 1].map(|number| Walker::new(&db, number, 3));
    for _ in 0..3 {
        forgetful.step(&mut db, 0);
        forgetful.run.forget_events();
        expected.step(&mut other, 0);
    }
    assert_eq!(forgetful.output, expected.output);
    let step = (other.isolate).take_turn(&mut forgetful.run, 0, &other.deadline);
    assert!(step.requests.is_empty() && step.outcome.unwrap().is_err());
}

#[test]
fn only_an_action_that_cannot_be_replayed_gets_new_gas_for_each_step() {
    let source = APP.replace(
        "console.log(name, n);",
        "for (let i = 0; i < 500_000; i++);",
    );
    for forgets in [false, true] {
        let mut db = database(&source);
        let mut walker = Walker::new(&db, 1, 4);
        let gas = [(); 4].map(|()| {
            walker.step(&mut db, 0);
            if forgets {
                walker.run.forget_events();
            }
            db.isolate.gas()
        });
        assert_eq!(gas[3] < 2 * gas[0], forgets, "{gas:?}");
    }
}

#[test]
fn an_action_that_has_run_elsewhere_does_not_resume_its_old_state() {
    let mut dbs = [(); 3].map(|()| database(APP));
    let [mut moving, mut expected] = [1, 1].map(|number| Walker::new(&dbs[0], number, 5));
    for turn in 0..6 {
        moving.step(&mut dbs[turn % 2], u64::MAX);
        expected.step(&mut dbs[2], u64::MAX);
    }
    assert!(moving.ended);
    assert_eq!(moving.output, expected.output);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn interleaved_actions_give_the_results_of_separate_ones(
        turns in prop::collection::vec(0..4_usize, 40),
        capacity in prop_oneof![Just(u64::MAX), 0..2_000_000_u64],
        untracked: bool,
    ) {
        UNTRACKED.set(untracked);
        let mut shared = database(APP);
        let mut walkers = [0, 1, 2, 3].map(|number| Walker::new(&shared, number, 6));
        for turn in turns.into_iter().chain((0..28).map(|turn| turn % 4)) {
            if !walkers[turn].ended {
                walkers[turn].step(&mut shared, capacity);
                prop_assert!(shared.isolate.waiting_bytes() <= capacity);
            }
        }
        for (number, walker) in (0..).zip(walkers) {
            let mut own = database(APP);
            let mut alone = Walker::new(&own, number, 6);
            while !alone.ended {
                alone.step(&mut own, 0);
            }
            prop_assert_eq!(walker.output, alone.output);
        }
        let meter = shared.isolate.meter_handle();
        drop(shared);
        prop_assert_eq!(meter.heap(), 0);
    }
}
