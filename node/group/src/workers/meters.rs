//! Each partition's recent calls, errors, worker time and open watches on this node, and the quotas on them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::{
    actions,
    errors::{self, ErrorKind},
    partitions::MAX_PER_GROUP,
    wire::{self, Problem},
};
use flower_engine::partition::Partition;
use flower_runtime::{env::Clock, net::token_bucket::TokenBucket};
use parking_lot::Mutex;

use crate::metrics::{Activity, QuotaKind};

/// Rates are averages over this time.
const WINDOW_MS: u64 = 60_000;
/// Calls may name partitions that do not exist. Beyond this many, only partitions with a quota or a
/// watch get a meter.
const MAX_METERS: usize = MAX_PER_GROUP as usize + 1_000;

/// The meters of the partitions that have been active lately. Cheap to clone.
#[derive(Clone)]
pub struct Meters(Arc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    meters: BTreeMap<Box<str>, Meter>,
    /// The number of the current window.
    window: u64,
    /// Refusals since startup, by [`QuotaKind`].
    refusals: [u64; 3],
}

#[derive(Default)]
struct Meter {
    current: Counts,
    previous: Counts,
    watches: u64,
    /// The rate limit, and its token bucket.
    bucket: Option<(u64, TokenBucket)>,
}

/// The events of one window.
#[derive(Default, Clone, Copy, PartialEq)]
struct Counts {
    calls: u64,
    /// Runs of timers and jobs, and evaluations for watches.
    runs: u64,
    /// Calls and runs that the application failed.
    errors: u64,
    /// Actions and endpoints that have ended, and the errors among them.
    actions: u64,
    action_errors: u64,
    worker_ns: u64,
    refusals: [u64; 3],
}

/// A partition's calls and runs in the last minute, and the errors among them.
#[derive(Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Outcomes {
    /// Queries, mutations and actions.
    pub calls: f64,
    /// Those of them that failed.
    pub errors: f64,
    /// The calls that ran an action or an endpoint.
    pub actions: f64,
    /// Those of the actions that failed.
    pub action_errors: f64,
}

/// The errors that another version of the application may not have. Declared faults are results.
const APPLICATION_ERRORS: [&str; 11] = [
    wire::code::INTERNAL,
    wire::code::BUDGET,
    wire::code::TOO_LARGE,
    wire::code::INVALID_ARGS,
    wire::code::UNKNOWN_FUNCTION,
    wire::code::UNAUTHENTICATED,
    wire::code::FORBIDDEN,
    wire::code::UNIQUE_VIOLATION,
    wire::code::DERIVED_REJECTED,
    wire::code::DERIVED_CYCLE,
    wire::code::DERIVED_DEPTH,
];

/// The same for actions and endpoints alone. `status-` starts the code of an endpoint's 5xx response.
const ACTION_ERRORS: [&str; 6] = [
    actions::TIMED_OUT,
    actions::MISSING_VARIABLE,
    actions::DIFFERENT_ARGUMENTS,
    actions::INVALID_STEP,
    errors::ACTION_STATE_LOST.code,
    "status-",
];

/// Counts as an open watch until it is dropped.
pub struct WatchSlot(Meters, Partition);

impl Drop for WatchSlot {
    fn drop(&mut self) {
        if let Some(meter) = self.0.0.table.lock().meters.get_mut(self.1.name()) {
            meter.watches -= 1;
        }
    }
}

impl Table {
    /// Starts a new window if one is due, and forgets idle partitions.
    fn advance(&mut self, now_ms: u64) {
        let passed = (now_ms / WINDOW_MS).saturating_sub(self.window);
        if passed == 0 {
            return;
        }
        self.window += passed;
        self.meters.retain(|_, meter| {
            let ended = std::mem::take(&mut meter.current);
            meter.previous = if passed == 1 { ended } else { meter.current };
            meter.watches > 0 || meter.previous != Counts::default()
        });
    }

    /// Runs `change` on a partition's meter, or on a throwaway one if the table is full and the
    /// meter is not `required`.
    fn update<T>(&mut self, name: &str, required: bool, change: impl FnOnce(&mut Meter) -> T) -> T {
        if let Some(meter) = self.meters.get_mut(name) {
            return change(meter);
        }
        match required || self.meters.len() < MAX_METERS {
            true => change(self.meters.entry(name.into()).or_default()),
            false => change(&mut Meter::default()),
        }
    }

    fn refuse(&mut self, name: &str, kind: QuotaKind) {
        self.refusals[kind as usize] += 1;
        self.update(name, true, |m| m.current.refusals[kind as usize] += 1);
    }
}

impl Meter {
    fn admit(&mut self, limit: Option<u64>, now_ms: u64) -> bool {
        if let Some(limit) = limit {
            self.bucket.take_if(|(rate, _)| *rate != limit);
            let (_, bucket) = (self.bucket).get_or_insert_with(|| (limit, TokenBucket::new(limit)));
            if bucket.admit(now_ms).is_err() {
                return false;
            }
        }
        self.current.calls += 1;
        true
    }

