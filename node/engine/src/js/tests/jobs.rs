//! Timers, cron schedules and queues, with a manual clock.

use flower_api::jobs::{Filter, Selection};
use serde_json::json;

use super::*;
use crate::{
    Space, deploy,
    jobs::{self, Command, Due},
    js::Origin,
};

const HEAD: &str =
    "import { cron, derived, fault, mutation, query, queue, t, table, timer } from '@flower/sdk';
    table('log', { n: t.int() }, { indexes: { byN: ['n'] } });
    export const log = query((db) => db.log.all().map((row) => row.n));";
const JOBS: &str = "
    const ring = timer('ring', { args: { n: t.int() }, attempts: 3, backoffMs: 100 }, (tx, { n }) => {
      tx.log.insert({ n });
      if (n < 0) throw new Error('negative');
    });
    export const mail = queue('mail', { body: { n: t.json() }, attempts: 2, leaseMs: 50, backoffMs: 20 });
    const call = (db, [name, method, ...args]) => ({ ring, mail })[name][method](db, ...args);
    export const run = mutation((tx, args) => call(tx, args.call));
    export const read = query((db, args) => call(db, args.call));
    export const swallow = mutation((tx, { lease }) => {
      tx.log.insert({ n: 0 });
      try { mail.ack(tx, lease); } catch {}
    });";

fn app(declarations: &str) -> TestDb {
    let mut db = database(HEAD);
    db.deploy_jobs(declarations).unwrap();
    db
}

#[test]
fn a_mistyped_schedule_is_refused_unless_it_is_stored() {
    let source = format!("{HEAD} cron('odd', {{ schedule: '0 0 5, * *' }}, () => {{}});");
    let load = |origin| crate::js::inspect(&source, &Limits::default(), &Deadline::never(), origin);
    let refusal = load(Origin::New).err().unwrap().to_string();
    assert!(refusal.contains("would run as '0 0 5 * *'"), "{refusal}");
    assert!(load(Origin::Stored).is_ok());
}

impl TestDb {
    fn deploy_jobs(&mut self, declarations: &str) -> Result<Vec<String>, String> {
        let (source, limits) = (format!("{HEAD}{declarations}"), Limits::default());
        let manifest = inspect(&source, &limits, &self.deadline).map_err(|e| e.to_string())?;
        self.revision += 1;
        let planned =
            deploy::plan_deployment(&self.view, &source, manifest, None, Revision(self.revision));
        let planned = planned.map_err(|e| e.to_string())?;
        self.view.apply(&planned.patch);
        self.deployment = deploy::current(&self.view).unwrap().unwrap();
        self.isolate = Isolate::new(self.deployment.clone(), &limits).unwrap();
        Ok(planned.changes)
    }

    fn job(&mut self, call: Value) -> Value {
        self.mutate("run", json!({ "call": call }))
    }

    fn claim(&mut self) -> Value {
        self.job(json!(["mail", "claim"]))[0].clone()
    }

    fn due(&self, name: &str) -> Vec<Due> {
        let mut all = Vec::new();
        let visit = |due| {
            all.push(due);
            true
        };
        jobs::upcoming(&self.view, &self.deployment, name, visit).unwrap();
        all
    }

    /// Whether the handler ran and committed. A failure is recorded, as the node does.
    fn fire(&mut self, due: &Due) -> bool {
        self.revision += 1;
        let (view, stamp) = (Arc::new(self.view.clone()), self.stamp());
        match self.isolate.fire(due, view, stamp, &self.deadline) {
            Ok(done) => {
                self.view.apply(&done.patch.seal());
                done.changed.count == 1
            }
            Err(error) => {
                let fail = Command::Fail(due.clone(), error.to_string());
                assert_eq!([self.command(&fail), self.command(&fail)], [1, 0]);
                false
            }
        }
    }

