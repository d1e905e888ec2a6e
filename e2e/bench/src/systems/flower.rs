//! Calls to Flower, with the headers that the JavaScript client sends.

pub mod admin;
mod setup;
pub mod sharded;

use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::{Counters, Group};
use crate::http::{CLIENT_TOKEN, Http, Protocol, Route, http2, metrics::Metrics};
use crate::workload::{Call, Operation};
pub use setup::{Setup, deploy, join, leader};

/// The key-value application.
pub const KV: &str = include_str!("../../apps/kv.js");

const JSON: (&str, &str) = ("content-type", "application/json");

static PUT: LazyLock<Route> = LazyLock::new(|| DEFAULT.mutation("put"));
static GET: LazyLock<Route> = LazyLock::new(|| DEFAULT.query("get", "local"));
static GET_FRESH: LazyLock<Route> = LazyLock::new(|| DEFAULT.query("get", "fresh"));

/// A route for JSON, with a bearer token and a read class if they are given.
pub fn route(method: Method, path: &str, token: Option<&str>, read: Option<&str>) -> Route {
    let bearer = token.map(|token| format!("Bearer {}", token.trim()));
    let mut headers = vec![JSON];
    headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
    headers.extend(read.map(|class| ("flower-read", class)));
    Route::new(method, path, &headers)
}

/// A partition, and the token of its caller.
#[derive(Clone, Copy)]
pub struct Partition<'a>(pub &'a str, pub Option<&'a str>);

/// The default partition, without a token.
pub const DEFAULT: Partition = Partition("_", None);

impl Partition<'_> {
    /// The route to a resource, such as `q/get`.
    pub fn route(self, method: Method, resource: &str) -> Route {
        route(
            method,
            &format!("/v1/p/{}/{resource}", self.0),
            self.1,
            None,
        )
    }

    /// The route to a mutation.
    pub fn mutation(self, name: &str) -> Route {
        self.route(Method::POST, &format!("m/{name}"))
    }

    /// The route to a query with an explicit read class.
    pub fn query(self, name: &str, class: &str) -> Route {
        let path = format!("/v1/p/{}/q/{name}", self.0);
        route(Method::POST, &path, self.1, Some(class))
    }

    /// Watches the query `get`, and returns the event stream.
    pub async fn watch(self, over: &mut http2::Connection, args: Value) -> Result<h2::RecvStream> {
        let body = json!({ "queries": [{ "name": "get", "args": args }] }).to_string();
        let route = self.route(Method::POST, "watch");
        let (head, mut events) = over.start(&route, None, body.into()).await?.into_parts();
        if !head.status.is_success() {
            let problem = http2::chunk(&mut events).await?.unwrap_or_default();
            let problem = String::from_utf8_lossy(&problem);
            bail!("a watch was refused with {}: {problem}", head.status);
        }
        Ok(events)
    }
}

/// A new UUIDv7. As in the JavaScript client, all bits after the time are random.
pub fn new_key() -> uuid::Uuid {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    uuid::Builder::from_unix_timestamp_millis(now, &rand::random()).into_uuid()
}

/// Sends a request with a new idempotency key.
pub async fn send_mutation(http: &mut Http, route: &Route, body: Bytes) -> Result<Bytes> {
    let key = new_key();
    let mut text = uuid::Uuid::encode_buffer();
    http.send(route, Some(key.hyphenated().encode_lower(&mut text)), body)
        .await
}

