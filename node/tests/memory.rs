//! Large writes and read sets in the memory account of a real process.
#![cfg(target_os = "linux")]

use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    common::{
        Node,
        group::{form, wait},
    },
    support::{Http, until},
};

const APP: &str = r#"
import { mutation, query, t, table, timer } from "@flower/sdk";

table("notes", { user: t.int(), text: t.text(250000) }, { indexes: { byUser: ["user"] } });

const insert = (tx, { user, rows, bytes }) => {
  const text = "x".repeat(bytes);
  for (let row = 0; row < rows; row++) tx.notes.insert({ user, text });
};
const batch = { user: t.int(), rows: t.int(), bytes: t.int() };
// An attempt that was stopped for memory must not commit, even if it catches the error.
const insertOrNot = (tx, args) => { try { insert(tx, args); } catch {} };
const later = timer("later", { args: batch }, insertOrNot);

export const save = mutation({ args: batch }, insertOrNot);
export const saveLater = mutation({ args: batch }, (tx, args) => {
  for (let copy = 0; copy < 2; copy++) later.set(tx, args, { key: `${copy}`, afterMs: 0 });
});
export const fill = mutation({ args: { users: t.int(), rows: t.int() } }, (tx, { users, rows }) => {
  for (let row = 0; row < users * rows; row++) tx.notes.insert({ user: row % users, text: "" });
});
export const edit = mutation({ args: { user: t.int(), text: t.text() } }, (tx, { user, text }) => {
  tx.notes.patch(tx.notes.byUser.range({ user }).first().id, { text });
});
export const list = query({ args: { user: t.int() } }, (db, { user }) => db.notes.byUser.range({ user }).all());
export const count = query({ args: { user: t.int() } }, (db, { user }) => db.notes.byUser.range({ user }).count());
"#;

fn start(dir: &std::path::Path, flags: &[&str]) -> (Node, Http) {
    let node = Node::start(dir, "a", flags);
    form(std::slice::from_ref(&node), APP);
    let address = |port| ([127, 0, 0, 1], port).into();
    let http = Http::new(address(node.base), address(node.base + 2), false);
    (node, http)
}

/// The account knows its limits after its first measurement.
async fn wait_for_account(http: &Http) {
    let has_limits = async || {
        let resources = http.report().await.resources;
        resources.is_some_and(|resources| resources.memory_account.is_some())
    };
    until("the account has limits", has_limits).await;
}

/// A busy machine can exceed the call's deadline, but nothing else may go wrong.
async fn save(http: &Http, key: String, batch: Value) {
    until("it is saved", async || {
        let response = http.mutate("save", &key, batch.clone()).await;
        response.status != 504 && response.ok().is_null()
    })
    .await;
}

#[test]
fn large_writes_that_do_not_fit_together_take_turns_and_timers_lose_no_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, http) = start(dir.path(), &["--memory-limit-bytes", "256Mi"]);
    wait(async {
        wait_for_account(&http).await;
        let postponed = async || http.metric("flower_writes_postponed_total").await;
        let count = async |user| http.query("count", "fresh", json!({ "user": user })).await;
        let batch = |user| json!({ "user": user, "rows": 78, "bytes": 200_000 });
        let mut user = 0;
        until("a mutation is postponed", async || {
            user += 1;
            join_all(["a", "b"].map(|key| save(&http, format!("{key}{user}"), batch(user)))).await;
            assert_eq!(count(user).await.ok(), json!(2 * 78));
            postponed().await > 0
        })
        .await;
        let before = postponed().await;
        until("a timer is postponed", async || {
            user += 1;
            http.mutate("saveLater", "", batch(user)).await.ok();
            let have_run = async || count(user).await.ok() == json!(2 * 78);
            until("both timers have run", have_run).await;
            postponed().await > before
        })
        .await;
        let failures = r#"flower_timer_runs_total{outcome="failed"}"#;
        assert_eq!(http.metric(failures).await, 0);
        let reserved = r#"flower_memory_reserved_bytes{owner="large_writes"}"#;
        until("their memory is free", async || {
            http.metric(reserved).await == 0
        })
        .await;
    });
}

fn list(user: u64) -> Value {
    json!({ "name": "list", "args": { "user": user } })
}

#[test]
fn a_write_reruns_one_of_many_watched_lists_whatever_the_size_of_the_query_cache() {
    const USERS: u64 = 100;
    let dir = tempfile::tempdir().unwrap();
    let (_node, http) = start(dir.path(), &["--query-cache-bytes", "64Ki"]);
    wait(async {
        wait_for_account(&http).await;
        let rows = json!({ "users": USERS, "rows": 50 });
        http.mutate("fill", "", rows).await.ok();
        let lists = Vec::from_iter((0..USERS).map(list));
        let mut watch = http.watch(json!(lists)).await;
        watch.find("step").await;
        let read_sets = async || http.metric("flower_watch_read_set_bytes").await;
        let bytes = read_sets().await;
        assert!((USERS << 10..USERS << 11).contains(&bytes), "{bytes}");
        let reserved = r#"flower_memory_reserved_bytes{owner="watches"}"#;
        assert!(http.metric(reserved).await > bytes);

        let before = http.metric("flower_query_evaluations_total").await;
        for user in 0..10 {
            let (name, args) = match user % 2 {
                0 => ("edit", json!({ "user": user, "text": "new" })),
                _ => ("save", json!({ "user": user, "rows": 1, "bytes": 1 })),
            };
            http.mutate(name, "", args).await.ok();
            let update = watch.next_update().await;
            assert_eq!(update.data["changes"][0]["q"], user.to_string());
        }
        let after = http.metric("flower_query_evaluations_total").await;
        assert_eq!(after - before, 10);

        let bytes = read_sets().await;
        let mut equal = http.watch(json!(lists)).await;
        equal.find("step").await;
        assert_eq!(read_sets().await, bytes);
        drop((watch, equal));
        until("they are released", async || read_sets().await == 0).await;
    });
}
