//! Followers that log entries quickly but apply them slowly. All durations are simulated.

use std::{cell::Cell, rc::Rc, time::Duration};

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_runtime::env::ThreadId;
use flower_sim::{
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    stage::{Stage, hosts},
};
use serde_json::json;

const APP: &str = r#"
import { mutation, t, table } from "@flower/sdk";
table("rows", { key: t.int(), text: t.text(20000) }, { indexes: { byKey: ["key"] } });
export const put = mutation({ args: { key: t.int() } }, (tx, { key }) => {
  const text = Math.random().toString(36).slice(2, 10).padEnd(8, "x").repeat(2048);
  const row = tx.rows.byKey.range({ key }).first();
  if (row) tx.rows.patch(row.id, { text });
  else tx.rows.insert({ key, text });
});
"#;
const SECOND: Duration = Duration::from_secs(1);
/// A slow follower's time for one write: about twice the leader's.
const SLOW: Duration = Duration::from_millis(30);

/// A follower whose state thread is busy for some time after each write that it applies.
struct Applier {
    host: String,
    cost: Duration,
    revision: u64,
    busy_until: Duration,
}

/// What happened in a period.
#[derive(Debug, Default)]
struct Period {
    writes: u32,
    longest_pause: Duration,
    /// The longest time that a slow follower would have needed for its backlog.
    largest_backlog: Duration,
}

/// A group with a client that writes without a pause.
struct Run {
    stage: Stage,
    leader: String,
    appliers: Vec<Applier>,
    acknowledged: Rc<Cell<u32>>,
}

impl Run {
    fn start(seed: u64) -> Self {
        let limits = NodeLimits {
            snapshot_after_log_bytes: 64 << 20,
            checkpoint_bytes: 64 << 20,
            checkpoint_ms: 60_000,
            ..NodeLimits::default()
        };
        let mut stage = Stage::with(seed, limits);
        stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let (leader, report) = cluster.leader(&hosts()).await;
            let call = Deploy {
                fence: preconditions(&report),
                source: APP.into(),
                managed_by: None,
            };
            let deployed = requests::Deploy
                .send(cluster.admin(), &endpoint(&leader), &call)
                .await;
            deployed.expect("the application is deployed");
        });
        let acknowledged = Rc::new(Cell::new(0));
        let count = acknowledged.clone();
        let cluster = Cluster::new("writer", &stage.sim.audit);
        stage.sim.spawn("writer", async move {
            loop {
                let key = format!("key-{}", count.get());
                let args = json!({ "key": count.get() % 8 });
                cluster.write(&hosts(), "put", &key, &args).await;
                count.set(count.get() + 1);
            }
        });
        Self {
            leader: stage.leader(),
            stage,
            appliers: Vec::new(),
            acknowledged,
        }
    }

    fn revision(&self, host: &str) -> u64 {
        let consensus = self.stage.sim.registry.consensus(host);
        consensus.map_or(0, |consensus| consensus.view().revision().0)
    }

    fn slow_down(&mut self, host: &str, cost: Duration) {
        self.appliers.push(Applier {
            host: host.to_owned(),
            cost,
            revision: self.revision(host),
            busy_until: Duration::ZERO,
        });
    }

    fn pass(&mut self, duration: Duration) -> Period {
        let (begun, before) = (self.stage.sim.elapsed(), self.acknowledged.get());
        let (mut period, mut written_at) = (Period::default(), begun);
        let mut appliers = std::mem::take(&mut self.appliers);
        while self.stage.sim.elapsed() < begun + duration {
            self.stage.sim.step().unwrap();
            let now = self.stage.sim.elapsed();
            if self.acknowledged.get() > before + period.writes {
                period.writes = self.acknowledged.get() - before;
                written_at = now;
            }
            period.longest_pause = period.longest_pause.max(now - written_at);
            for applier in &mut appliers {
                let revision = self.revision(&applier.host);
                let applied = revision - std::mem::replace(&mut applier.revision, revision);
                applier.busy_until = applier.busy_until.max(now) + applier.cost * applied as u32;
                let controls = &self.stage.sim.places[&applier.host].controls;
                controls.stall_thread_until(ThreadId::State, applier.busy_until);
                let missing = self.revision(&self.leader).saturating_sub(revision);
                let backlog = applier.busy_until - now + applier.cost * missing as u32;
                period.largest_backlog = period.largest_backlog.max(backlog);
            }
        }
        self.appliers = appliers;
        period
    }

    fn held_seconds(&mut self) -> f64 {
        let leader = self.leader.clone();
        self.stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let held = cluster.metric(&leader, "flower_writes_held_seconds_total");
            held.await.expect("the leader has the metric")
        })
    }
}

