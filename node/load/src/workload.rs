//! The clients. Each makes sequential calls to random nodes, and retries with the same idempotency
//! key until it knows the outcome or gives up. The responses go into the history for the checkers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::wire::Outcome as Effects;
use http::Method;
use rand::{RngExt, rngs::StdRng};
use serde_json::{Value, json};

use crate::{
    history::{Call, Class, History, Outcome},
    responses,
    target::{self, AttemptResult, NoAnswer, Target},
};

/// Initial balance of each account.
pub const MONEY: i64 = 100;
/// The receipt of one in this many writes is looked up.
const RECEIPT_EVERY: u64 = 8;
/// Staleness bounds of `bounded` reads, in milliseconds.
const AGES: [u64; 2] = [500, 5_000];

/// The parameters of the client workload.
#[derive(Debug, Clone)]
pub struct Workload {
    /// Clients.
    pub clients: u32,
    /// Clients that watch.
    pub watchers: u32,
    /// Registers.
    pub keys: u32,
    /// Lists.
    pub lists: u32,
    /// Accounts.
    pub accounts: u32,
    /// Longest wait between calls, milliseconds.
    pub think_ms: u64,
    /// Maximum attempts per call.
    pub tries: u32,
    /// Percent of calls that write.
    pub writes: u32,
    /// Appends stop after this serial, because the cost of reading all lists grows with their
    /// length.
    pub append_until: u64,
}

/// Shared by all clients.
#[derive(Clone)]
pub struct Clients {
    /// The workload's parameters.
    pub workload: Workload,
    /// The nodes' hosts.
    pub hosts: Vec<String>,
    /// The recorded calls.
    pub history: History,
    /// The last serial that was allocated.
    pub serial: Arc<AtomicU64>,
    /// Set to stop the clients.
    pub stop: Arc<AtomicBool>,
}

impl Clients {
    fn serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Opens the accounts.
    pub async fn open(self, target: &impl Target) {
        for number in 0..self.workload.accounts {
            let serial = self.serial();
            let call = self.history.begin(0, Call::Transfer { serial });
            let args = json!({ "name": account(number), "balance": MONEY, "serial": serial });
            let key = format!("open-{number}");
            target::write(target, &self.hosts, "open", &key, &args).await;
            let (version, revision) = (0, 0);
            self.history
                .end(call, Outcome::Written { version, revision });
        }
    }

    /// Runs one client until `stop` is set.
    pub async fn run(self, number: u32, target: impl Target, rng: StdRng) {
        let mut client = Client {
            number,
            target,
            rng,
            seen: 0,
            loose: 0,
            all: self,
        };
        while !client.all.stop.load(Ordering::Relaxed) {
            client.call().await;
            let wait = client.rng.random_range(0..=client.all.workload.think_ms);
            tokio::time::sleep(Duration::from_millis(wait)).await;
        }
    }
}

fn account(number: u32) -> String {
    format!("account-{number}")
}

struct Client<T> {
    number: u32,
    target: T,
    rng: StdRng,
    /// The newest revision that it has received.
    seen: u64,
    /// Number of stale-tolerant reads so far.
    loose: usize,
    all: Clients,
}

/// A mutation's state across its attempts.
#[derive(Default)]
struct Known {
    value: Option<(Value, u64)>,
    maybe: bool,
}

impl<T: Target> Client<T> {
    fn host(&mut self) -> String {
        let at = self.rng.random_range(0..self.all.hosts.len());
        self.all.hosts[at].clone()
    }

    async fn call(&mut self) {
        let writes = self.all.workload.writes;
        match self.rng.random_range(0..100) {
            n if n < writes && n % 4 == 3 => self.transfer().await,
            n if n < writes && n % 4 == 2 => self.append().await,
            n if n < writes => self.put().await,
            n if n % 8 == 1 => self.catalogue().await,
            n if n % 4 == 0 => self.snapshot().await,
            _ => self.get().await,
        }
    }

    async fn put(&mut self) {
        let serial = self.all.serial();
        self.put_as(serial).await;
    }

    async fn put_as(&mut self, serial: u64) {
        let key = self.register();
        let args = json!({ "key": key, "serial": serial });
        let number = self
            .all
            .history
            .begin(self.number, Call::Put { key, serial });
        self.mutate(number, "put", serial, &args).await;
    }

    async fn transfer(&mut self) {
        let serial = self.all.serial();
        let accounts = self.all.workload.accounts;
        let from = self.rng.random_range(0..accounts);
        let to = (from + self.rng.random_range(1..accounts)) % accounts;
        let args = json!({
            "from": account(from), "to": account(to),
            "amount": self.rng.random_range(1..=40), "serial": serial,
        });
        let number = self
            .all
            .history
            .begin(self.number, Call::Transfer { serial });
        self.mutate(number, "transfer", serial, &args).await;
    }

    async fn append(&mut self) {
        let serial = self.all.serial();
        if serial > self.all.workload.append_until {
            return self.put_as(serial).await;
        }
        let list = format!("l{}", self.rng.random_range(0..self.all.workload.lists));
        let args = json!({ "name": list, "serial": serial });
        let call = Call::Append { list, serial };
        let number = self.all.history.begin(self.number, call);
        self.mutate(number, "append", serial, &args).await;
    }

    fn register(&mut self) -> String {
        format!("k{}", self.rng.random_range(0..self.all.workload.keys))
    }

