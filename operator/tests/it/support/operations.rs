//! The fake nodes' routes for removing groups, canaries and restores, and a harness that runs both
//! controllers together in simulated time.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{
    admin::AdminError,
    expiry::{self, ExpiredRows},
    growth,
    partitions::{CopySize, code, path},
    wire,
};
use flower_operator::controller::reconciliation;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    admin::{hash, refuse},
    fake::Fake,
    tenants::{Catalog, Fleet, wait},
    test_env::TestEnv,
};

thread_local! {
    static START: Instant = Instant::now();
}

/// The state behind these routes.
#[derive(Debug, Default)]
pub struct Operations {
    /// The rows that any bundle would let expire.
    pub expired: ExpiredRows,
    /// What any bundle would add to group 0.
    pub growth: CopySize,
    /// The bundle of each canary, and the cluster's when it began.
    pub canaries: BTreeMap<String, (String, Option<String>)>,
    /// The phase of each restore, by id. Every request advances it.
    pub restores: BTreeMap<String, &'static str>,
    /// The id of the restore that ran last.
    pub last_restore: String,
    /// The stores and the source that the last request for a restore has named.
    pub searched: Value,
    /// Restores fail while this is set.
    pub store_is_down: bool,
    /// Restores keep reading the archive while this is set.
    pub is_reading: bool,
    /// Whether a restored partition is on its way to the cluster's application.
    pub is_switching: bool,
    /// The warnings of a restore.
    pub warnings: Vec<String>,
}

fn groups(first: &Fake) -> Vec<Fake> {
    let others = first.0.lock().others.clone();
    std::iter::once(first.clone()).chain(others).collect()
}

fn bundle(first: &Fake) -> Option<String> {
    first
        .0
        .lock()
        .nodes
        .values()
        .find_map(|node| node.bundle.clone())
}

impl Catalog {
    /// `None` for other routes.
    pub(super) fn operate(
        &mut self,
        nodes: &Fake,
        route: &str,
        call: &Value,
    ) -> Option<Result<Value, AdminError>> {
        let is_ours = ["/shrink", "/canaries/", "/restore", "/expiry", "/growth"]
            .iter()
            .any(|part| route.contains(part));
        is_ours.then(|| match route {
            expiry::PATH => Ok(json!(self.operations.expired)),
            growth::PATH => Ok(json!({ "groups": [{
                "group": 0, "added": [], "rebuilt": [], "sampledRows": 0, "volume": {},
                "size": self.operations.growth,
            }] })),
            path::SHRINK => {
                Ok(self.shrink(nodes, call["groups"].as_u64().expect("a number") as usize))
            }
            path::RESTORE_FROM => {
                self.operations.searched = call["from"].clone();
                self.restore(path::RESTORE, &call["restore"])
            }
            _ if route.starts_with(path::RESTORE) => self.restore(route, call),
            _ => self.canaries(nodes, route, call),
        })
    }

    fn shrink(&mut self, nodes: &Fake, keep: usize) -> Value {
        let mut registered = nodes.0.lock().partitioning.groups.clone();
        let is_empty = |number: usize| {
            self.partitions
                .values()
                .all(|one| one.group as usize != number)
        };
        let all = groups(nodes);
        for (number, group) in all.iter().enumerate().take(registered.len()) {
            group.0.lock().partitioning.closed = number >= keep;
        }
        while registered.len() > keep && is_empty(registered.len() - 1) {
            registered.pop();
        }
        nodes.0.lock().partitioning.groups.clone_from(&registered);
        json!({ "groups": registered.len().max(1) })
    }

    /// A bundle with the word "broken" fails half of its calls.
    fn canaries(&mut self, nodes: &Fake, route: &str, call: &Value) -> Result<Value, AdminError> {
        let canaries = &mut self.operations.canaries;
        if route == path::STOP_CANARIES {
            canaries.clear();
            return Ok(json!({}));
        }
        let mut partitions = Vec::new();
        for name in call["partitions"]
            .as_array()
            .expect("names")
            .iter()
            .filter_map(Value::as_str)
        {
            if !self.partitions.contains_key(name) {
                return Err(refuse(wire::code::UNKNOWN_PARTITION, "it does not exist"));
            }
            match call["source"].as_str() {
                Some(source) if source.contains("stricter") => {
                    return Err(refuse(code::REJECTED, "a row lacks 'total'"));
                }
                Some(source) => {
                    drop(canaries.insert(name.to_owned(), (source.to_owned(), bundle(nodes))))
                }
                None => {}
            }
            let canary = canaries.get(name).map(|(source, _)| source.clone());
            let source = canary.clone().or(bundle(nodes)).expect("a bundle");
            partitions.push(json!({
                "name": name, "canary": canary.as_deref().map(hash), "deployment": hash(&source),
                "calls": 100, "errors": if source.contains("broken") { 50 } else { 1 },
            }));
        }
        Ok(json!({ "partitions": partitions }))
    }

