//! Watches and the query cache on loopback: the updates that clients receive, and isolation between
//! clients.

use std::{
    io,
    sync::{Arc, Mutex, OnceLock},
    time::Instant,
};

use flower_api::limits::KIB;
use flower_group::users::tokens::Tokens;
use flower_runtime::{
    config::{ServeSettings, WatchLimits},
    host::Host,
};
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{self, Http, PATIENCE, TestNode, Watch, quick, until};

const APP: &str = r#"
import { fault, mutation, query, t, table } from "@flower/sdk";

table("counters", { name: t.text(64), value: t.int() }, { indexes: { byName: ["name"] } });

export const bump = mutation(
  { args: { name: t.text(64), by: t.int() }, returns: t.int() },
  (tx, { name, by }) => {
    const row = tx.counters.byName.range({ name }).first();
    const value = (row ? row.value : 0) + by;
    if (row) tx.counters.patch(row.id, { value });
    else tx.counters.insert({ name, value });
    return value;
  },
);
export const read = query({ args: { name: t.text(64) }, allow: "anyone" },
  (db, { name }) => { const row = db.counters.byName.range({ name }).first(); return row ? row.value : 0; });
export const must = query({ args: { name: t.text(64) }, errors: { gone: 404 } },
  (db, { name }) => { const row = db.counters.byName.range({ name }).first(); if (!row) throw fault("gone"); return row.value; });
export const large = query({ args: { name: t.text(64), size: t.int() } },
  (db, { name, size }) => { const row = db.counters.byName.range({ name }).first(); return (row ? row.value : 0) + "x".repeat(size); });
export const clock = query({ args: { name: t.text(64) } },
  (db, { name }) => [db.counters.byName.range({ name }).count(), db.now]);
"#;

async fn bump(http: &Http, name: &str) -> u64 {
    let got = http
        .mutate("bump", "", json!({ "name": name, "by": 1 }))
        .await;
    got.ok();
    got.header("flower-revision").parse().unwrap()
}

fn read(id: &str, name: &str) -> Value {
    json!({ "id": id, "name": "read", "args": { "name": name } })
}

fn with(limits: WatchLimits) -> ServeSettings {
    ServeSettings {
        watches: limits,
        ..quick()
    }
}

/// The changes in an update, by query id.
fn changes(step: &support::Event) -> Vec<(String, Value)> {
    let list = step.data["changes"].as_array().unwrap();
    let one = |c: &Value| (c["q"].as_str().unwrap().to_owned(), c["value"].clone());
    list.iter().map(one).collect()
}

