//! Checks watch resumption. A client keeps a model of its results, is disconnected after every
//! frame and resumes on another node, while other clients write, leadership moves and nodes stop or
//! are killed. Every state that it sees must be one that the group had, in order, ending with the
//! latest.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{
    common::{
        Node,
        group::{form, leader},
    },
    support::{
        self, Http, Watch,
        group::{group, member, transfer},
        quick, until,
    },
};

const APP: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
const purses = table("purses", { name: t.text(64), coins: t.int() }, { indexes: { byName: ["name"] } });
function purse(db, name) { return db.purses.byName.range({ name }).first(); }
export const open = mutation({ args: { name: t.text(64), coins: t.int() } },
  (tx, row) => { tx.purses.insert(row); });
export const move = mutation({ args: { from: t.text(64), to: t.text(64), coins: t.int() } }, (tx, { from, to, coins }) => {
  const [a, b] = [purse(tx, from), purse(tx, to)];
  tx.purses.patch(a.id, { coins: a.coins - coins });
  tx.purses.patch(b.id, { coins: b.coins + coins });
  return tx.purses.range().all().map((p) => p.coins);
});
export const coins = query({ args: { name: t.text(64) } }, (db, { name }) => purse(db, name).coins);
export const all = query({ args: {} }, (db) => db.purses.range().all().map((p) => p.coins));
"#;

const NAMES: [&str; 3] = ["a", "b", "c"];
const COINS: i64 = 100;

/// The purse balances after each acknowledged mutation.
type History = Arc<Mutex<BTreeMap<u64, Vec<i64>>>>;

