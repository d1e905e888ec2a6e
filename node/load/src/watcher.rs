//! Watching clients. Each watches one register and all lists, resumes at another node when its
//! stream ends, and records each update in the history as reads at that revision. The checkers
//! validate them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use flower_api::{
    Revision,
    watch::{Change, Changed, Failed, Moved, Open, Opened, Query, Same, Step, frame},
};
use flower_cli::client::{Stream, sse::Event};
use http::Method;
use rand::{RngExt, rngs::StdRng};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::{
    history::{Call, Class, List, Lists, Outcome},
    target::{AttemptResult, Target},
    workload::Clients,
};

/// The first client number for watchers.
const FIRST: u32 = 1_000;
/// The watched register.
pub const KEY: &str = "k0";
/// A stream that is silent for this long is abandoned.
const SILENCE: Duration = Duration::from_secs(25);
/// Timeout for opening a watch, after which another node is tried.
const OPENS: Duration = Duration::from_secs(10);
/// Number of updates between changes to a watch.
const CHANGE_EVERY: u64 = 20;

/// The last state that a watcher received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    /// Serial and version of the register.
    pub register: Option<(u64, u64)>,
    /// The lists.
    pub lists: Option<Vec<List>>,
}

/// The last states of all watchers, and any protocol violation.
#[derive(Clone, Default)]
pub struct Watched(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    current: BTreeMap<u32, Current>,
    wrong: Option<String>,
    resumed: u64,
    steps: u64,
    changed: u64,
}

impl Watched {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last state of each watcher.
    pub fn current(&self) -> Vec<Current> {
        self.inner().current.values().cloned().collect()
    }

    /// A stream's protocol violation, if any.
    pub fn wrong(&self) -> Option<String> {
        self.inner().wrong.clone()
    }

    /// Calls that changed a watch.
    pub fn changed(&self) -> u64 {
        self.inner().changed
    }

    /// States that were reached.
    pub fn reached(&self) -> [(&'static str, u64); 2] {
        let inner = self.inner();
        [
            ("watch told", inner.steps),
            ("watch resumed", inner.resumed),
        ]
    }
}

/// Watches until it is dropped.
pub async fn run(
    number: u32,
    target: impl Target,
    mut rng: StdRng,
    clients: Clients,
    watched: Watched,
) {
    let mut watcher = Watcher {
        number: FIRST + number,
        target,
        at: String::new(),
        revision: None,
        etags: BTreeMap::new(),
        steps: 0,
        clients,
        watched: watched.clone(),
    };
    let current = Current::default();
    watched.inner().current.insert(watcher.number, current);
    loop {
        let at = rng.random_range(0..watcher.clients.hosts.len());
        watcher.at = watcher.clients.hosts[at].clone();
        let wait = watcher.once().await;
        if let Err(why) = &wait {
            watched.inner().wrong.get_or_insert_with(|| why.clone());
        }
        let pause = rng.random_range(5..=300);
        tokio::time::sleep(wait.unwrap_or_default() + Duration::from_millis(pause)).await;
    }
}

struct Watcher<T> {
    number: u32,
    target: T,
    at: String,
    /// Revision of the last frame; `None` before the first.
    revision: Option<Revision>,
    etags: BTreeMap<String, String>,
    steps: u64,
    clients: Clients,
    watched: Watched,
}

impl<T: Target> Watcher<T> {
    /// Consumes one stream until it ends, and returns the delay before the next.
    async fn once(&mut self) -> Result<Duration, String> {
        let Some(mut stream) = self.open().await else {
            return Ok(Duration::ZERO);
        };
        let mut at = self.revision.unwrap_or(Revision(0));
        let mut wait = Duration::ZERO;
        let mut id = String::new();
        while let Ok(Some(event)) = tokio::time::timeout(SILENCE, stream.next()).await {
            match event.name.as_str() {
                frame::OPEN => {
                    let opened: Opened = read(&event)?;
                    self.follows("a stream begins", at, opened.revision)?;
                    id = opened.watch;
                }
                frame::STEP => {
                    let step: Step = read(&event)?;
                    self.follows("an update begins", at, step.from)?;
                    at = self.record_update(at, step.to, step.changes)?;
                    self.steps += 1;
                    if self.steps.is_multiple_of(CHANGE_EVERY) && !self.again(&id).await {
                        break;
                    }
                }
                frame::SAME => {
                    let same: Same = read(&event)?;
                    at = self.record_update(at, same.to, Vec::new())?;
                }
                frame::ERROR => {
                    let failed: Failed = read(&event)?;
                    if let Some(q) = failed.q {
                        self.etags.remove(&q);
                        self.change(|current| match q.as_str() {
                            "r" => current.register = None,
                            _ => current.lists = None,
                        });
                    }
                }
                frame::MOVED => {
                    let moved: Moved = read(&event)?;
                    wait = Duration::from_millis(moved.retry_ms);
                }
                _ => {}
            }
        }
        Ok(wait)
    }

