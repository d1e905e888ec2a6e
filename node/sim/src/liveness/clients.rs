//! Clients behind a balancer that follows readiness, as a Kubernetes Service does. They keep their
//! connections for as long as the nodes let them, and retry as the HTTP reference says.
//!
//! In each round, a client writes its own row, waits until its watch shows that, and reads others.

use std::{
    cell::{Ref, RefCell},
    io,
    net::SocketAddr,
    rc::Rc,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::wire::header;
use flower_load::target::AttemptResult;
use flower_runtime::env::{ByteStream, Fut, Listener, Net};
use futures::future::join_all;
use http::Method;
use rand::{RngExt, rngs::StdRng};
use serde_json::{Value, json};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    audit::{Audit, now},
    env::{Controls, SimNet},
    http::Http,
    node::{ADMIN, CLIENT},
    simulation::{CLIENT_TOKEN, Simulation},
};

/// The application that they call. `fill` writes the rows that `scan` reads.
pub const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
table("rows", { k: t.int(), n: t.int(), text: t.text() }, { indexes: { byK: ["k"] } });
const find = (db, k) => db.rows.byK.range({ k }).first();
export const set = mutation((tx, { k, n, text }) => {
  const row = find(tx, k);
  row ? tx.rows.patch(row.id, { n, text }) : tx.rows.insert({ k, n, text });
});
export const fill = mutation((tx) => {
  for (let k = 1000; k < 1200; k++) tx.rows.insert({ k, n: k, text: String(k).repeat(250) });
});
export const pad = mutation((tx, { n }) => {
  tx.rows.patch(find(tx, 1199).id, { text: String(n).repeat(250000) });
});
export const get = query((db, { k }) => find(db, k)?.n ?? 0);
export const scan = query((db, { k }) => [k, k + 50, k + 100].map((k) => find(db, k)?.n ?? 0));
"#;

/// The host of the clients and the balancer.
pub(super) const HOST: &str = "clients";
/// The readiness probe of the operator's pods: its period, its timeout, and its failure threshold.
const PROBE: Duration = Duration::from_secs(2);
const PROBE_FAILURES: u32 = 2;
/// Longer than a node's deadline.
const ATTEMPT: Duration = Duration::from_secs(12);
/// Twice the interval of a watch's keepalives.
const SILENCE: Duration = Duration::from_secs(20);
/// `Retry-After`, and the pause after other failures.
const RETRY_AFTER: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(200);
/// A watch that says `same` may lack writes that are this recent, as a ready follower may.
const CURRENT: Duration = Duration::from_secs(8);
/// One write in this many is too large for the journal, the relay and an inline apply.
const LARGE_EVERY: u64 = 12;

/// What the clients have done.
#[derive(Default)]
pub struct Progress {
    /// Attempts of any kind.
    pub calls: usize,
    /// Acknowledged writes.
    pub written: usize,
    /// Successful queries.
    pub read: usize,
    /// The attempts of mutations and queries that have failed.
    pub failures: Vec<String>,
    violation: Option<String>,
    longest_round: Duration,
    rounds: Vec<Round>,
}

#[derive(Default)]
struct Round {
    begun: Duration,
    /// When the last finished round began.
    previous: Duration,
    obstacle: String,
}

struct Balancer {
    net: SimNet,
    hosts: Vec<String>,
    /// The consecutive failed probes of each host, and the source of choices.
    state: Mutex<(Vec<u32>, StdRng)>,
    /// Until this is set, each client connects to a host of its own, so that every host has some.
    has_left_home: AtomicBool,
}

impl Balancer {
    fn state(&self) -> MutexGuard<'_, (Vec<u32>, StdRng)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn choose(&self, home: usize) -> Option<&String> {
        let (failures, rng) = &mut *self.state();
        let ready = Vec::from_iter((0..failures.len()).filter(|at| failures[*at] < PROBE_FAILURES));
        if ready.contains(&home) && !self.has_left_home.load(Relaxed) {
            return Some(&self.hosts[home]);
        }
        (!ready.is_empty()).then(|| &self.hosts[ready[rng.random_range(0..ready.len())]])
    }

    async fn probe(&self, at: usize) {
        let address = format!("{}:{ADMIN}", self.hosts[at]);
        let mut period = tokio::time::interval(PROBE);
        loop {
            period.tick().await;
            let http = Http::through(Arc::new(self.net.clone()), CLIENT_TOKEN, false);
            let response = http
                .send(&address, Method::GET, "/readyz", &[], "", PROBE)
                .await;
            let failures = &mut self.state().0[at];
            match response.is_ok_and(|response| response.status.is_success()) {
                true => *failures = 0,
                false => *failures += 1,
            }
        }
    }
}