/// Transfers coins until stopped, exactly once per transfer, through any available node.
async fn writer(nodes: Vec<Http>, number: usize, stop: Arc<AtomicBool>, history: History) {
    for i in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let (from, to) = (NAMES[i % 3], NAMES[(i + 1 + number) % 3]);
        if from == to {
            continue;
        }
        let args = json!({ "from": from, "to": to, "coins": 1 + i % 7 }).to_string();
        let key = format!("w{number}-{i}");
        let mut at = i;
        let got = loop {
            at += 1;
            let http = &nodes[at % nodes.len()];
            let headers = [("idempotency-key", &*key)];
            let sent = http
                .try_send(
                    http.calls,
                    http::Method::POST,
                    "/v1/p/_/m/move",
                    &headers,
                    args.clone(),
                )
                .await;
            match sent {
                Some(got) if got.status == 200 => break got,
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        };
        let revision = got.header("flower-revision").parse().unwrap();
        let coins = serde_json::from_slice(&got.body).unwrap();
        history.lock().insert(revision, coins);
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

/// A client's view: the etag and result of each query at one revision.
#[derive(Default)]
struct Model {
    shown: BTreeMap<String, (String, Value)>,
    revision: u64,
    /// Every state seen, with its revision.
    states: Vec<(u64, Vec<i64>)>,
}

impl Model {
    fn body(&self) -> String {
        let mut queries: Vec<Value> = NAMES
            .iter()
            .map(|name| json!({ "id": name, "name": "coins", "args": { "name": name } }))
            .collect();
        queries.push(json!({ "id": "all", "name": "all" }));
        for query in &mut queries {
            if let Some((etag, _)) = self.shown.get(query["id"].as_str().unwrap()) {
                query["etag"] = json!(etag);
            }
        }
        json!({ "queries": queries }).to_string()
    }

    async fn resume(&self, http: &Http) -> Option<Watch> {
        let last = self.revision.to_string();
        let headers = [("last-event-id", &*last)];
        http.try_watch(&headers, &self.body()).await.ok()
    }

    /// Applies one frame, or records the end of the stream.
    fn take(&mut self, event: &support::Event) {
        match &*event.name {
            "step" => {
                assert!(
                    event.data["from"].as_u64().unwrap() >= self.revision || self.states.is_empty()
                );
                for change in event.data["changes"].as_array().unwrap() {
                    let text = |field: &str| change[field].as_str().unwrap().to_owned();
                    let value = change["value"].clone();
                    let before = self.shown.insert(text("q"), (text("etag"), value.clone()));
                    assert_ne!(before.map(|b| b.1), Some(value), "told again");
                }
            }
            "same" => {}
            other => return assert!(["open", "moved"].contains(&other), "{event:?}"),
        }
        let to = event.id.unwrap();
        assert!(to >= self.revision, "back from {} to {to}", self.revision);
        self.revision = to;
        if self.shown.len() == 4 {
            let coins = NAMES.map(|name| self.shown[name].1.as_i64().unwrap());
            assert_eq!(json!(coins), self.shown["all"].1, "all of one revision");
            assert_eq!(coins.iter().sum::<i64>(), 3 * COINS);
            self.states.push((to, coins.to_vec()));
        }
    }
}

/// Reads `frames` frames from each stream, then moves to the next node.
async fn checker(
    nodes: Vec<Http>,
    frames: usize,
    stop: Arc<AtomicBool>,
    resumed: Arc<AtomicUsize>,
) -> Model {
    let mut model = Model::default();
    let mut at = frames;
    while !stop.load(Ordering::Relaxed) {
        at += 1;
        let Some(mut watch) = model.resume(&nodes[at % nodes.len()]).await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        resumed.fetch_add(1, Ordering::Relaxed);
        for _ in 0..frames {
            match watch.next().await {
                Some(event) => model.take(&event),
                None => break,
            }
        }
    }
    model
}

/// Starts a checker, and returns it with its count of resumptions.
fn start_checker(
    nodes: &[Http],
    frames: usize,
    stop: &Arc<AtomicBool>,
) -> (tokio::task::JoinHandle<Model>, Arc<AtomicUsize>) {
    let resumed = Arc::new(AtomicUsize::new(0));
    let checker = checker(nodes.to_vec(), frames, stop.clone(), resumed.clone());
    (tokio::spawn(checker), resumed)
}

/// Writers and checkers running against a group.
struct Workload {
    nodes: Vec<Http>,
    history: History,
    stop: Arc<AtomicBool>,
    done: Arc<AtomicBool>,
    writers: Vec<tokio::task::JoinHandle<()>>,
    checkers: Vec<(tokio::task::JoinHandle<Model>, Arc<AtomicUsize>)>,
}

impl Workload {
    async fn begin(nodes: Vec<Http>) -> Self {
        for name in NAMES {
            let args = json!({ "name": name, "coins": COINS });
            nodes[0].mutate("open", name, args).await.ok();
        }
        // A watch reads its node's local state, so every node must have the purses first.
        for http in &nodes {
            http.query("all", "fresh", json!({})).await.ok();
        }
        let (history, stop) = (History::default(), Arc::new(AtomicBool::new(false)));
        let writers = (0..2)
            .map(|n| tokio::spawn(writer(nodes.clone(), n, stop.clone(), history.clone())))
            .collect();
        // One checker disconnects after every frame that follows `open`, and the others less often.
        let done = Arc::new(AtomicBool::new(false));
        let checkers = [1, 2, 3, 9].map(|frames| start_checker(&nodes, frames, &done));
        Self {
            nodes,
            history,
            stop,
            done,
            writers,
            checkers: checkers.into(),
        }
    }

    async fn goes_on(&self) {
        let before = self.history.lock().len();
        until("mutations go on", async || {
            self.history.lock().len() >= before + 40
        })
        .await;
    }

    /// Stops the workload, and checks every state seen against the history.
    async fn verify(self) {
        for (_, resumed) in &self.checkers {
            until("watches are resumed", async || {
                resumed.load(Ordering::Relaxed) > 20
            })
            .await;
        }
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await.unwrap();
        }
        let (newest, coins) = {
            let history = self.history.lock();
            let (revision, coins) = history.last_key_value().unwrap();
            (*revision, coins.clone())
        };
        tokio::time::sleep(Duration::from_millis(300)).await;
        self.done.store(true, Ordering::Relaxed);
        for (checker, _) in self.checkers {
            let mut model = checker.await.unwrap();
            // One more resumption delivers any missed updates.
            let mut last = model
                .resume(&self.nodes[0])
                .await
                .expect("a node that is there");
            while model.revision < newest || model.shown.is_empty() {
                let event = last.next().await.unwrap();
                model.take(&event);
            }
            assert_eq!(model.states.last().unwrap().1, coins);
            // The balances at a revision are those after the last mutation at or before it.
            let history = self.history.lock();
            let start = vec![COINS; 3];
            for (revision, state) in &model.states {
                let at = history.range(..=revision).next_back();
                let expected = at.map_or(&start, |(_, coins)| coins);
                assert_eq!(state, expected, "at revision {revision}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_see_only_real_states_in_order_ending_with_the_latest() {
    let mut serve = quick();
    serve.watches.opens = 100_000;
    serve.watches.heartbeat_ms = 200;
    let mut nodes = group(APP, serve).await;
    let work = Workload::begin(nodes.iter().map(|node| node.http.clone()).collect()).await;
    work.goes_on().await;
    transfer(&nodes[0], &nodes[1]).await;
    work.goes_on().await;
    transfer(&nodes[1], &nodes[2]).await;
    work.goes_on().await;
    // The leader stops, and tells its watches to reconnect elsewhere.
    nodes.pop().unwrap().running.stop().await.unwrap();
    work.goes_on().await;
    work.verify().await;
}

/// Uses real processes, so that they can be killed at any point.
#[test]
fn a_killed_leader_leaves_no_gap_in_watches() {
    const MORE: [&str; 4] = [
        "--limit-watch-opens",
        "100000",
        "--watch-heartbeat-ms",
        "200",
    ];
    let dir = tempfile::tempdir().unwrap();
    let start = |name| Node::start(dir.path(), name, &MORE);
    let mut nodes = ["a", "b", "c"].map(start);
    form(&nodes, APP);
    let at = |port: u16| ([127, 0, 0, 1], port).into();
    let http = |node: &Node| Http::new(at(node.base), at(node.base + 2), false);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let work = runtime.block_on(Workload::begin(nodes.iter().map(http).collect()));
    for _ in 0..2 {
        runtime.block_on(work.goes_on());
        let killed = leader(&nodes, &[0, 1, 2]);
        nodes[killed].kill();
        runtime.block_on(work.goes_on());
        nodes[killed].restart(&MORE);
        nodes[killed].report("it is back", |r| r.ready);
    }
    runtime.block_on(work.verify());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_accepts_changes_to_a_watch() {
    let nodes = group(APP, quick()).await;
    for name in NAMES {
        let args = json!({ "name": name, "coins": COINS });
        nodes[0].http.mutate("open", name, args).await.ok();
    }
    let args = json!({ "name": "c" });
    nodes[1].http.query("coins", "fresh", args).await.ok();
    // The watch is on one node, and the change arrives through another.
    let mut watch = nodes[1].http.watch(json!([])).await;
    let id = watch.next().await.unwrap().data["watch"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(id.starts_with(&member(&nodes[1]).to_string()));
    for (i, node) in [&nodes[0], &nodes[2], &nodes[1]].into_iter().enumerate() {
        let query = json!({ "id": format!("q{i}"), "name": "coins", "args": { "name": NAMES[i] } });
        let got = node.http.change_watch(&id, json!({ "add": [query] })).await;
        assert_eq!(got.ok()["queries"], json!(i + 1));
        let step = watch.find("step").await;
        assert_eq!(step.data["changes"][0]["value"], json!(COINS));
    }
    drop(watch);
    until("it is gone", async || {
        let got = nodes[0].http.change_watch(&id, json!({})).await;
        got.status == 410 && got.problem().1 == "watch-gone"
    })
    .await;
    // A watch id of an unknown member is refused.
    let nobody = format!("{:016x}-{}", 5, "0".repeat(32));
    assert_eq!(
        nodes[0]
            .http
            .change_watch(&nobody, json!({}))
            .await
            .problem()
            .0,
        410
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bounded_read_fails_when_it_would_be_too_stale() {
    let mut nodes = group(APP, quick()).await;
    let open = json!({ "name": "a", "coins": COINS });
    nodes[0].http.mutate("open", "a", open).await.ok();
    let args = json!({ "name": "a" });
    for node in &nodes {
        node.http.query("coins", "fresh", args.clone()).await.ok();
        let got = node
            .http
            .query("coins", "bounded; ms=2000", args.clone())
            .await;
        assert_eq!(got.ok(), json!(COINS));
        assert_eq!(got.header("flower-read-served"), "bounded; ms=2000");
    }
    // An isolated node soon reports that it may be behind, but still serves local reads.
    let alone = nodes.remove(0);
    for node in nodes {
        node.running.stop().await.unwrap();
    }
    let headers = [
        ("flower-read", "bounded; ms=400"),
        ("flower-deadline-ms", "1000"),
    ];
    until("it is too stale", async || {
        let http = &alone.http;
        let got = http
            .send(
                http.calls,
                http::Method::POST,
                "/v1/p/_/q/coins",
                &headers,
                args.to_string(),
            )
            .await;
        got.status == 503 && got.problem().1 == "too-stale"
    })
    .await;
    let long = alone
        .http
        .query("coins", "bounded; ms=600000", args.clone())
        .await;
    assert_eq!(long.ok(), json!(COINS), "its last contact is not that old");
    assert_eq!(
        alone.http.query("coins", "local", args).await.ok(),
        json!(COINS)
    );
}
