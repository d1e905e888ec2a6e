//! Nodes with wrong clocks. They run in this process, so that each can have its own.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use flower_api::{
    backup::{BackupStatus, Store},
    report::Role,
};
use flower_group::users::tokens::Tokens;
use flower_runtime::{
    config::{BackupSettings, ServeSettings},
    env::{Clock, Env, Fut, Mono, RealClock},
};
use flower_store::RealDisk;
use serde_json::{Value, json};

use super::{
    backup::time,
    common, fails,
    support::{TestNode, group::form, quick, until},
};

const HOUR: i64 = 3_600_000;
const APP: &str = r#"
import { cron, mutation, t, table } from "@flower/sdk";
table("notes", { at: t.int() });
cron("often", { schedule: "0 0 * * *" }, () => {});
export const add = mutation({ args: {} }, (tx) => (tx.notes.insert({ at: tx.now }), tx.now));
"#;

struct WrongClock {
    real: RealClock,
    ahead_ms: AtomicI64,
}

impl Clock for WrongClock {
    fn wall_ms(&self) -> u64 {
        let ahead_ms = self.ahead_ms.load(SeqCst);
        self.real.wall_ms().saturating_add_signed(ahead_ms)
    }
    fn mono(&self) -> Mono {
        self.real.mono()
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        self.real.sleep_until(at)
    }
    fn stepped(&self, _: u64) -> Fut<'static, ()> {
        self.sleep_until(self.mono() + Duration::from_millis(100))
    }
}

struct Member {
    node: TestNode,
    clock: Arc<WrongClock>,
}

impl Member {
    async fn start(settings: ServeSettings) -> Self {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let mut env = Env::real(Arc::new(RealDisk::open(dir.path()).unwrap())).unwrap();
        let clock = Arc::new(WrongClock {
            real: RealClock::new(),
            ahead_ms: AtomicI64::new(0),
        });
        env.clock = clock.clone();
        let node = TestNode::start_in(env, dir, settings, Tokens::off()).await;
        Self { node, clock }
    }

    /// A group of one with its first snapshot.
    async fn backing_up(archive: &Path, schedule: &str) -> Self {
        let backup = BackupSettings {
            store: Store {
                url: url(archive),
                ..Store::default()
            },
            schedule: schedule.parse().unwrap(),
            drill_schedule: Some(schedule.parse().unwrap()),
            retention_ms: 7 * 24 * HOUR as u64,
            interval: Duration::from_millis(100),
        };
        let member = Self::start(ServeSettings {
            backup: Some(backup),
            ..quick()
        })
        .await;
        member.node.bootstrap(1).await.ok();
        member.node.http.deploy(APP).await.ok();
        member.archived().await;
        member
    }

    fn set_clock(&self, ahead_ms: i64) {
        self.clock.ahead_ms.store(ahead_ms, SeqCst);
    }

    /// Adds a row, and returns its `tx.now`.
    async fn add(&self) -> u64 {
        let added = self.node.http.mutate("add", "", json!({})).await;
        added.ok().as_u64().unwrap()
    }

    async fn status(&self, what: &str, fits: impl Fn(&BackupStatus) -> bool) -> BackupStatus {
        let mut status = BackupStatus::default();
        until(what, async || {
            status = self.node.http.report().await.backup.unwrap();
            fits(&status)
        })
        .await;
        status
    }

    async fn archived(&self) -> BackupStatus {
        self.status("everything is archived", |s| s.unarchived_ms == Some(0))
            .await
    }

    async fn metric(&self, name: &str) -> f64 {
        let body = self.node.http.admin_get("/metrics").await.body;
        let lines = std::str::from_utf8(&body).unwrap().lines();
        let mut values = lines.filter_map(|line| line.strip_prefix(name)?.rsplit(' ').next());
        values.next().map_or(0.0, |value| value.parse().unwrap())
    }

    fn run(&self, command: &[&str]) -> Value {
        let admin = format!("http://{}", self.node.http.admin);
        common::json(&[command, &["--admin-url", &admin]].concat())
    }

    fn next_cron_ms(&self) -> u64 {
        self.run(&["timers"])[0]["nextDueAt"].as_u64().unwrap_or(0)
    }
}

fn url(archive: &Path) -> String {
    format!("file://{}", archive.display())
}

/// The real time, which differs from that of any write before or after the call.
async fn instant() -> u64 {
    tokio::time::sleep(Duration::from_millis(5)).await;
    let now_ms = RealClock::new().wall_ms();
    tokio::time::sleep(Duration::from_millis(5)).await;
    now_ms
}

/// The rows that a restore finds at a time, or its error.
fn rows_at(archive: &Path, at_ms: u64) -> Result<u64, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("export").display().to_string();
    let (from, at) = (url(archive), time(at_ms));
    let (code, output, error) = common::run(&[
        "--output=json",
        "restore",
        "--from",
        &from,
        "--time",
        &at,
        "--export",
        &file,
    ]);
    match code {
        0 => Ok(serde_json::from_str::<Value>(&output).unwrap()["rows"]
            .as_u64()
            .unwrap()),
        _ => Err(output + &error),
    }
}