    /// A count over the last [`WINDOW_MS`]. The previous window counts by its share of that time.
    fn recent(&self, now_ms: u64, count: &dyn Fn(&Counts) -> u64) -> f64 {
        let share = 1.0 - (now_ms % WINDOW_MS) as f64 / WINDOW_MS as f64;
        count(&self.current) as f64 + count(&self.previous) as f64 * share
    }

    fn activity(&self, now_ms: u64) -> Activity {
        let rate = |count: &dyn Fn(&Counts) -> u64| {
            self.recent(now_ms, count) * 1_000.0 / WINDOW_MS as f64
        };
        Activity {
            calls_per_second: rate(&|counts| counts.calls),
            cpu_cores: rate(&|counts| counts.worker_ns) / 1e9,
            watches: self.watches,
            refusals_per_second: [0, 1, 2].map(|kind| rate(&|counts| counts.refusals[kind])),
        }
    }
}

impl Meters {
    /// Has measured nothing yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let table = Mutex::default();
        Self(Arc::new(Inner { clock, table }))
    }

    fn with<T>(&self, act: impl FnOnce(&mut Table, u64) -> T) -> T {
        let now_ms = self.0.clock.mono().ms();
        let mut table = self.0.table.lock();
        table.advance(now_ms);
        // Another thread may have begun the next window since the clock was read.
        let now_ms = now_ms.max(table.window * WINDOW_MS);
        act(&mut table, now_ms)
    }

    /// Counts a call, unless it exceeds `limit` calls per second.
    pub fn call(&self, partition: &str, limit: Option<u64>) -> Result<(), Box<Problem>> {
        let admitted = self.with(|table, now_ms| {
            let admitted = table.update(partition, limit.is_some(), |m| m.admit(limit, now_ms));
            if !admitted {
                table.refuse(partition, QuotaKind::Calls);
            }
            admitted
        });
        match limit.filter(|_| !admitted) {
            None => Ok(()),
            Some(limit) => Err(exceeded(
                errors::CALL_QUOTA_EXCEEDED,
                format!("partition '{partition}' is limited to {limit} calls per second; retry"),
            )),
        }
    }

    /// Counts a watch, unless `limit` are open.
    pub fn watch(
        &self,
        partition: &Partition,
        limit: Option<u64>,
    ) -> Result<WatchSlot, Box<Problem>> {
        let name = partition.name();
        self.with(|table, _| {
            let open = table.update(name, true, |meter| meter.watches);
            if let Some(limit) = limit.filter(|limit| open >= *limit) {
                table.refuse(name, QuotaKind::Watches);
                return Err(exceeded(
                    errors::WATCH_QUOTA_EXCEEDED,
                    format!("partition '{name}' is limited to {limit} open watches; close one"),
                ));
            }
            table.update(name, true, |meter| meter.watches += 1);
            Ok(WatchSlot(self.clone(), partition.clone()))
        })
    }

    /// Adds time that a worker has spent on a partition.
    pub fn charge(&self, partition: &str, time: Duration) {
        let ns = time.as_nanos() as u64;
        self.with(|table, _| table.update(partition, false, |m| m.current.worker_ns += ns));
    }

    /// Counts the failure of an admitted call, if the application is to blame.
    pub fn failed(&self, partition: &str, problem: &Problem) {
        if APPLICATION_ERRORS.contains(&&*problem.code) {
            self.with(|table, _| table.update(partition, false, |m| m.current.errors += 1));
        }
    }

    /// Counts a timer run or an evaluation for watches, with its error if it failed.
    pub fn ran(&self, partition: &str, problem: Option<&Problem>) {
        self.with(|table, _| table.update(partition, false, |m| m.current.runs += 1));
        if let Some(problem) = problem {
            self.failed(partition, problem);
        }
    }

    /// Counts the end of an action or an endpoint. Unless it is a job, its call has been counted.
    pub fn action_ended(&self, partition: &str, is_job: bool, problem: Option<&Problem>) {
        let is_error = problem.is_some_and(|Problem { code, .. }| {
            APPLICATION_ERRORS.contains(&&**code)
                || ACTION_ERRORS.iter().any(|start| code.starts_with(start))
        });
        self.with(|table, _| {
            table.update(partition, false, |Meter { current, .. }| {
                current.runs += u64::from(is_job);
                current.errors += u64::from(is_error);
                current.actions += 1;
                current.action_errors += u64::from(is_error);
            });
        });
    }

    /// The recent calls and errors of a partition.
    pub fn outcomes(&self, partition: &str) -> Outcomes {
        let of = |meter: &Meter, now_ms| Outcomes {
            calls: meter.recent(now_ms, &|counts| counts.calls + counts.runs),
            errors: meter.recent(now_ms, &|counts| counts.errors),
            actions: meter.recent(now_ms, &|counts| counts.actions),
            action_errors: meter.recent(now_ms, &|counts| counts.action_errors),
        };
        self.with(|table, now_ms| {
            table
                .meters
                .get(partition)
                .map(|m| of(m, now_ms))
                .unwrap_or_default()
        })
    }

    /// Counts a write that exceeded the storage quota.
    pub(crate) fn write_refused(&self, partition: &str) {
        self.with(|table, _| table.refuse(partition, QuotaKind::Storage));
    }

    /// The activity of the partitions that have had any lately, by name.
    pub fn activity(&self) -> BTreeMap<String, Activity> {
        self.with(|table, now_ms| {
            let all = table.meters.iter();
            all.map(|(name, meter)| (name.to_string(), meter.activity(now_ms)))
                .collect()
        })
    }

    /// Calls `visit` with each entry of [`Self::activity`].
    pub fn visit(&self, mut visit: impl FnMut(&str, Activity)) {
        self.with(|table, now_ms| {
            for (name, meter) in &table.meters {
                visit(name, meter.activity(now_ms));
            }
        });
    }

    /// The load of a partition.
    pub fn activity_of(&self, partition: &str) -> Activity {
        let activity =
            |table: &mut Table, now_ms| Some(table.meters.get(partition)?.activity(now_ms));
        self.with(activity).unwrap_or_default()
    }

    /// Refusals since startup, by [`QuotaKind`].
    pub fn refusals(&self) -> [u64; 3] {
        self.0.table.lock().refusals
    }
}