fn etags(step: &support::Event) -> Vec<String> {
    let list = step.data["changes"].as_array().unwrap();
    list.iter()
        .map(|c| c["etag"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_is_cached_until_its_read_set_is_written() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    bump(http, "a").await;
    let evaluations = async || http.metric("flower_query_evaluations_total").await;
    let args = json!({ "name": "a" });
    let first = http.query("read", "local", args.clone()).await;
    assert_eq!(first.ok(), json!(1));
    let tag = first.header("etag").to_owned();
    assert!(tag.starts_with('"') && tag.len() == 34, "{tag}");
    assert_eq!(first.header("cache-control"), "private, no-cache");
    assert_eq!(first.header("vary"), "authorization, flower-read");
    let before = evaluations().await;
    // The result stays cached after a write to another row, for any spelling of the arguments and
    // for every read class.
    let revision = bump(http, "b").await;
    for class in [
        "local",
        "fresh",
        "bounded; ms=60000",
        &format!("session; min={revision}"),
    ] {
        let got = http
            .send(
                http.calls,
                Method::POST,
                "/v1/p/_/q/read",
                &[("flower-read", class)],
                " {\"name\" : \"\\u0061\"}",
            )
            .await;
        assert_eq!((got.ok(), got.header("etag")), (json!(1), &*tag), "{class}");
        assert_eq!(got.header("flower-revision"), revision.to_string());
        assert_eq!(got.header("flower-read-served"), class);
    }
    assert_eq!(evaluations().await, before);
    assert!(http.metric("flower_query_cache_hits_total").await >= 4);
    assert!(http.metric("flower_query_cache_bytes").await > 0);

    // A result that the client already has is not sent again.
    let get = "/v1/p/_/q/read?args=%7B%22name%22%3A%22a%22%7D";
    let named = async |value: &str| {
        let headers = [("if-none-match", value)];
        http.send(http.calls, Method::GET, get, &headers, "").await
    };
    let same = named(&format!("\"x\", W/{tag}")).await;
    assert_eq!((same.status.as_u16(), same.body.len()), (304, 0));
    assert_eq!(same.header("etag"), tag);
    assert_eq!(same.header("flower-revision"), revision.to_string());
    for other in [
        "\"x\"",
        "garbage",
        "\"",
        "W/",
        ",,",
        &tag[1..],
        &"z".repeat(4_000),
    ] {
        assert_eq!(named(other).await.ok(), json!(1), "{other}");
    }
    bump(http, "a").await;
    let changed = named(&tag).await;
    assert_eq!(changed.ok(), json!(2));
    assert_ne!(changed.header("etag"), tag);
    assert_eq!(evaluations().await, before + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_that_depend_on_the_time_are_not_cached() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let evaluations = async || http.metric("flower_query_evaluations_total").await;
    let before = evaluations().await;
    for _ in 0..3 {
        let got = http.query("clock", "local", json!({ "name": "a" })).await;
        got.ok();
    }
    assert_eq!(evaluations().await, before + 3);
    // Arguments of the wrong type, and malformed ones.
    let wrong = http.query("read", "local", json!({ "name": 1 })).await;
    assert_eq!(wrong.problem(), (400, "invalid-args".into()));
    let deep = format!("{{\"name\":{}1{}}}", "[".repeat(300), "]".repeat(300));
    let deep = http
        .send(http.calls, Method::POST, "/v1/p/_/q/read", &[], deep)
        .await;
    assert_eq!(deep.problem(), (400, "malformed".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_sends_only_changed_results() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let first = bump(http, "a").await;
    let gone = json!({ "id": "gone", "name": "must", "args": { "name": "c" } });
    let mut watch = http
        .watch(json!([
            read("a", "a"),
            read("b", "b"),
            read("again", "a"),
            gone
        ]))
        .await;
    assert_eq!(
        watch.headers["content-type"],
        "text/event-stream; charset=utf-8"
    );
    let open = watch.next().await.unwrap();
    assert_eq!((&*open.name, open.id), ("open", None));
    let id = open.data["watch"].as_str().unwrap().to_owned();
    let error = watch.next().await.unwrap();
    assert_eq!((&*error.name, &error.data["q"]), ("error", &json!("gone")));
    assert_eq!(error.data["problem"]["code"], "fault:gone");
    let step = watch.next().await.unwrap();
    assert_eq!((&*step.name, step.id), ("step", Some(first)));
    assert_eq!(step.data["from"], 0);
    let expected = [("a", 1), ("again", 1), ("b", 0)].map(|(q, v)| (q.to_owned(), json!(v)));
    let mut sent = changes(&step);
    sent.sort_by(|x, y| x.0.cmp(&y.0));
    assert_eq!(sent, expected);

    let second = bump(http, "b").await;
    let step = watch.next_update().await;
    assert_eq!(changes(&step), [("b".to_owned(), json!(1))]);
    assert_eq!((step.id, &step.data["from"]), (Some(second), &json!(first)));
    // The query without a result gets one, because its read set was written.
    let third = bump(http, "c").await;
    let step = watch.next_update().await;
    assert_eq!(changes(&step), [("gone".to_owned(), json!(1))]);
    assert_eq!(step.id, Some(third));

    // One write that no query reads, and one that leaves the value unchanged.
    bump(http, "z").await;
    http.mutate("bump", "", json!({ "name": "a", "by": 0 }))
        .await
        .ok();
    // Add a query, remove one, and reuse the id of another.
    let change = json!({ "remove": ["again", "b"], "add": [read("b", "z"), read("new", "b")] });
    let patched = http.change_watch(&id, change).await.ok();
    assert_eq!(patched, json!({ "watch": id, "queries": 4 }));
    let step = watch.next_update().await;
    let mut sent = changes(&step);
    sent.sort_by(|x, y| x.0.cmp(&y.0));
    assert_eq!(
        sent,
        [("b".to_owned(), json!(1)), ("new".to_owned(), json!(1))]
    );
    assert_eq!(http.metric("flower_watches").await, 1);
    assert_eq!(http.metric("flower_watched_queries").await, 4);
    assert!(http.metric("flower_watch_steps_total").await >= 4);
    assert!(http.metric("flower_watch_bytes").await > 0);
    drop(watch);
    until("the watch is closed", async || {
        http.metric("flower_watches").await == 0
    })
    .await;
    let late = http.change_watch(&id, json!({})).await;
    assert_eq!(late.problem(), (410, "watch-gone".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_update_starts_where_the_previous_one_ended() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let mut sent = bump(http, "a").await;
    let mut watch = http.watch(json!([read("a", "a")])).await;
    let step = watch.next_update().await;
    assert_eq!((&*step.name, step.id), ("open", None));
    assert_eq!(watch.next_update().await.id, Some(sent));
    // A write that leaves the result unchanged advances the watch without notifying the client.
    let evaluations = async || http.metric("flower_query_evaluations_total").await;
    let before = evaluations().await;
    let nothing = json!({ "name": "a", "by": 0 });
    http.mutate("bump", "", nothing).await.ok();
    let evaluated = async || evaluations().await > before;
    until("it is evaluated again", evaluated).await;
    bump(http, "a").await;
    let step = loop {
        let event = watch.next().await.unwrap();
        if event.name == "step" {
            break event;
        }
        sent = event.id.unwrap_or(sent);
    };
    assert_eq!(step.data["from"], sent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_watch_gets_only_the_results_it_lacks() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let first = bump(http, "a").await;
    let mut watch = http.watch(json!([read("a", "a"), read("b", "b")])).await;
    let step = watch.find("step").await;
    let mut tags: Vec<(String, String)> = changes(&step)
        .into_iter()
        .map(|(q, _)| q)
        .zip(etags(&step))
        .collect();
    tags.sort();
    drop(watch);
    let resume = |last: u64, a: &str, b: &str| {
        let mut queries = [read("a", "a"), read("b", "b")];
        queries[0]["etag"] = json!(a);
        queries[1]["etag"] = json!(b);
        let body = json!({ "queries": queries }).to_string();
        let last = last.to_string();
        async move { http.try_watch(&[("last-event-id", &last)], &body).await }
    };
    // Nothing has changed, and the first frame says only that.
    let mut same = resume(first, &tags[0].1, &tags[1].1)
        .await
        .unwrap_or_else(|_| panic!());
    assert_eq!(same.next().await.unwrap().data["revision"], json!(first));
    let frame = same.next().await.unwrap();
    assert_eq!((&*frame.name, frame.id), ("same", Some(first)));
    // One result has changed.
    let second = bump(http, "b").await;
    let mut one = resume(first, &tags[0].1, &tags[1].1)
        .await
        .unwrap_or_else(|_| panic!());
    let step = one.find("step").await;
    assert_eq!(changes(&step), [("b".to_owned(), json!(1))]);
    assert_eq!((&step.data["from"], step.id), (&json!(first), Some(second)));
    // With invalid etags, all results are sent.
    for bad in ["", "\"", "W/\"\"", "\"zz\"", "null", &"x".repeat(10_000)] {
        let mut all = resume(first, bad, bad)
            .await
            .unwrap_or_else(|_| panic!("{bad}"));
        assert_eq!(changes(&all.find("step").await).len(), 2, "{bad}");
    }
    // A future revision is awaited, up to a timeout.
    let body = json!({ "queries": [read("a", "a")] }).to_string();
    let ahead = (second + 1).to_string();
    let headers = [("last-event-id", &*ahead), ("flower-deadline-ms", "300")];
    let refused = http.try_watch(&headers, &body).await.err().unwrap();
    assert_eq!(refused.problem(), (504, "timeout".into()));
    let headers = [("last-event-id", &*ahead)];
    let (opened, _) = tokio::join!(http.try_watch(&headers, &body), bump(http, "a"));
    let mut opened = opened.unwrap_or_else(|_| panic!());
    assert_eq!(
        changes(&opened.find("step").await),
        [("a".to_owned(), json!(2))]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_watches_are_refused_with_specific_errors() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let refused = async |headers: &[(&str, &str)], body: &str| {
        let got = http
            .try_watch(headers, body)
            .await
            .err()
            .expect("a refusal");
        (got.problem(), got.json())
    };
    let many: Vec<Value> = (0..1_001).map(|i| read(&i.to_string(), "a")).collect();
    let (problem, sent) = refused(&[], &json!({ "queries": many }).to_string()).await;
    assert_eq!(problem, (413, "too-large".into()));
    assert_eq!(sent["setting"], "FLOWER_LIMIT_WATCH_QUERIES");
    assert!(sent["detail"].as_str().unwrap().contains("1000"), "{sent}");
    // The refusal comes before any wait for a future revision.
    let ahead = [("last-event-id", "999999999")];
    let (problem, _) = refused(&ahead, &json!({ "queries": many }).to_string()).await;
    assert_eq!(problem, (413, "too-large".into()));
    let long = "x".repeat(129);
    for bad in [
        "",
        "{}",
        "[]",
        "{\"queries\":1}",
        "{\"queries\":[{}]}",
        "{\"queries\":[{\"name\":\"read\",\"etag\":7}]}",
        "{\"queries\":[{\"name\":\"read\",\"id\":\"\"}]}",
        "{\"queries\":[{\"name\":\"read\",\"id\":\"a\"},{\"name\":\"read\",\"id\":\"a\"}]}",
        "{\"queries\":[],\"x\":1}",
        &format!("{{\"queries\":[{{\"name\":\"read\",\"id\":\"{long}\"}}]}}"),
    ] {
        assert_eq!(
            refused(&[], bad).await.0,
            (400, "malformed".into()),
            "{bad}"
        );
    }
    for bad in ["", "x", "-1", "1.5", "99999999999999999999"] {
        let (problem, _) = refused(&[("last-event-id", bad)], "{\"queries\":[]}").await;
        assert_eq!(problem, (400, "malformed".into()), "{bad}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_change_is_refused_and_the_watch_continues() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    // An unknown watch, another member's watch, and a malformed id.
    let mut watch = http.watch(json!([])).await;
    let id = watch.next().await.unwrap().data["watch"]
        .as_str()
        .unwrap()
        .to_owned();
    let (member, number) = id.split_once('-').unwrap();
    let other = "0".repeat(32);
    for foreign in [
        &format!("{member}-{other}"),
        &format!("{:016x}-{number}", 7),
        "x",
        &"0".repeat(49),
        &format!("{id}0"),
    ] {
        let got = http.change_watch(foreign, json!({})).await;
        assert_eq!(got.problem(), (410, "watch-gone".into()), "{foreign}");
    }
    // This node does not parse a change to another member's watch.
    let foreign = format!("{:016x}-{number}", 7);
    let got = http.change_watch(&foreign, json!({ "x": 1 })).await;
    assert_eq!(got.problem(), (410, "watch-gone".into()));
    let change = json!({ "add": [{ "name": "read", "args": { "name": "a" } }] });
    assert_eq!(
        http.change_watch(&id, change).await.problem().1,
        "malformed"
    );
    let change = json!({ "remove": ["nope"] });
    assert_eq!(
        http.change_watch(&id, change).await.problem().1,
        "malformed"
    );
    let many: Vec<Value> = (0..1_001).map(|i| read(&i.to_string(), "a")).collect();
    let got = http.change_watch(&id, json!({ "add": many })).await;
    assert_eq!(got.problem(), (413, "too-large".into()));
    // The watch stays open, with no queries.
    assert_eq!(watch.next().await.unwrap().name, "same");
    // An unknown function or missing arguments fail only that query.
    let mut watch = http
        .watch(json!([{ "name": "nope" }, { "name": "read" }, read("a", "a")]))
        .await;
    let codes = [watch.find("error").await, watch.find("error").await];
    let codes: Vec<_> = codes
        .iter()
        .map(|e| e.data["problem"]["code"].clone())
        .collect();
    assert!(codes.contains(&json!("unknown-function")) && codes.contains(&json!("invalid-args")));
    assert_eq!(
        changes(&watch.find("step").await),
        [("a".to_owned(), json!(0))]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_query_does_not_end_the_others_in_its_watch() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let mut watch = http.watch(json!([read("a", "a")])).await;
    let id = watch.next().await.unwrap().data["watch"].clone();
    watch.find("step").await;
    // A lone surrogate, as sent by a page that truncates strings.
    let half = r#"{"id":"half","name":"read","args":{"name":"\ud83d"}}"#;
    let name = r#"{"id":"name","name":"a/b"}"#;
    let deep = format!(
        r#"{{"id":"deep","name":"read","args":{{"name":{}{}}}}}"#,
        "[".repeat(150),
        "]".repeat(150)
    );
    let path = format!("/v1/p/_/watch/{}", id.as_str().unwrap());
    let change = format!(r#"{{"add":[{half},{name},{deep}]}}"#);
    let changed = http.send(http.calls, Method::PATCH, &path, &[], change);
    assert_eq!(changed.await.ok()["queries"], 4);
    let mut sent = Vec::new();
    for _ in 0..3 {
        let error = watch.find("error").await;
        let (of, why) = (&error.data["q"], &error.data["problem"]["code"]);
        sent.push(format!(
            "{} {}",
            of.as_str().unwrap(),
            why.as_str().unwrap()
        ));
    }
    sent.sort();
    let expected = [
        "deep invalid-args",
        "half invalid-args",
        "name unknown-function",
    ];
    assert_eq!(sent, expected);
    bump(http, "a").await;
    let step = loop {
        let step = changes(&watch.find("step").await);
        if !step.is_empty() {
            break step;
        }
    };
    assert_eq!(step, [("a".to_owned(), json!(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_query_is_evaluated_once_for_all_its_watchers() {
    let node = TestNode::serving(APP, quick()).await;
    let http = &node.http;
    let mut watches = Vec::new();
    for _ in 0..20 {
        let mut watch = http.watch(json!([read("a", "a"), read("b", "b")])).await;
        watch.find("step").await;
        watches.push(watch);
    }
    let before = http.metric("flower_query_evaluations_total").await;
    assert_eq!(http.metric("flower_watched_queries").await, 2);
    let revision = bump(http, "a").await;
    for watch in &mut watches {
        let step = watch.next_update().await;
        assert_eq!(
            (step.id, changes(&step)),
            (Some(revision), vec![("a".to_owned(), json!(1))])
        );
    }
    // After a write with the same result, the query is evaluated but nothing is sent.
    http.mutate("bump", "", json!({ "name": "a", "by": 0 }))
        .await
        .ok();
    until("it is evaluated", async || {
        http.metric("flower_query_evaluations_total").await == before + 2
    })
    .await;
    let steps = http.metric("flower_watch_steps_total").await;
    bump(http, "nobody's").await;
    assert_eq!(
        http.query("read", "local", json!({ "name": "a" }))
            .await
            .ok(),
        json!(1)
    );
    assert_eq!(
        http.metric("flower_query_evaluations_total").await,
        before + 2
    );
    assert_eq!(http.metric("flower_watch_steps_total").await, steps);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_follows_deployments_and_sends_heartbeats() {
    let limits = WatchLimits {
        heartbeat_ms: 100,
        ..WatchLimits::default()
    };
    let node = TestNode::serving(APP, with(limits)).await;
    let http = &node.http;
    let mut watch = http
        .watch(json!([read("a", "a"), { "id": "must", "name": "must", "args": { "name": "a" } }]))
        .await;
    watch.find("step").await;
    let revision = bump(http, "z").await;
    loop {
        let same = watch.next().await.unwrap();
        assert_eq!(same.name, "same");
        if same.id == Some(revision) {
            break;
        }
    }
    bump(http, "a").await;
    assert_eq!(changes(&watch.next_update().await).len(), 2);
    let next = APP
        .replace("export const must", "export const other")
        .replace(
            "row ? row.value : 0; });\nexport",
            "row ? -row.value : 0; });\nexport",
        );
    http.deploy(&next).await.ok();
    let reload = watch.next_update().await;
    assert_eq!(reload.name, "reload");
    assert!(!reload.data["deployment"].as_str().unwrap().is_empty());
    let error = watch.next_update().await;
    assert_eq!(
        (&error.data["q"], &error.data["problem"]["code"]),
        (&json!("must"), &json!("unknown-function"))
    );
    assert_eq!(
        changes(&watch.next_update().await),
        [("a".to_owned(), json!(-1))]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_token_ends_its_watches() {
    // The busy watch sends no heartbeats, because its updates are too frequent.
    for (busy, heartbeat_ms) in [(false, 100), (true, 3_600_000)] {
        let limits = WatchLimits {
            heartbeat_ms,
            ..WatchLimits::default()
        };
        let files = tempfile::tempdir().unwrap();
        let write = |kind: &str, token: &str| std::fs::write(files.path().join(kind), token);
        for kind in ["client", "admin", "peer"] {
            write(kind, "the-first-token-of-the-tests").unwrap();
        }
        let tokens = Tokens::open(Host::default(), files.path()).unwrap();
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let mut node = TestNode::start(dir, with(limits), tokens).await;
        node.http.token = Some("the-first-token-of-the-tests");
        node.bootstrap(1).await.ok();
        node.http.deploy(APP).await.ok();
        let mut watch = node.http.watch(json!([read("a", "a")])).await;
        watch.find("step").await;

        write("client", "the-second-token-of-the-tests").unwrap();
        assert!(node.tokens.reload().unwrap());
        node.http.token = Some("the-second-token-of-the-tests");
        if busy {
            bump(&node.http, "a").await;
        }
        let end = watch.next_update().await;
        let code = &end.data["problem"]["code"];
        assert_eq!((&*end.name, code), ("error", &json!("unauthenticated")));
        assert!(watch.next().await.is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_sends_heartbeats_during_unrelated_writes() {
    let limits = WatchLimits {
        heartbeat_ms: 1_000,
        ..WatchLimits::default()
    };
    let node = TestNode::serving(APP, with(limits)).await;
    let http = &node.http;
    bump(http, "a").await;
    let mut watch = http.watch(json!([read("a", "a")])).await;
    watch.find("step").await;
    let writes = async {
        loop {
            let nothing = json!({ "name": "a", "by": 0 });
            http.mutate("bump", "", nothing).await.ok();
        }
    };
    let sent = tokio::select! {
        sent = watch.next() => sent.unwrap(),
        () = writes => unreachable!("they do not end"),
    };
    assert_eq!(sent.name, "same");
}

/// A distinct query with a result of `size` bytes.
fn large(id: &str, size: usize) -> Value {
    json!({ "id": id, "name": "large", "args": { "name": "a", "size": size } })
}

fn with_a_small_cache() -> ServeSettings {
    ServeSettings {
        query_cache_bytes: 64 * KIB,
        ..quick()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unwatched_results_are_evicted_for_new_ones() {
    let node = TestNode::serving(APP, with_a_small_cache()).await;
    let http = &node.http;
    let mut watch = http.watch(json!([large("0", 12_000)])).await;
    let open = watch.find("open").await;
    let id = open.data["watch"].as_str().unwrap();
    watch.find("step").await;
    for n in 1..12 {
        let add = large(&n.to_string(), 12_000 + n);
        let change = json!({ "remove": [(n - 1).to_string()], "add": [add] });
        http.change_watch(id, change).await.ok();
        watch.find("step").await;
    }
    let args = json!({ "name": "a", "size": 15_000 });
    http.query("large", "local", args.clone()).await.ok();
    let hits = http.metric("flower_query_cache_hits_total").await;
    http.query("large", "local", args).await.ok();
    let after = http.metric("flower_query_cache_hits_total").await;
    assert_eq!(after, hits + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uncached_result_is_reevaluated_only_when_its_read_set_is_written() {
    let node = TestNode::serving(APP, with_a_small_cache()).await;
    let http = &node.http;
    // One result is too large for the cache, and the others do not all fit.
    let mut queries = vec![read("z", "z"), large("l", 40_000)];
    queries.extend((0..8).map(|n| large(&n.to_string(), 12_000 + n)));
    let count = queries.len() as u64;
    let mut watch = http.watch(json!(queries)).await;
    assert_eq!(changes(&watch.find("step").await).len() as u64, count);
    let evaluations = async || http.metric("flower_query_evaluations_total").await;
    let before = evaluations().await;
    for value in 1..=5 {
        bump(http, "z").await;
        assert_eq!(
            changes(&watch.next_update().await),
            [("z".to_owned(), json!(value))]
        );
        assert_eq!(evaluations().await, before + value);
    }
    bump(http, "a").await;
    assert_eq!(changes(&watch.next_update().await).len() as u64, count - 1);
    assert_eq!(evaluations().await, before + 5 + count - 1);
}

/// This process's log, which includes lines from concurrent tests.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn of_this_process() -> Self {
        static LOG: OnceLock<Log> = OnceLock::new();
        let begun = || {
            let log = Self::default();
            let lines = log.clone();
            let subscriber = tracing_subscriber::fmt()
                .with_ansi(false)
                .with_writer(move || lines.clone());
            subscriber.init();
            log
        };
        LOG.get_or_init(begun).clone()
    }

    fn holds(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.0.lock().unwrap()).contains(text)
    }
}

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend(line);
        Ok(line.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_names_the_limit_that_disconnected_a_client() {
    let log = Log::of_this_process();
    let limits = WatchLimits {
        stall_ms: 1_234,
        ..WatchLimits::default()
    };
    let node = TestNode::serving(APP, with(limits)).await;
    // The connection keeps receiving, but this stream's flow-control window is full.
    let http = Http::new(node.http.calls, node.http.admin, true);
    let sizes = (0..6).map(|n| large(&n.to_string(), 900_000 + n));
    let idle = http.watch(json!(sizes.collect::<Vec<_>>())).await;
    until("it is let go", async || {
        log.holds("limit_ms=1234 setting=\"FLOWER_CLIENT_STALL_MS\"")
    })
    .await;
    drop(idle);
}

/// Opens a watch and never reads from it.
async fn deaf(http: &Http, queries: &Value) -> tokio::net::TcpStream {
    let body = json!({ "queries": queries }).to_string();
    let mut stream = tokio::net::TcpStream::connect(http.calls).await.unwrap();
    let head = format!(
        "POST /v1/p/_/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_client_is_disconnected_and_the_others_miss_nothing() {
    let limits = WatchLimits {
        stall_ms: 4_000,
        step: 2_048 * KIB,
        ..WatchLimits::default()
    };
    let log = Log::of_this_process();
    let node = TestNode::serving(APP, with(limits)).await;
    let http = &node.http;
    let two = json!([large("l", 900 * 1024), large("m", 900 * 1024 + 1)]);
    let mut clients = Vec::new();
    for _ in 0..6 {
        clients.push(deaf(http, &two).await);
    }
    until("they are there", async || {
        http.metric("flower_watches").await >= 1
    })
    .await;
    let mut good = http.watch(json!([read("a", "a")])).await;
    assert_eq!(
        changes(&good.find("step").await),
        [("a".to_owned(), json!(0))]
    );
    for value in 1..=20 {
        bump(http, "a").await;
        let step = good.next_update().await;
        let seen = changes(&step)[0].1.as_u64().unwrap();
        assert_eq!(seen, value, "no step waits for another client");
        // Regardless of the clients, memory is bounded by two frames of two updates each, plus
        // names.
        assert!(http.metric("flower_watch_bytes").await < 5 << 20);
    }
    until("only the good one is left", async || {
        http.metric("flower_watches").await == 1
    })
    .await;
    assert_eq!(http.metric("flower_watch_bytes").await >> 20, 0);
    assert!(log.holds("limit_ms=500 setting=\"FLOWER_LIMIT_WATCH_STEP\""));
    // Their connections are closed too, after the data already in flight.
    for mut client in clients {
        let mut rest = Vec::new();
        let read = tokio::time::timeout(PATIENCE, client.read_to_end(&mut rest));
        let _ = read.await.expect("the connection ends");
    }
    // An update over the limit ends its watch with an error that names the setting.
    let mut watch = http.watch(json!([large("h", 2_100_000)])).await;
    let error = watch.find("error").await;
    assert_eq!(error.data["problem"]["setting"], "FLOWER_LIMIT_WATCH_STEP");
    assert!(watch.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_update_fails_before_it_is_fully_built() {
    let limits = WatchLimits {
        step: 1_024 * KIB,
        ..WatchLimits::default()
    };
    let node = TestNode::serving(APP, with(limits)).await;
    let http = &node.http;
    let before = http.metric("flower_query_evaluations_total").await;
    let sizes = (0..50).map(|n| large(&n.to_string(), 900_000 + n));
    let mut watch = http.watch(json!(sizes.collect::<Vec<_>>())).await;
    let error = watch.find("error").await;
    assert_eq!(error.data["problem"]["setting"], "FLOWER_LIMIT_WATCH_STEP");
    let after = http.metric("flower_query_evaluations_total").await;
    assert!(after - before < 10, "{} evaluations", after - before);
    // Results that the client already has do not count towards the limit.
    let mut etags = Vec::new();
    for n in 0..3 {
        let mut one = http.watch(json!([large("q", 900_000 + n)])).await;
        etags.extend(self::etags(&one.find("step").await));
    }
    let mut queries: Vec<Value> = (0..3).map(|n| large(&n.to_string(), 900_000 + n)).collect();
    for (query, etag) in queries.iter_mut().zip(&etags) {
        query["etag"] = json!(etag);
    }
    queries.push(read("a", "a"));
    let mut watch = http.watch(json!(queries)).await;
    let step = watch.find("step").await;
    assert_eq!(changes(&step), [("a".to_owned(), json!(0))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_storm_is_spread_out_and_the_number_of_watches_is_bounded() {
    let limits = WatchLimits {
        watches: 8,
        opens: 5,
        ..WatchLimits::default()
    };
    let node = TestNode::serving(APP, with(limits)).await;
    let http = &node.http;
    let body = json!({ "queries": [read("a", "a")] }).to_string();
    let storm = (0..60).map(|_| http.try_watch(&[], &body));
    let start = Instant::now();
    let responses = futures::future::join_all(storm).await;
    // The rate limit admits five at once, and five more each second.
    let refilled = start.elapsed().as_millis() as u64 / 200 + 1;
    let mut waits = Vec::new();
    let mut open: Vec<Watch> = Vec::new();
    for response in responses {
        match response {
            Ok(watch) => open.push(watch),
            Err(got) => {
                assert_eq!(got.problem(), (429, "overloaded".into()));
                let setting = got.json()["setting"].clone();
                if setting == "FLOWER_LIMIT_WATCHES" {
                    continue;
                }
                assert_eq!(setting, "FLOWER_LIMIT_WATCH_OPENS");
                waits.push(got.header("retry-after").parse::<u64>().unwrap());
            }
        }
    }
    assert!((5..=8).contains(&open.len()), "{}", open.len());
    assert!(waits.len() as u64 + refilled >= 55, "{waits:?}");
    if let (Some(first), Some(last)) = (waits.iter().min(), waits.iter().max()) {
        assert!(
            *first <= 2 && 5 * last + 2 * refilled >= 55,
            "they come back one after the other: {waits:?}"
        );
    }
    for watch in &mut open {
        watch.find("step").await;
    }
    // Calls continue, and new watches are accepted once there is capacity.
    bump(http, "a").await;
    for watch in &mut open {
        assert_eq!(
            changes(&watch.next_update().await),
            [("a".to_owned(), json!(1))]
        );
    }
    drop(open);
    until("there is room again", async || {
        http.try_watch(&[], &body).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_tells_its_watches_to_reconnect() {
    let node = TestNode::serving(APP, quick()).await;
    let (http, dir) = (node.http.clone(), node.dir.clone());
    let mut watch = http.watch(json!([read("a", "a")])).await;
    watch.find("step").await;
    let stopping = tokio::spawn(node.running.stop());
    let moved = watch.find("moved").await;
    assert!(moved.data["retryMs"].as_u64().unwrap() <= 250);
    assert!(watch.next().await.is_none());
    tokio::time::timeout(PATIENCE, stopping)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    // Without an application there is nothing to watch.
    drop(dir);
    let empty = TestNode::fresh(quick()).await;
    empty.bootstrap(1).await.ok();
    let refused = empty
        .http
        .try_watch(&[], "{\"queries\":[]}")
        .await
        .err()
        .unwrap();
    assert_eq!(refused.problem(), (503, "no-application".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cors_allows_listed_origins() {
    let serve = ServeSettings {
        cors: "https://app.example".parse().unwrap(),
        ..quick()
    };
    let node = TestNode::serving(APP, serve).await;
    let http = &node.http;
    let path = "/v1/p/_/watch";
    let preflight = [
        ("origin", "https://app.example"),
        ("access-control-request-method", "POST"),
    ];
    let got = http
        .send(http.calls, Method::OPTIONS, path, &preflight, "")
        .await;
    assert_eq!(got.status.as_u16(), 204);
    assert_eq!(
        got.header("access-control-allow-origin"),
        "https://app.example"
    );
    assert!(
        got.header("access-control-allow-headers")
            .contains("idempotency-key")
    );
    let own = [("origin", "https://app.example")];
    let got = http
        .send(
            http.calls,
            Method::POST,
            "/v1/p/_/q/read",
            &own,
            "{\"name\":\"a\"}",
        )
        .await;
    assert_eq!(got.ok(), json!(0));
    assert!(
        got.header("access-control-expose-headers")
            .contains("flower-revision")
    );
    for origin in ["https://other.example", "null", "https://app.example.evil"] {
        let headers = [
            ("origin", origin),
            ("access-control-request-method", "POST"),
        ];
        let got = http
            .send(http.calls, Method::OPTIONS, path, &headers, "")
            .await;
        assert_eq!(got.header("access-control-allow-origin"), "", "{origin}");
    }
    // Without listed origins, no CORS headers are added.
    let plain = TestNode::serving(APP, quick()).await;
    let got = plain
        .http
        .send(plain.http.calls, Method::OPTIONS, path, &preflight, "")
        .await;
    assert_eq!(got.header("access-control-allow-origin"), "");
    assert_eq!(got.problem(), (403, "forbidden".into()));
}

/// Browsers send some requests without a preflight, and DNS rebinding lets a page point its own
/// host name at a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_origins_cannot_call_a_node_without_tokens() {
    let serve = ServeSettings {
        cors: "https://app.example".parse().unwrap(),
        ..quick()
    };
    let node = TestNode::serving(APP, serve).await;
    let http = &node.http;
    let call = async |at, path, headers: &[(&str, &str)]| {
        let got = http.send(at, Method::POST, path, headers, "{}").await;
        (got.status.as_u16(), got.json()["code"].clone())
    };
    let forbidden = (403, json!("forbidden"));
    let ports = [
        (http.calls, "/v1/p/_/m/bump"),
        (http.admin, "/v1/admin/formed"),
    ];
    for (at, path) in ports {
        for other in [
            ("origin", "https://other.example"),
            ("origin", "null"),
            ("host", "other.example"),
        ] {
            assert_eq!(call(at, path, &[other]).await, forbidden, "{other:?}");
        }
        assert_ne!(call(at, path, &[]).await, forbidden);
    }
    let own = ("origin", "https://app.example");
    assert_ne!(call(ports[0].0, ports[0].1, &[own]).await, forbidden);
    let listed = call(ports[1].0, ports[1].1, &[own]).await;
    assert_eq!(listed, forbidden, "for the client API only");
    let h2 = Http::new(http.calls, http.admin, true);
    let read = h2.query("read", "local", json!({ "name": "a" })).await;
    assert_eq!(read.ok(), json!(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_receive_arguments_as_sent() {
    let app = include_str!("../engine/src/js/tests/apps/key-order.js");
    let node = TestNode::serving(app, quick()).await;
    let http = &node.http;
    // The second order must not be served from the cache entry of the first.
    for (sort, keys) in [
        (json!({ "b": 1, "a": 1 }), "b,a"),
        (json!({ "a": 1, "b": 1 }), "a,b"),
    ] {
        let args = json!({ "sort": sort });
        assert_eq!(http.query("q", "local", args.clone()).await.ok(), keys);
        assert_eq!(http.mutate("m", "", args.clone()).await.ok(), keys);
        let mut watch = http
            .watch(json!([{ "id": "1", "name": "q", "args": args }]))
            .await;
        assert_eq!(changes(&watch.find("step").await)[0].1, keys);
        // A retry matches its receipt in any order.
        assert_eq!(http.mutate("m", "same-key", args).await.ok(), "b,a");
    }
    let rounded = json!({ "sort": [1_234_567_890_123_456_789_u64] });
    let invalid = (400, "invalid-args".to_owned());
    assert_eq!(
        http.mutate("m", "", rounded.clone()).await.problem(),
        invalid
    );
    assert_eq!(http.query("q", "local", rounded).await.problem(), invalid);
}