fn is_ambiguous(rows: Result<u64, String>) -> bool {
    rows.is_err_and(|why| why.contains("ambiguous"))
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_fast_clock_a_restore_is_exact_or_refused() {
    let dir = tempfile::tempdir().unwrap();
    let archive = dir.path();
    let member = Member::backing_up(archive, "0 0 29 2 *").await;
    member.add().await;
    let one = instant().await;
    member.add().await;
    let two = instant().await;
    assert_eq!(rows_at(archive, two), Ok(2));

    member.set_clock(2 * HOUR);
    let fast = member.add().await;
    member.archived().await;
    let during = instant().await;
    member.set_clock(0);
    for _ in 0..14 {
        assert!(member.add().await >= fast, "time goes back only on request");
    }
    member.archived().await;
    let frozen = instant().await;
    member.status("it warns", |s| !s.warnings.is_empty()).await;
    assert!(member.metric("flower_clock_commit_lead_seconds").await > 3_600.0);
    assert!(is_ambiguous(rows_at(archive, frozen)));

    assert!(member.run(&["clock", "reset"])["movedBackMs"].as_i64() > Some(HOUR));
    let reopened = |s: &BackupStatus| !s.warnings.iter().any(|why| why.contains(" on are "));
    member.status("times are trusted again", reopened).await;
    let seventeen = instant().await;
    assert!(member.add().await < fast);
    let eighteen = instant().await;
    member.add().await;
    member.archived().await;
    for (at_ms, rows) in [(one, 1), (two, 2), (seventeen, 17), (eighteen, 18)] {
        assert_eq!(rows_at(archive, at_ms), Ok(rows));
    }
    assert!(is_ambiguous(rows_at(archive, during)));
    assert!(is_ambiguous(rows_at(archive, frozen)));

    // Older releases keep no record, but the store's clock still shows the jump.
    member.node.running.stop().await.unwrap();
    std::fs::remove_file(archive.join("cluster/g0/r0/clock.json")).unwrap();
    assert!(is_ambiguous(rows_at(archive, frozen)));
    assert_eq!(rows_at(archive, one), Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_and_retention_survive_a_jump_of_thirty_days() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::backing_up(dir.path(), "*/2 * * * * *").await;
    member.add().await;
    let early = instant().await;
    member.add().await;
    let future = early + 29 * 24 * HOUR as u64;
    let taken_in = |times: std::ops::Range<u64>| {
        move |s: &BackupStatus| {
            let drill = s.last_drill.as_ref().filter(|drill| drill.error.is_none());
            drill.is_some_and(|drill| times.contains(&drill.at_ms))
                && times.contains(&s.last_snapshot.as_ref().unwrap().at_ms)
        }
    };
    member.set_clock(30 * 24 * HOUR);
    let first = member.status("both run", taken_in(future..u64::MAX)).await;
    let later = first.last_drill.unwrap().at_ms + 1;
    member.status("and again", taken_in(later..u64::MAX)).await;
    until("the cron job runs", async || member.next_cron_ms() > future).await;

    member.set_clock(0);
    let corrected = instant().await;
    member
        .status("both resume", taken_in(corrected..future))
        .await;
    assert_eq!(rows_at(dir.path(), early), Ok(1));
    member.run(&["clock", "reset"]);
    assert!(member.next_cron_ms() < future);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_a_majority_contradicts_hands_over() {
    let mut members = Vec::new();
    for _ in 0..3 {
        members.push(Member::start(quick()).await);
    }
    let first = &members[0];
    form(members.iter().map(|member| &member.node), APP).await;
    let skew = async |member: &Member| member.metric("flower_clock_skew_seconds").await;
    // Forces a comparison. The last one may precede the third voter, and then protects nothing.
    first.run(&["clock", "reset"]);

    let limit = instant().await + HOUR as u64;
    first.set_clock(2 * HOUR);
    // The hand-over may interrupt this write. If it commits, it must have the majority's time.
    first.node.http.mutate("add", "", json!({})).await;
    until("it hands over", async || {
        first.node.http.report().await.role == Role::Follower && skew(first).await > 3_600.0
    })
    .await;
    until("the group commits", async || {
        members[1]
            .node
            .http
            .mutate("add", "", json!({}))
            .await
            .status
            == 200
    })
    .await;
    assert!(first.add().await < limit);

    // Now no two clocks agree.
    members[1].set_clock(-2 * HOUR);
    for member in &members {
        until("each reports it", async || skew(member).await > 3_600.0).await;
    }
    first.add().await;
    let admin = format!("http://{}", first.node.http.admin);
    let mut leader = None;
    for member in &members {
        if member.node.http.report().await.role == Role::Leader {
            leader = Some(format!("http://{}", member.node.http.admin));
        }
    }
    let reset = ["clock", "reset", "--admin-url", &leader.unwrap_or(admin)];
    fails(&reset, "correct the clocks");
}