    async fn mutate(&mut self, number: usize, name: &str, serial: u64, args: &Value) {
        let outcome = self.insist(number, name, serial, args).await;
        self.all.history.end(number, outcome);
        if serial.is_multiple_of(RECEIPT_EVERY) {
            self.receipt(serial).await;
        }
    }

    /// Retries until the outcome is final or the attempts are used up.
    async fn insist(&mut self, number: usize, name: &str, serial: u64, args: &Value) -> Outcome {
        let key = key(serial);
        let mut known = Known::default();
        for _ in 0..self.all.workload.tries {
            let host = self.host();
            let ended = self.target.mutate(&host, name, &key, args).await;
            self.all.history.update(number, |op| {
                op.tries += 1;
                op.at.clone_from(&host);
                op.replays += u32::from(matches!(
                    ended,
                    AttemptResult::Result { replayed: true, .. }
                ));
            });
            if let Some(outcome) = self.classify(&mut known, ended) {
                return outcome;
            }
            // Occasionally retry although the outcome is known.
            if known.value.is_some() && self.rng.random_range(0..10) > 0 {
                break;
            }
            let wait = self.rng.random_range(5..=150);
            tokio::time::sleep(Duration::from_millis(wait)).await;
        }
        match known {
            Known {
                value: Some((value, revision)),
                ..
            } => responses::written(name, &value, revision),
            Known { maybe: true, .. } => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Looks up the receipt of one of its own writes. Triggered by a counter rather than at random,
    /// so it does not alter a seed's other requests.
    async fn receipt(&self, of: u64) {
        let host = &self.all.hosts[(of / RECEIPT_EVERY) as usize % self.all.hosts.len()];
        let path = format!("receipts/{}", key(of));
        let request = self.target.other(host, Method::GET, &path, Vec::new());
        if let Some(ended) = request.await {
            let outcome = responses::receipt(&ended);
            let call = Call::Receipt { of };
            self.all.history.note(self.number, host, call, outcome);
        }
    }

    /// Processes one attempt's result, and returns the outcome once it is final.
    fn classify(&mut self, known: &mut Known, ended: AttemptResult) -> Option<Outcome> {
        match ended {
            AttemptResult::Result {
                value, revision, ..
            } => {
                self.seen = self.seen.max(revision);
                match &known.value {
                    Some(first) if *first != (value.clone(), revision) => {
                        let mismatch = format!("{first:?}, then {:?}", (value, revision));
                        return Some(Outcome::Forked(mismatch));
                    }
                    _ => known.value = Some((value, revision)),
                }
                None
            }
            AttemptResult::Problem(problem) if problem.code.starts_with("fault:") => {
                if let Some(first) = &known.value {
                    let mismatch = format!("{first:?}, then {}", problem.code);
                    return Some(Outcome::Forked(mismatch));
                }
                Some(Outcome::Fault)
            }
            AttemptResult::Problem(problem) => {
                known.maybe |= problem.outcome == Effects::Unknown;
                responses::refused(&problem)
            }
            AttemptResult::None(NoAnswer::NotSent) => None,
            AttemptResult::None(NoAnswer::Lost) => {
                known.maybe = true;
                None
            }
        }
    }

    fn class(&mut self) -> Class {
        match self.rng.random_range(0..3) {
            0 => self.loose(),
            1 => Class::Session(self.seen),
            _ => Class::Fresh,
        }
    }

    /// Every third stale-tolerant read is `bounded`. Like receipt lookups, this uses a counter
    /// rather than randomness.
    fn loose(&mut self) -> Class {
        self.loose += 1;
        match self.loose % 3 {
            0 => Class::Bounded(AGES[self.loose / 3 % AGES.len()]),
            _ => Class::Local,
        }
    }

    async fn get(&mut self) {
        let (key, class) = (self.register(), self.class());
        let args = json!({ "key": key });
        let call = Call::Get { key, class };
        self.read(call, "get", class, &args, responses::register)
            .await;
    }

    async fn snapshot(&mut self) {
        let class = self.class();
        let call = Call::Snapshot { class };
        self.read(call, "snapshot", class, &json!({}), responses::snapshot)
            .await;
    }

    async fn catalogue(&mut self) {
        let class = self.class();
        let call = Call::Lists { class };
        self.read(call, "catalogue", class, &json!({}), responses::lists)
            .await;
    }

    async fn read(
        &mut self,
        call: Call,
        name: &str,
        class: Class,
        args: &Value,
        read: impl FnOnce(&Value, u64) -> Outcome,
    ) {
        let host = self.host();
        let history = self.all.history.clone();
        let number = history.begin(self.number, call);
        history.update(number, |op| op.at.clone_from(&host));
        let outcome = match self.target.query(&host, name, &text(class), args).await {
            AttemptResult::Result {
                value, revision, ..
            } => {
                self.seen = self.seen.max(revision);
                read(&value, revision)
            }
            AttemptResult::Problem(problem) => {
                responses::refused(&problem).unwrap_or(Outcome::None)
            }
            AttemptResult::None(_) => Outcome::None,
        };
        history.end(number, outcome);
    }
}

/// A write's idempotency key.
fn key(serial: u64) -> String {
    format!("key-{serial}")
}

fn text(class: Class) -> String {
    match class {
        Class::Local => "local".into(),
        Class::Session(min) => format!("session; min={min}"),
        Class::Bounded(ms) => format!("bounded; ms={ms}"),
        Class::Fresh | Class::Watch => "fresh".into(),
    }
}