/// The balancer's address, as one client sees it.
struct Service(Arc<Balancer>, usize);

impl Net for Service {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        self.0.net.listen(at)
    }

    fn dial(&self, _: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>> {
        match self.0.choose(self.1) {
            Some(host) => self.0.net.dial(&format!("{host}:{CLIENT}")),
            None => Box::pin(std::future::ready(Err(
                io::ErrorKind::ConnectionRefused.into()
            ))),
        }
    }
}

/// Two clients for each host: one over HTTP/1.1, and one over HTTP/2.
pub struct Clients {
    pub(super) controls: Controls,
    balancer: Arc<Balancer>,
    progress: Rc<RefCell<Progress>>,
}

impl Clients {
    /// Clients of these hosts, which have not started yet.
    pub fn new(sim: &Simulation, hosts: &[String]) -> Self {
        let controls = Controls::default();
        let balancer = Balancer {
            net: SimNet::with_controls(HOST, &sim.audit, &controls),
            hosts: hosts.to_vec(),
            state: Mutex::new((vec![0; hosts.len()], sim.seeds.child("balancer").rng())),
            has_left_home: AtomicBool::new(false),
        };
        Self {
            controls,
            balancer: Arc::new(balancer),
            progress: Rc::default(),
        }
    }

    /// Starts them, each in one of these partitions.
    pub fn start(&self, sim: &mut Simulation, partitions: &[&'static str]) {
        let (balancer, mut rng) = (self.balancer.clone(), sim.seeds.child("clients").rng());
        let hosts = balancer.hosts.len();
        let client = |number: usize| Client {
            number,
            http: Http::through(
                Arc::new(Service(balancer.clone(), number / 2)),
                CLIENT_TOKEN,
                number % 2 == 1,
            ),
            partition: partitions[rng.random_range(0..partitions.len())],
            pause: Duration::from_millis(rng.random_range(300..900)),
            shown: watch::Sender::new(0),
            acknowledged: RefCell::default(),
            progress: self.progress.clone(),
            audit: sim.audit.clone(),
        };
        let clients = Vec::from_iter((0..2 * hosts).map(client));
        let round = || Round {
            begun: sim.elapsed(),
            ..Round::default()
        };
        self.progress
            .borrow_mut()
            .rounds
            .resize_with(clients.len(), round);
        sim.spawn(HOST, async move {
            let probes = join_all((0..hosts).map(|at| balancer.probe(at)));
            let calls = join_all(clients.iter().map(Client::call));
            tokio::join!(probes, calls, join_all(clients.iter().map(Client::watch)));
        });
    }

    /// From now on, a new connection goes to any ready host.
    pub fn leave_home(&self) {
        self.balancer.has_left_home.store(true, Relaxed);
    }

    /// Counts the time of the rounds in progress from `now`.
    pub fn restart_rounds(&self, now: Duration) {
        let rounds = &mut self.progress.borrow_mut().rounds;
        rounds
            .iter_mut()
            .for_each(|it| it.begun = it.begun.max(now));
    }

    /// What they have done so far.
    pub fn progress(&self) -> Ref<'_, Progress> {
        self.progress.borrow()
    }

    /// The longest round that a client has finished.
    pub fn longest_round(&self) -> Duration {
        self.progress().longest_round
    }

    /// Whether every client has finished a round that began after `time`.
    pub fn have_worked_since(&self, time: Duration) -> bool {
        self.progress()
            .rounds
            .iter()
            .all(|round| round.previous > time)
    }

    /// Checks that no client has been misled, or has spent more than `limit` on its round.
    ///
    /// # Errors
    /// The violation.
    pub fn check(&self, limit: Duration) -> Result<(), String> {
        let (progress, now) = (self.progress(), crate::entropy::clock());
        let mut rounds = progress.rounds.iter().enumerate();
        match rounds.find(|(_, round)| now > round.begun + limit) {
            Some((number, Round { obstacle, .. })) => Err(format!(
                "progress: client {number} has waited {limit:?} for {obstacle}"
            )),
            None => progress.violation.clone().map_or(Ok(()), Err),
        }
    }
}

struct Client {
    number: usize,
    http: Http,
    partition: &'static str,
    pause: Duration,
    /// The last write that its watch has shown.
    shown: watch::Sender<u64>,
    /// Its last write, and when that was acknowledged.
    acknowledged: RefCell<(u64, Duration)>,
    progress: Rc<RefCell<Progress>>,
    audit: Audit,
}