    /// Advances the clock to the next job and fires it. Returns the time that passed.
    fn fire_next(&mut self, name: &str) -> u64 {
        let due = self.due(name).remove(0);
        let wait = due.at.saturating_sub(self.now_ms);
        self.now_ms += wait;
        self.fire(&due);
        wait
    }

    fn command(&mut self, command: &Command) -> u64 {
        self.revision += 1;
        let view = Arc::new(self.view.clone());
        let done = jobs::execute(view, self.deployment.clone(), command, self.stamp()).unwrap();
        self.view.apply(&done.patch.seal());
        done.changed.count
    }

    fn pending_and_failed(&self, name: &str) -> (u64, u64) {
        let all = jobs::summaries(&self.view, &self.deployment, self.now_ms).unwrap();
        let found = all.iter().find(|one| one.name == name).unwrap();
        (found.pending, found.failed)
    }
}

fn select(name: &str, filter: Filter) -> Selection {
    Selection {
        name: name.into(),
        filter,
        after: None,
        limit: None,
    }
}

#[test]
fn a_timer_shares_no_module_state() {
    let mut w = app("
        let first;
        const ring = timer('ring', { args: { n: t.int() } }, (tx, { n }) => { tx.log.insert({ n: first ??= n }); });
        export const set = mutation((tx, { n }) => { first = 0; ring.set(tx, { n }); });
        export const peek = query(() => first ?? null);");
    for n in [1, 2] {
        w.mutate("set", json!({ "n": n }));
    }
    w.fire_next("ring");
    w.fire_next("ring");
    assert_eq!(w.query("peek", json!({})), Value::Null);
    assert_eq!(w.query("log", json!({})), json!([1, 2]));
}

#[test]
fn a_timer_fires_once_unless_replaced_or_cancelled() {
    let mut w = app(JOBS);
    w.job(json!(["ring", "set", {"n": 1}, {"key": "a", "afterMs": 10}]));
    w.job(json!(["ring", "set", {"n": 2}, {"key": "b", "afterMs": 10}]));
    let obsolete = w.due("ring");
    w.job(json!(["ring", "set", {"n": 3}, {"key": "a", "afterMs": 500}]));
    assert_eq!(w.job(json!(["ring", "cancel", "b"])), true);
    assert_eq!(w.job(json!(["ring", "cancel", "b"])), false);
    let id = w.job(json!(["ring", "set", {"n": 4}]));
    assert_eq!(w.job(json!(["ring", "cancel", id])), true);
    assert_eq!(w.pending_and_failed("ring"), (1, 0));
    let due = w.due("ring").remove(0);
    w.now_ms = due.at - 1;
    assert!(!obsolete.iter().chain([&due]).any(|due| w.fire(due)));
    w.now_ms += 1;
    assert_eq!([w.fire(&due), w.fire(&due)], [true, false]);
    assert_eq!(w.query("log", json!({})), json!([3]));
    assert_eq!(w.pending_and_failed("ring"), (0, 0));
}

#[test]
fn a_failing_timer_backs_off_and_parks() {
    let mut w = app(JOBS);
    w.job(json!(["ring", "set", {"n": -1}, {"key": "a", "at": 5}]));
    for _ in 0..2 {
        assert_eq!([(); 3].map(|()| w.fire_next("ring")), [0, 100, 200]);
        assert_eq!(
            (w.due("ring"), w.pending_and_failed("ring")),
            (vec![], (0, 1))
        );
        let parked = w.query("read", json!({"call": ["ring", "get", "a"]}));
        assert!(parked["error"].as_str().unwrap().contains("negative"));
        assert_eq!(
            w.command(&Command::Retry(select("ring", Filter::Failed))),
            1
        );
    }
    assert_eq!(w.query("log", json!({})), json!([]));
}

#[test]
fn due_times_follow_the_wall_clock_when_the_timestamp_is_ahead() {
    let mut w = app(JOBS);
    w.isolate.set_wall_clock(1_000);
    w.job(json!(["ring", "set", {"n": 1}, {"afterMs": 9.5}]));
    let due = w.due("ring").remove(0);
    assert_eq!((due.at, w.fire(&due)), (1_010, false));
}

#[test]
fn a_timer_can_set_itself_and_updates_derived_values() {
    let mut w = app("
        derived('runs', { n: t.int() }, t.int(), (db, key) => db.log.byN.range(key).count(), { materialize: 'always' });
        const again = timer('again', {}, (tx) => { tx.log.insert({ n: 1 }); again.set(tx, {}, { key: 'k', afterMs: 7 }); });
        export const start = mutation((tx) => { again.set(tx, {}, { key: 'k' }); return tx.runs.get({ n: 1 }); });");
    for count in [0, 3, 6] {
        assert_eq!(w.mutate("start", json!({})), count);
        assert_eq!([(); 3].map(|()| w.fire_next("again")), [0, 7, 7]);
    }
    assert_eq!(w.pending_and_failed("again"), (1, 0));
}

#[test]
fn cron_collapses_missed_runs_and_survives_failures() {
    let cron = |schedule: &str, body: &str| {
        format!(
            "cron('c', {{ schedule: '{schedule}', backoffMs: 25000 }}, (tx, run) => {{ {body} }});"
        )
    };
    let mut w = app(&cron("* * * * *", "tx.log.insert({ n: run.scheduledAt })"));
    w.now_ms = 1;
    w.fire_next("c");
    assert!(crate::admin::import::is_empty(&w.view).unwrap());
    w.now_ms = 590_000;
    assert_eq!([(); 2].map(|()| w.fire_next("c")), [0, 10_000]);
    assert_eq!(w.query("log", json!({})), json!([60_000, 600_000]));

    w.deploy_jobs(&cron("* * * * *", "throw fault('no')"))
        .unwrap();
    assert_eq!(
        [(); 4].map(|()| w.fire_next("c")),
        [60_000, 25_000, 35_000, 25_000]
    );
    assert_eq!(w.pending_and_failed("c"), (1, 1));
    w.deploy_jobs(&cron("0 * * * *", "")).unwrap();
    w.fire_next("c");
    assert_eq!(
        (w.due("c")[0].at, w.pending_and_failed("c")),
        (3_600_000, (1, 0))
    );
}

#[test]
fn a_stale_lease_rejects_the_whole_mutation() {
    let mut w = app(JOBS);
    let stale = |w: &mut TestDb, message: &Value| {
        for name in ["mail.ack", "mail.extend", "mail.release", "swallow"] {
            let problem = w.fails(name, json!({"lease": message["lease"]}));
            assert_eq!((problem.status, &*problem.code), (409, "stale-lease"));
        }
    };
    w.job(json!(["mail", "send", {"n": 1}]));
    let first = w.claim();
    w.mutate(
        "mail.extend",
        json!({"lease": first["lease"], "leaseMs": 500}),
    );
    w.now_ms += 498;
    assert_eq!(w.claim(), Value::Null);
    stale(&mut w, &first);
    let second = w.claim();
    assert!(second["lease"]["token"].as_u64() > first["lease"]["token"].as_u64());
    stale(&mut w, &first);
    assert_eq!(
        w.job(json!(["mail", "ack", second["lease"]])),
        json!({"n": 1})
    );
    stale(&mut w, &second);
    assert_eq!(w.pending_and_failed("mail"), (0, 0));
}

#[test]
fn messages_are_delayed_deduplicated_and_dead_lettered() {
    let mut w = app(JOBS);
    let id = w.job(json!(["mail", "send", {"n": 1}, {"key": "k", "afterMs": 20}]));
    assert_eq!(w.job(json!(["mail", "send", {"n": 2}, {"key": "k"}])), id);
    assert!(!w.query_raw("mail.next", "").unwrap().reads.clock);
    for attempt in 1..=2 {
        assert_eq!(w.claim(), Value::Null);
        w.now_ms += 20;
        let message = w.claim();
        assert_eq!(
            json!([message["body"], message["attempt"]]),
            json!([{"n": 1}, attempt])
        );
        w.mutate(
            "mail.release",
            json!({"lease": message["lease"], "error": "bounced"}),
        );
    }
    assert_eq!(w.pending_and_failed("mail"), (0, 1));
    assert_eq!(w.query("mail.next", json!({})), Value::Null);

    // Abandoned leases use up the attempts too, and the dead letter blocks nothing.
    w.command(&Command::Retry(select("mail", Filter::Key("k".into()))));
    for _ in 0..2 {
        assert_eq!(w.claim()["id"], id);
        w.now_ms += 50;
    }
    let other = w.job(json!(["mail", "send", {"n": 3}]));
    assert_eq!(
        (w.claim()["id"].clone(), w.pending_and_failed("mail")),
        (other, (1, 1))
    );
}

#[test]
fn consecutive_mutations_do_not_conflict_on_the_counters() {
    let mut w = app(JOBS);
    let [first, second] = [(); 2].map(|()| {
        w.mutate_raw("run", r#"{"call":["ring","set",{"n":1}]}"#)
            .unwrap()
    });
    assert!(!second.reads.touched_by(&first.patch.unwrap().seal()));
}

#[test]
fn a_deployment_cannot_orphan_jobs() {
    let mut w = app("");
    assert_eq!(
        w.deploy_jobs(JOBS).unwrap()[..2],
        ["adds queue mail", "adds timer ring"]
    );
    w.job(json!(["ring", "set", {"n": 1}]));
    for (source, expected) in [
        ("", "flower timers cancel ring --all"),
        ("queue('ring');", "timer ring cannot be removed"),
        (
            "timer('ring', { args: { n: t.text() } }, () => {});",
            "timer ring has rows that do not match",
        ),
    ] {
        let error = w.deploy_jobs(source).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(deploy::sweep(&w.view, 100).unwrap(), None);
    assert_eq!(w.command(&Command::Cancel(select("ring", Filter::All))), 1);
    w.deploy_jobs("").unwrap();
    assert!(
        w.view
            .entries()
            .all(|(space, key, _)| space == Space::Deploy || key == "active" || key == "previous")
    );
}

#[test]
fn invalid_declarations_are_rejected() {
    let mut w = app("");
    for (source, expected) in [
        (
            "cron('c', { schedule: '61 * * * *' }, () => {})",
            "invalid schedule",
        ),
        ("cron('c', { schedule: '' }, () => {})", "invalid schedule"),
        (
            "cron('c', { schedule: '*/0 é * * *' }, () => {})",
            "invalid schedule",
        ),
        (
            "cron('c', { schedule: '0 0 30 2 *' }, () => {})",
            "matches no date",
        ),
        (
            "cron('c', { schedule: '@daily', timeZone: 'Mars' }, () => {})",
            "unknown time zone",
        ),
        (
            "cron('c', '* * * * *', () => {})",
            "expected cron(name, { schedule",
        ),
        ("timer('a', {}, async () => {})", "is async"),
        (
            "timer('a', { retries: 1 }, () => {})",
            "unknown option 'retries'",
        ),
        ("timer('a', {}, () => {}); queue('a')", "declared twice"),
        ("queue('a b')", "not a valid name"),
        ("queue('a', {}, () => {})", "expected queue("),
        ("queue('a', { leaseMs: 0 })", "leaseMs must be an integer"),
        ("queue('a', { body: t.json() })", "object of types"),
        ("queue('a', { body: { id: t.id('none') } })", "not declared"),
        (
            "for (let n = 0; n < 65; n++) queue('q' + n)",
            "the limit is 64",
        ),
    ] {
        let error = w.deploy_jobs(source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn invalid_calls_are_rejected() {
    let mut w = app(JOBS);
    let deep = (0..64).fold(json!(1), |inner, _| json!([inner]));
    let set = |options: Value| json!(["ring", "set", {"n": 1}, options]);
    for (call, expected) in [
        (
            json!(["ring", "set", {"n": "1"}]),
            "ring.set: invalid payload: /n",
        ),
        (set(json!({"delay": 1})), "unknown option 'delay'"),
        (set(json!(5)), "must be an object"),
        (set(json!({"at": 1, "afterMs": 1})), "not both"),
        (set(json!({"at": "2030-01-01"})), "milliseconds"),
        (set(json!({"afterMs": 1e15})), "year 9000"),
        (set(json!({"key": "k".repeat(257)})), "256 bytes"),
        (json!(["ring", "cancel"]), "the key must be"),
        (
            json!(["mail", "send", {"n": "x".repeat(65_536)}]),
            "the limit is 65536",
        ),
        (json!(["mail", "send", {"n": deep}]), "64 levels"),
        (json!(["mail", "claim", {"max": 101}]), "from 1 to 100"),
        (json!(["mail", "ack", "id"]), "expected the lease"),
    ] {
        let problem = w.fails("run", json!({ "call": call }));
        assert!(problem.detail.contains(expected), "{expected}: {problem}");
        let is_size = ["256 bytes", "the limit is 65536", "64 levels"].contains(&expected);
        assert_eq!(problem.status == 413, is_size, "{problem}");
    }
    let in_query = w.query_fails("read", json!({"call": ["mail", "claim"]}));
    assert!(in_query.detail.contains("a query cannot write"));
    assert_eq!(w.fails("__ring", json!({"n": 1})).code, "unknown-function");
}

#[test]
fn the_reservations_example_works() {
    let mut w = database(include_str!("../../../../../docs/examples/reservations.js"));
    let [id, _] = ["A", "B"].map(|seat| w.mutate("hold", json!({"seat": seat, "email": "e"})));
    w.mutate("pay", json!({ "id": id }));
    w.fire_next("expire");
    let claim = w.mutate("emails.claim", json!({}));
    w.mutate("emailSent", json!({"lease": claim["messages"][0]["lease"]}));
    let states = ["A", "B"].map(|seat| w.query("status", json!({ "seat": seat })));
    assert_eq!(states, ["confirmed", "free"]);
    w.fire_next("dailyTotal");
    let due = w.due("dailyTotal").remove(0);
    w.now_ms = due.at;
    assert!(w.fire(&due));
}

#[test]
fn a_replacement_is_delivered_after_the_leased_message() {
    let send = |w: &mut TestDb, n| {
        w.job(json!(["mail", "send", { "n": n }, { "key": "k", "replace": true }]))
    };
    for end in ["ack", "release", "expire"] {
        let mut w = app(JOBS);
        send(&mut w, 0);
        send(&mut w, 1);
        let old = w.claim();
        assert_eq!(old["body"]["n"], 1);
        send(&mut w, 2);
        let id = send(&mut w, 3);
        assert_ne!(id, old["id"]);
        assert_eq!(
            w.job(json!(["mail", "send", { "n": 4 }, { "key": "k" }])),
            id
        );
        assert_eq!(w.claim(), Value::Null, "the two never run together");
        assert_eq!(w.pending_and_failed("mail"), (2, 0));
        match end {
            "ack" => assert_eq!(w.job(json!(["mail", "ack", old["lease"]]))["n"], 1),
            "release" => drop(w.job(json!(["mail", "release", old["lease"]]))),
            _ => w.now_ms += 50,
        }
        let claimed = w.job(json!(["mail", "claim", { "max": 10 }]));
        assert_eq!(
            (&claimed[0]["id"], &claimed[0]["body"]["n"]),
            (&id, &json!(3))
        );
        assert_eq!(w.pending_and_failed("mail"), (1, 0), "{end}");
        send(&mut w, 5);
        assert_eq!(w.job(json!(["mail", "cancel", "k"])), true);
        assert_eq!(w.pending_and_failed("mail"), (0, 0));
    }
}