/// The route and body of a key-value call.
pub fn request(call: &Call) -> (&'static Route, Bytes) {
    let Call {
        operation,
        key,
        value,
        ..
    } = call;
    let uncached = || format!(r#"{{"k":"{key}","n":{}}}"#, rand::random::<u32>() >> 1);
    let (route, body): (&Route, _) = match operation {
        Operation::Write => (&PUT, format!(r#"{{"k":"{key}","v":"{value}"}}"#)),
        Operation::CachedRead => (&GET, format!(r#"{{"k":"{key}"}}"#)),
        Operation::FreshRead => (&GET_FRESH, uncached()),
        _ => (&GET, uncached()),
    };
    (route, body.into())
}

/// Makes a key-value call and checks the response.
pub async fn call(http: &mut Http, call: &Call) -> Result<()> {
    let (route, body) = request(call);
    call_at(http, route, body, call).await
}

/// Makes a local lookup with a sampled `traceparent` header, and checks the response.
pub async fn traced_lookup(http: &mut Http, call: &Call) -> Result<()> {
    const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    static ROUTE: LazyLock<Route> = LazyLock::new(|| {
        let headers = [JSON, ("flower-read", "local"), ("traceparent", PARENT)];
        Route::new(Method::POST, "/v1/p/_/q/get", &headers)
    });
    call_at(http, &ROUTE, request(call).1, call).await
}

async fn call_at(http: &mut Http, route: &Route, body: Bytes, call: &Call) -> Result<()> {
    if call.operation == Operation::Write {
        let result = send_mutation(http, route, body).await?;
        ensure!(
            result.trim_ascii() == b"null",
            "the upsert returned {result:?}"
        );
        return Ok(());
    }
    match http.send(route, None, body).await?.trim_ascii() {
        [b'"', value @ .., b'"'] | value => call.check(value),
    }
}

/// A connection for calls to any function in a partition.
pub struct Session {
    http: Http,
    partition: String,
}

impl Session {
    /// Connects to the leader, for the default partition.
    pub async fn open(group: &Group) -> Result<Self> {
        Self::open_in(group, DEFAULT.0).await
    }

    /// Connects to the leader.
    pub async fn open_in(group: &Group, partition: &str) -> Result<Self> {
        let port = group.ports[group.leader().await?];
        let http = Http::connect(port, Protocol::Http1).await?;
        let partition = partition.into();
        Ok(Self { http, partition })
    }

    /// Runs a mutation.
    pub async fn mutate(&mut self, name: &str, args: Value) -> Result<Value> {
        let route = Partition(&self.partition, Some(CLIENT_TOKEN)).mutation(name);
        let body = send_mutation(&mut self.http, &route, args.to_string().into()).await?;
        Ok(serde_json::from_slice(&body)?)
    }

    /// Runs a linearizable query.
    pub async fn query(&mut self, name: &str, args: Value) -> Result<Value> {
        let route = Partition(&self.partition, Some(CLIENT_TOKEN)).query(name, "fresh");
        let body = self.http.send(&route, None, args.to_string().into());
        Ok(serde_json::from_slice(&body.await?)?)
    }
}

/// Loads the keys through the application's `fill` mutation and returns the number of stored rows.
pub async fn fill(group: &Group, keys: u32) -> Result<u32> {
    let mut session = Session::open(group).await?;
    for from in (0..keys).step_by(1000) {
        let count = (keys - from).min(1000);
        session
            .mutate("fill", json!({ "from": from, "count": count }))
            .await?;
    }
    records(group, group.leader().await?).await
}

/// The number of rows and their materialized values that a node stores.
pub async fn records(group: &Group, node: usize) -> Result<u32> {
    let metrics = Metrics::scrape(group.admin_ports[node]).await?;
    Ok(metrics.get(r#"flower_records{class="data"}"#)? as u32)
}

/// The size of the first node's data files in MiB.
pub async fn file_mib(group: &Group) -> Result<f64> {
    let metrics = Metrics::scrape(group.admin_ports[0]).await?;
    Ok(metrics.get("flower_file_bytes")? / crate::host::MIB)
}

/// The disk space of the first node's state file in MiB.
pub fn state_mib(group: &Group) -> f64 {
    crate::host::usage::directory_mib(&group.directory.path().join("0/state.redb"))
}

/// The counters of a node.
pub async fn counters(admin_port: u16) -> Result<Counters> {
    let metrics = Metrics::scrape(admin_port).await?;
    Ok(Counters {
        fsyncs: metrics.get("flower_fsyncs_total").ok(),
        allocations: metrics.get("flower_allocations_total").ok(),
        entries: Some(metrics.get("flower_batch_mutations_count")?),
        mutations: Some(metrics.get("flower_batch_mutations_sum")?),
        cache_hits: Some(metrics.get("flower_query_cache_hits_total")?),
    })
}