    /// The archive begins at the time 1,000.
    fn restore(&mut self, route: &str, call: &Value) -> Result<Value, AdminError> {
        let (name, id) = (
            call["name"].as_str().expect("a name"),
            call["id"].as_str().expect("an id"),
        );
        if !self.partitions.contains_key(name) {
            return Err(refuse(wire::code::UNKNOWN_PARTITION, "it does not exist"));
        }
        let is_down = self.operations.store_is_down;
        let is_reading = self.operations.is_reading;
        let phase = self
            .operations
            .restores
            .entry(id.to_owned())
            .or_insert("new");
        let (next, effect) = match (route, *phase) {
            (path::CANCEL_RESTORE, "new" | "preparing" | "failed") | (_, "cancelled") => {
                ("cancelled", None)
            }
            (path::RESTORE, _) if is_down || call["timeMs"].as_u64() < Some(1_000) => {
                ("failed", None)
            }
            (path::RESTORE, "new" | "failed") => ("preparing", None),
            (path::RESTORE, "preparing") if is_reading => ("preparing", None),
            (path::RESTORE, "preparing") => ("swapping", Some("restore")),
            (_, "new" | "preparing") => {
                return Err(refuse(code::UNKNOWN_RESTORE, "it has not run"));
            }
            (_, "swapping") => ("completed", None),
            (path::UNDO_RESTORE, "completed") => ("undoing", Some("undo")),
            (path::UNDO_RESTORE, "discarded") => {
                return Err(refuse(code::CONFLICT, "its data was discarded"));
            }
            (path::DISCARD_UNDO, "completed") => ("discarded", Some("discard")),
            (_, "undoing") => ("undone", None),
            (_, other) => (other, None),
        };
        *phase = next;
        self.log.extend(effect.map(|verb| format!("{verb} {name}")));
        if effect == Some("restore") {
            self.operations.last_restore = id.to_owned();
        }
        Ok(json!({
            "name": name, "id": id, "phase": next.replace("discarded", "completed"), "changed": effect.is_some(),
            "undoable": next == "completed", "doneBytes": 0, "totalBytes": 0,
            "switching": self.operations.is_switching, "warnings": self.operations.warnings,
            "error": (next == "failed").then_some("it is outside the recoverable window"),
        }))
    }
}

impl Fleet {
    /// A ready cluster of single-replica groups with volumes of 10 GiB, whose clock runs.
    pub async fn operated(groups: u32, mut spec: Value) -> Self {
        spec["replicas"] = json!(1);
        let mut env = TestEnv::new(spec);
        env.bundle("first");
        env.add_classes();
        (1..groups).for_each(|_| env.add_group());
        let now = || {
            Timestamp::from_second(1_800_000_000 + START.with(Instant::elapsed).as_secs() as i64)
                .expect("a time")
        };
        Arc::get_mut(&mut env.ctx).expect("the one owner").now = now;
        let mut fleet = Self::start(env).await;
        fleet.create("_", 0, 0);
        fleet.run(60).await;
        assert!(fleet.env.is("Ready"), "{:#?}", fleet.env.status());
        fleet
    }

    /// Reconciles the FlowerCluster every two seconds.
    pub async fn run(&mut self, seconds: u64) {
        for _ in 0..seconds / 2 {
            self.report();
            let result = reconciliation::run(&self.env.ctx, &self.env.metadata()).await;
            assert!(
                result
                    .as_ref()
                    .err()
                    .is_none_or(|error| error.is_conflict()),
                "{result:?}"
            );
            self.env.turn();
            wait(2).await;
        }
    }

    /// Brings the members' reports and the claims in line with the catalog.
    fn report(&self) {
        let (mut catalog, active) = (self.catalog.lock(), bundle(&self.env.nodes));
        catalog
            .operations
            .canaries
            .retain(|_, (_, base)| *base == active);
        for (number, group) in (0..).zip(groups(&self.env.nodes)) {
            let named = catalog
                .partitions
                .iter()
                .filter(|(name, one)| one.group == number && *name != "_");
            let counts = &mut group.0.lock().partitioning;
            counts.partitions = named.count() as u64;
            counts.canaries = if number == 0 {
                catalog.operations.canaries.len() as u64
            } else {
                0
            };
        }
        let claim = super::test_env::claim(0);
        if self
            .env
            .api
            .get(&claim)
            .is_some_and(|claim| claim["status"]["capacity"].is_null())
        {
            self.env.change(&claim, |claim| {
                claim["status"]["capacity"] = json!({ "storage": "10Gi" })
            });
        }
    }

    /// The notes of the events with this reason.
    pub fn notes(&self, reason: &str) -> Vec<String> {
        let state = self.env.api.0.lock();
        let events = state
            .objects
            .values()
            .filter(|object| object["reason"] == reason);
        let mut events: Vec<_> = events
            .map(|event| {
                (
                    event["metadata"]["resourceVersion"]
                        .as_str()
                        .and_then(|text| text.parse::<u64>().ok()),
                    &event["note"],
                )
            })
            .collect();
        events.sort_by_key(|(version, _)| *version);
        events
            .iter()
            .map(|(_, note)| note.as_str().expect("a note").to_owned())
            .collect()
    }
}
