//! Three etcd members, called through gRPC.

use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use http::Method;
use prost::Message;

use super::{Counters, Group, System};
use crate::host::{free_port, process};
use crate::http::{Http, Protocol, Route, metrics::Metrics};
use crate::options::Options;
use crate::workload::{Call, Operation};

static PUT: LazyLock<Route> = LazyLock::new(|| route("Put"));
static RANGE: LazyLock<Route> = LazyLock::new(|| route("Range"));

/// The default limit on operations in a transaction.
const TRANSACTION_SIZE: u32 = 128;

// The fields of etcd's `rpc.proto` that the benchmark uses.

#[derive(Message)]
struct PutRequest {
    #[prost(string, tag = 1)]
    key: String,
    #[prost(string, tag = 2)]
    value: String,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, required, tag = 2)]
    request_put: PutRequest,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = 2)]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct RangeRequest {
    #[prost(string, tag = 1)]
    key: String,
    #[prost(string, tag = 2)]
    range_end: String,
    #[prost(bool, tag = 7)]
    serializable: bool,
    #[prost(bool, tag = 9)]
    count_only: bool,
}

#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = 5)]
    value: Bytes,
}

#[derive(Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = 2)]
    kvs: Vec<KeyValue>,
    #[prost(int64, tag = 4)]
    count: i64,
}

fn route(method: &str) -> Route {
    let headers = [("content-type", "application/grpc"), ("te", "trailers")];
    Route::new(
        Method::POST,
        &format!("/etcdserverpb.KV/{method}"),
        &headers,
    )
}

async fn unary<T: Message + Default>(
    http: &mut Http,
    route: &Route,
    request: impl Message,
) -> Result<T> {
    let length = request.encoded_len();
    let mut frame = Vec::with_capacity(5 + length);
    frame.put_u8(0);
    frame.put_u32(length as u32);
    request.encode(&mut frame)?;
    let response = http.send(route, None, frame.into()).await?;
    ensure!(response.len() > 5, "etcd returned an empty response");
    Ok(T::decode(response.slice(5..))?)
}

/// Starts the members.
pub async fn start(options: &Options) -> Result<Group> {
    let mut group = Group::empty(System::Etcd, options)?;
    let url = |port| format!("http://127.0.0.1:{port}");
    let peers = [free_port()?, free_port()?, free_port()?];
    let members = peers.map(|peer| format!("{peer}={}", url(peer))).join(",");
    for peer in peers {
        let (name, port) = (peer.to_string(), free_port()?);
        let mut command = process::command(&options.etcd);
        command
            .args(["--name", &name, "--initial-cluster", &members])
            .args(["--listen-peer-urls", &url(peer)])
            .args(["--initial-advertise-peer-urls", &url(peer)])
            .args(["--listen-client-urls", &url(port)])
            .args(["--advertise-client-urls", &url(port)])
            .arg("--data-dir")
            .arg(group.directory.path().join(name));
        group.add(command, port).await?;
    }
    group.leader().await?;
    Ok(group)
}

/// The leader's index; fails unless every member is healthy.
pub async fn leader(group: &Group) -> Result<usize> {
    let mut leader = None;
    for (node, port) in group.ports.iter().enumerate() {
        crate::http::once(*port, Method::GET, "/health", String::new()).await?;
        if Metrics::scrape(*port).await?.get("etcd_server_is_leader")? == 1.0 {
            leader = Some(node);
        }
    }
    leader.context("no member is the leader")
}

/// Counts one fsync for each WAL flush and two for each bbolt commit.
pub async fn counters(port: u16) -> Result<Counters> {
    let metrics = Metrics::scrape(port).await?;
    let flushes = metrics.get("etcd_disk_wal_fsync_duration_seconds_count")?;
    let commits = metrics.get("etcd_disk_backend_commit_duration_seconds_count")?;
    Ok(Counters {
        fsyncs: Some(flushes + 2.0 * commits),
        ..Counters::default()
    })
}

/// Loads the keys and returns the number stored.
pub async fn fill(port: u16, keys: u32) -> Result<u32> {
    let http = &mut Http::connect(port, Protocol::H2c).await?;
    let put = |index| {
        let Call { key, value, .. } = Call::new(Operation::Read, index);
        RequestOp {
            request_put: PutRequest { key, value },
        }
    };
    for from in (0..keys).step_by(TRANSACTION_SIZE as usize) {
        let success = (from..keys.min(from + TRANSACTION_SIZE)).map(put).collect();
        unary::<()>(http, &route("Txn"), TxnRequest { success }).await?;
    }
    let all = RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        serializable: false,
        count_only: true,
    };
    Ok(unary::<RangeResponse>(http, &RANGE, all)
        .await?
        .count
        .try_into()?)
}

/// Makes a call and checks the response.
pub async fn call(http: &mut Http, call: &Call) -> Result<()> {
    let key = call.key.clone();
    if call.operation == Operation::Write {
        let value = call.value.clone();
        return unary(http, &PUT, PutRequest { key, value }).await;
    }
    let serializable = call.operation != Operation::FreshRead;
    let request = RangeRequest {
        key,
        serializable,
        ..RangeRequest::default()
    };
    let response: RangeResponse = unary(http, &RANGE, request).await?;
    call.check(&response.kvs.first().context("the key is missing")?.value)
}