#[test]
fn a_leader_slows_to_the_pace_of_a_slow_majority_until_it_recovers() {
    entropy::with_seed(1, || {
        let mut run = Run::start(1);
        let followers = run.stage.followers();
        run.slow_down(&followers[0], SLOW);
        run.slow_down(&followers[1], SLOW + SLOW / 20);
        let first = run.pass(25 * SECOND);
        let before = run.revision(&followers[0]);
        let steady = run.pass(15 * SECOND);
        let applied = (run.revision(&followers[0]) - before) as u32;
        // Without a limit, it would grow by a second every second.
        println!("{steady:?}");
        assert!(steady.largest_backlog < 4 * SECOND, "{steady:?}");
        // The followers stay busy. The leader writes less than that while their backlog shrinks.
        assert!(SLOW * applied > 12 * SECOND, "{applied} {steady:?}");
        let pause = first.longest_pause.max(steady.longest_pause);
        assert!(pause < 3 * SECOND, "{first:?} {steady:?}");
        // One healthy follower is enough.
        run.appliers.remove(0);
        run.pass(12 * SECOND);
        let held = run.held_seconds();
        assert!(held > 5.0, "{held}");
        run.pass(SECOND);
        assert_eq!(run.held_seconds(), held);
    });
}

#[test]
fn stuck_followers_slow_the_writes_only_for_a_while() {
    entropy::with_seed(2, || {
        let mut run = Run::start(2);
        run.pass(2 * SECOND);
        for host in run.stage.followers() {
            let controls = &run.stage.sim.places[&host].controls;
            controls.stall_thread_until(ThreadId::State, 3_600 * SECOND);
        }
        let slowed = run.pass(13 * SECOND);
        assert!(slowed.longest_pause < 3 * SECOND, "{slowed:?}");
        let held = run.held_seconds();
        assert!(held > 4.0, "{held}");
        assert!(run.pass(SECOND).writes > 0);
        assert_eq!(run.held_seconds(), held);
    });
}

#[test]
fn a_slow_follower_slows_neither_the_writes_nor_a_failover() {
    // Whichever of the two is elected.
    for slow in 0..2 {
        entropy::with_seed(3, move || {
            let mut run = Run::start(3);
            let followers = run.stage.followers();
            run.slow_down(&followers[slow], 10 * SLOW);
            let before = run.pass(5 * SECOND);
            assert!(before.largest_backlog > 30 * SECOND, "{before:?}");
            assert_eq!(run.held_seconds(), 0.0);
            run.stage.sim.crash(&run.leader, false);
            let after = run.pass(3 * SECOND);
            assert!(after.longest_pause < 2 * SECOND, "{after:?}");
            assert_eq!(run.stage.leader(), followers[1 - slow]);
        });
    }
}

#[test]
fn an_absent_follower_does_not_make_a_slow_one_a_majority() {
    entropy::with_seed(4, || {
        let mut run = Run::start(4);
        let followers = run.stage.followers();
        run.slow_down(&followers[0], 10 * SLOW);
        run.pass(SECOND);
        run.stage.sim.crash(&followers[1], false);
        let alone = run.pass(5 * SECOND);
        assert!(alone.largest_backlog > 30 * SECOND, "{alone:?}");
        run.stage.sim.start(&followers[1]);
        run.pass(4 * SECOND);
        assert_eq!(run.held_seconds(), 0.0);
    });
}