    /// Removes and re-adds the register in one call through any node, so its result must be sent
    /// again. Triggered by a counter rather than at random, so it does not alter a seed's other
    /// requests. Returns false if the watch's contents are now unknown.
    async fn again(&mut self, id: &str) -> bool {
        let change = Change {
            remove: vec!["r".into()],
            add: vec![self.register(None)],
        };
        let hosts = &self.clients.hosts;
        let host = &hosts[(self.steps / CHANGE_EVERY) as usize % hosts.len()];
        let (path, body) = (format!("watch/{id}"), serde_json::to_vec(&change));
        let body = body.unwrap_or_default();
        let changed = self.target.other(host, Method::PATCH, &path, body).await;
        match changed {
            None => true,
            Some(AttemptResult::Result { .. }) => {
                self.watched.inner().changed += 1;
                self.etags.remove("r");
                self.change(|current| current.register = None);
                true
            }
            Some(_) => false,
        }
    }

    fn register(&self, etag: Option<&String>) -> Query {
        let args = format!(r#"{{"key":"{KEY}"}}"#);
        Query {
            id: Some("r".into()),
            name: "get".into(),
            args: RawValue::from_string(args).ok(),
            etag: etag.cloned(),
        }
    }

    async fn open(&mut self) -> Option<Stream> {
        let lists = Query {
            id: Some("l".into()),
            name: "catalogue".into(),
            args: None,
            etag: self.etags.get("l").cloned(),
        };
        let open = Open {
            queries: vec![self.register(self.etags.get("r")), lists],
        };
        let body = serde_json::to_vec(&open).unwrap_or_default();
        let revision = self.revision.map(|revision| revision.0.to_string());
        let headers: Vec<_> = revision
            .iter()
            .map(|r| ("last-event-id", r.as_str()))
            .collect();
        let opening = self.target.watch(&self.at, &headers, body);
        let stream = tokio::time::timeout(OPENS, opening).await.ok()??;
        if self.revision.is_some() {
            self.watched.inner().resumed += 1;
        }
        Some(stream)
    }

    fn follows(&self, what: &str, at: Revision, from: Revision) -> Result<(), String> {
        if at == from {
            return Ok(());
        }
        Err(format!(
            "{what} at revision {from} at {}, but the watcher is at {at}",
            self.at
        ))
    }

    /// Handles an update that brings all watched queries to revision `to`.
    fn record_update(
        &mut self,
        at: Revision,
        to: Revision,
        changes: Vec<Changed>,
    ) -> Result<Revision, String> {
        if to < at {
            return Err(format!(
                "a watch at {} goes back from {at} to {to}",
                self.at
            ));
        }
        self.revision = Some(to);
        self.watched.inner().steps += 1;
        for change in changes {
            let value: serde_json::Value =
                serde_json::from_str(change.value.get()).map_err(|e| e.to_string())?;
            match change.q.as_str() {
                "r" => {
                    let part = |name: &str| value[name].as_u64().unwrap_or(u64::MAX);
                    let found = (part("serial"), part("version"));
                    self.change(|current| current.register = Some(found));
                }
                _ => {
                    let lists = serde_json::from_value(value).map_err(|e| e.to_string())?;
                    self.change(|current| current.lists = Some(lists));
                }
            }
            self.etags.insert(change.q, change.etag);
        }
        self.note(to.0);
        Ok(to)
    }

    fn change(&self, change: impl FnOnce(&mut Current)) {
        let mut inner = self.watched.inner();
        change(inner.current.entry(self.number).or_default());
    }

    /// Records the current results in the history as reads.
    fn note(&self, revision: u64) {
        let known = self.watched.inner().current.get(&self.number).cloned();
        let Current { register, lists } = known.unwrap_or_default();
        let class = Class::Watch;
        let end = |call: Call, outcome: Outcome| {
            let history = &self.clients.history;
            history.note(self.number, &self.at, call, outcome);
        };
        if let Some(found) = register {
            let key = KEY.to_owned();
            end(Call::Get { key, class }, Outcome::Read { found, revision });
        }
        if let Some(lists) = lists {
            let reported = Lists { revision, lists };
            end(Call::Lists { class }, Outcome::Lists(Box::new(reported)));
        }
    }
}

fn read<T: DeserializeOwned>(event: &Event) -> Result<T, String> {
    let reported = serde_json::from_str(&event.data);
    reported.map_err(|error| format!("invalid frame {}: {error}", event.name))
}