impl Client {
    async fn call(&self) {
        for n in 1..u64::MAX {
            let is_large = (n + self.number as u64).is_multiple_of(LARGE_EVERY);
            let text = "x".repeat(if is_large { 70 << 10 } else { 100 });
            let args = json!({ "k": self.number, "n": n, "text": text });
            let write = async {
                let key = format!("{}-{n}", self.number);
                self.send("m/set", &key, &args).await;
                self.acknowledged.replace((n, now()));
                self.progress.borrow_mut().written += 1;
            };
            let row = json!({ "k": 1_000 + (n * 7 + self.number as u64 * 13) % 100 });
            // Otherwise no query would meet a fault that also holds up writes.
            tokio::join!(biased; write, self.send("q/scan", "none", &row));
            self.wait_for("its watch".into());
            let _ = self.shown.subscribe().wait_for(|shown| *shown >= n).await;
            self.finish_round();
            sleep(self.pause).await;
        }
    }

    fn finish_round(&self) {
        let progress = &mut *self.progress.borrow_mut();
        let round = &mut progress.rounds[self.number];
        round.previous = std::mem::replace(&mut round.begun, now() + self.pause);
        progress.longest_round = progress
            .longest_round
            .max(now().saturating_sub(round.previous));
        progress.read += 1;
    }

    fn wait_for(&self, obstacle: String) {
        self.progress.borrow_mut().rounds[self.number].obstacle = obstacle;
    }

    fn report(&self, violation: String) {
        self.progress
            .borrow_mut()
            .violation
            .get_or_insert(violation);
    }

    /// Repeats a call until it succeeds.
    async fn send(&self, function: &str, key: &str, args: &Value) {
        let path = format!("/v1/p/{}/{function}", self.partition);
        let headers = [(header::IDEMPOTENCY_KEY, key)];
        self.wait_for(path.clone());
        loop {
            self.progress.borrow_mut().calls += 1;
            let sent = (self.http).send(
                "service:80",
                Method::POST,
                &path,
                &headers,
                args.to_string(),
                ATTEMPT,
            );
            let result = sent
                .await
                .map_or_else(AttemptResult::None, |it| AttemptResult::of(&it));
            let (why, pause) = match result {
                AttemptResult::Result { .. } => return,
                AttemptResult::None(why) => (format!("{why:?}"), RETRY),
                AttemptResult::Problem(problem) => {
                    if !problem.retryable {
                        self.report(format!("errors: {path} fails for good: {problem}"));
                    }
                    let pause = if problem.status == 504 {
                        RETRY
                    } else {
                        RETRY_AFTER
                    };
                    (problem.to_string(), pause)
                }
            };
            let failure = format!("{path}: {why}");
            self.audit.log(format!("client {}: {failure}", self.number));
            self.progress.borrow_mut().failures.push(failure.clone());
            self.wait_for(failure);
            sleep(pause).await;
        }
    }

    async fn watch(&self) {
        let path = format!("/v1/p/{}/watch", self.partition);
        let body = json!({ "queries": [{ "name": "get", "args": { "k": self.number } }] });
        let mut revision = 0;
        loop {
            let resumed = revision.to_string();
            let headers = [("last-event-id", resumed.as_str())];
            let opened =
                (self.http).stream("service:80", &path, &headers, body.to_string(), ATTEMPT);
            let Some(mut stream) = opened.await else {
                self.audit.log(format!("client {}: no watch", self.number));
                sleep(RETRY_AFTER).await;
                continue;
            };
            let mut pause = RETRY;
            while let Ok(Some(event)) = timeout(SILENCE, stream.next()).await {
                let data: Value = serde_json::from_str(&event.data).unwrap_or_default();
                revision = revision.max(data["to"].as_u64().unwrap_or(0));
                if let Some(n) = data["changes"][0]["value"].as_u64() {
                    self.shown.send_replace(n);
                }
                let (written, at) = *self.acknowledged.borrow();
                match event.name.as_str() {
                    "same" if *self.shown.borrow() < written && now() > at + CURRENT => {
                        self.report(format!(
                            "watches: an old value is current for client {}",
                            self.number
                        ));
                    }
                    "moved" => pause = Duration::from_millis(data["retryMs"].as_u64().unwrap_or(0)),
                    _ => {}
                }
            }
            self.audit
                .log(format!("client {}: its watch has ended", self.number));
            sleep(pause).await;
        }
    }
}