fn exceeded(kind: ErrorKind, advice: String) -> Box<Problem> {
    let detail = format!(
        "{advice}, or raise the quota in its FlowerPartition or with `flower partition quota`"
    );
    Box::new(kind.problem(detail).retryable())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use super::*;
    use flower_runtime::env::{Fut, Mono};

    #[derive(Default)]
    struct ManualClock(AtomicU64);

    impl Clock for ManualClock {
        fn wall_ms(&self) -> u64 {
            0
        }
        fn mono(&self) -> Mono {
            Mono(Duration::from_millis(self.0.load(Relaxed)))
        }
        fn sleep_until(&self, _: Mono) -> Fut<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    fn start() -> (Arc<ManualClock>, Meters) {
        let clock = Arc::new(ManualClock::default());
        (clock.clone(), Meters::new(clock))
    }

    #[test]
    fn a_partition_gets_its_rate_after_a_burst_of_one_second() {
        let (clock, meters) = start();
        let admitted = |name, limit| (0..50).filter(|_| meters.call(name, limit).is_ok()).count();
        assert_eq!(admitted("a", Some(10)), 10);
        assert_eq!(admitted("b", Some(10)), 10);
        assert_eq!(admitted("a", None), 50, "an administrator's calls");
        clock.0.store(500, Relaxed);
        assert_eq!(admitted("a", Some(10)), 5);
        assert_eq!(admitted("a", Some(20)), 20, "a new quota");
        assert_eq!(meters.refusals(), [0, 40 + 40 + 45 + 30, 0]);
    }

    #[test]
    fn rates_fade_and_only_open_watches_keep_a_meter() {
        let (clock, meters) = start();
        (0..120).for_each(|_| meters.call("a", None).unwrap());
        meters.charge("a", Duration::from_secs(30));
        let b = Partition::new("b").unwrap();
        let slot = meters.watch(&b, Some(1)).unwrap();
        for (ms, calls, cpu) in [(59_000, 2.0, 0.5), (90_000, 1.0, 0.25)] {
            clock.0.store(ms, Relaxed);
            let a = meters.activity()["a"];
            assert_eq!((a.calls_per_second, a.cpu_cores), (calls, cpu));
        }
        clock.0.store(600_000, Relaxed);
        assert_eq!(Vec::from_iter(meters.activity().into_keys()), ["b"]);
        assert!(meters.watch(&b, Some(1)).is_err());
        drop(slot);
        assert!(meters.watch(&b, Some(1)).is_ok());
    }

    #[test]
    fn only_the_application_s_own_errors_count() {
        let (clock, meters) = start();
        for code in [
            "internal",
            "invalid-args",
            "fault:sold-out",
            "overloaded",
            "no-quorum",
        ] {
            meters.call("a", None).unwrap();
            meters.failed("a", &Problem::new(400, code, "", ""));
        }
        meters.ran("a", Some(&Problem::new(422, "budget", "", "")));
        for (ms, calls, errors) in [(0, 6.0, 3.0), (90_000, 3.0, 1.5), (120_000, 0.0, 0.0)] {
            clock.0.store(ms, Relaxed);
            let found = meters.outcomes("a");
            assert_eq!((found.calls, found.errors), (calls, errors));
        }
    }

    #[test]
    fn a_full_table_still_enforces_quotas() {
        let (_, meters) = start();
        (0..MAX_METERS + 10).for_each(|n| meters.call(&n.to_string(), None).unwrap());
        assert_eq!(meters.activity().len(), MAX_METERS);
        assert!(meters.call("a", Some(1)).is_ok() && meters.call("a", Some(1)).is_err());
    }
}
