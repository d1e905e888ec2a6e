//! A group keeps serving when a node's log or threads are stuck, and follows its load.
#![cfg(target_os = "linux")]

use std::{
    fs::File,
    io::{BufRead, BufReader},
    net::SocketAddr,
    process::Command,
    sync::Arc,
    time::Duration,
};

use flower_api::{limits::GIB, sizing};
use flower_group::{capacity::limits::Policy, users::tokens::Tokens, workers::Purpose};
use flower_runtime::{
    config::{Config, RawSettings},
    env::Env,
    host::Host,
};
use flower_store::RealDisk;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;

use crate::{
    common::{
        Node, eventually,
        group::{self, form, wait},
        json,
    },
    support::{Http, PATIENCE, TestNode, quick, until},
};

const APP: &str = r#"
import { mutation, query, table } from "@flower/sdk";
table("rows", {});
export const add = mutation((tx, { text, lines }) => {
  for (let i = 0; i < lines; i++) console.log(text);
  return tx.rows.insert({});
});
export const ping = query(() => "pong");
"#;

fn http(node: &Node) -> Http {
    let address = |offset| SocketAddr::from(([127, 0, 0, 1], node.base + offset));
    Http::new(address(0), address(2), false)
}

#[test]
fn a_stalled_log_reader_blocks_no_call_and_learns_of_the_loss() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.log");
    assert!(
        Command::new("mkfifo")
            .arg(&path)
            .status()
            .unwrap()
            .success()
    );
    let pipe = File::options().read(true).write(true).open(&path).unwrap();
    let nodes = [Node::start(dir.path(), "a", &[])];
    // A failing test would wait for ever to print the pipe's contents.
    std::fs::remove_file(path).unwrap();
    form(&nodes, APP);
    wait(async {
        let http = http(&nodes[0]);
        let args = json!({ "text": format!("{}\nforged", "x".repeat(900)), "lines": 50 });
        while http
            .metric(r#"flower_log_lines_dropped_total{stream="other"}"#)
            .await
            == 0
        {
            http.mutate("add", "", args.clone()).await.ok();
        }
        http.mutate("add", "", args).await.ok();
    });
    let lines = BufReader::new(pipe).lines().map(Result::unwrap);
    let before = lines.take_while(|line| !line.contains("log lines were lost"));
    let forged = Vec::from_iter(before.filter(|line| line.contains("forged")));
    assert!(forged.len() > 500);
    assert!(forged.iter().all(|line| line == "  | forged"));
}

/// Stops the request threads of a child process, until the calling thread ends.
fn freeze_request_threads(pid: u32) {
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))
        .unwrap()
        .flatten()
    {
        let name = std::fs::read_to_string(task.path().join("comm")).unwrap_or_default();
        if name.starts_with("tokio") {
            let id: libc::pid_t = task.file_name().to_str().unwrap().parse().unwrap();
            for request in [libc::PTRACE_SEIZE, libc::PTRACE_INTERRUPT] {
                // SAFETY: these requests read and write no memory.
                let status = unsafe { libc::ptrace(request, id, 0_usize, 0_usize) };
                assert!(status == 0 || !task.path().exists(), "cannot stop a thread");
            }
        }
    }
}

#[test]
fn a_leader_whose_request_threads_are_stuck_steps_down() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = group::start(dir.path());
    form(&nodes, APP);
    let stuck = group::leader(&nodes, &[0, 1, 2]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            freeze_request_threads(nodes[stuck].pid());
            let leader = group::leader(&nodes, &[(stuck + 1) % 3, (stuck + 2) % 3]);
            json(&["call", "add", "{}", "--url", &nodes[leader].client()]);
        });
    });
    eventually("it serves again", || {
        nodes[stuck]
            .report("it responds", |_| true)
            .ready
            .then_some(())
    });
}

async fn connect_http2(at: SocketAddr) -> http2::SendRequest<String> {
    let stream = TokioIo::new(tokio::net::TcpStream::connect(at).await.unwrap());
    let (sender, connection) = http2::handshake(TokioExecutor::new(), stream)
        .await
        .unwrap();
    tokio::spawn(connection);
    sender
}

fn ping() -> http::Request<String> {
    let request = http::Request::get("http://localhost/v1/p/_/q/ping");
    request.body(String::new()).unwrap()
}

#[test]
fn old_connections_and_watches_are_asked_to_reconnect() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [Node::start(
        dir.path(),
        "a",
        &["--connection-age-ms=1000", "--rebalance-http2=on"],
    )];
    form(&nodes, APP);
    wait(async {
        let http = http(&nodes[0]);
        let mut watch = http.watch(json!([{ "name": "ping" }])).await;
        let mut sender = connect_http2(http.calls).await;
        assert_eq!(sender.send_request(ping()).await.unwrap().status(), 200);

        until("a response ends its connection", async || {
            let response = http.query("ping", "local", json!({})).await;
            response.ok() == "pong" && response.headers.contains_key("connection")
        })
        .await;
        assert_eq!(watch.find("moved").await.data["retryMs"], 0);
        until("a GOAWAY", async || sender.is_closed()).await;
    });
}

#[test]
fn http2_connections_and_watches_at_their_quota_stay_open() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [Node::start(dir.path(), "a", &["--connection-age-ms=1000"])];
    form(&nodes, APP);
    let http = http(&nodes[0]);
    let admin = format!("--admin-url=http://{}", http.admin);
    json(&["partition", "create", "full", &admin]);
    json(&["partition", "quota", "full", "--watches=1", &admin]);
    wait(async {
        let mut sender = connect_http2(http.calls).await;
        let request = http::Request::post("http://localhost/v1/p/full/watch");
        let request = request.body(r#"{"queries":[{"name":"ping"}]}"#.to_owned());
        let kept = sender.send_request(request.unwrap()).await.unwrap();
        assert_eq!(kept.status(), 200);
        // Each of these lasts at least half the age.
        for _ in 0..3 {
            let mut watch = http.watch(json!([{ "name": "ping" }])).await;
            watch.find("moved").await;
        }
        assert_eq!(http.metric("flower_watches ").await, 1);
        assert_eq!(sender.send_request(ping()).await.unwrap().status(), 200);
    });
}

/// Sleeping jobs stand in for the cores of a machine that has eight.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_calls_get_a_worker_for_each_cpu() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(root.path().join("proc/self")).unwrap();
    std::fs::write(
        root.path().join("proc/self/status"),
        "Cpus_allowed:\t00,ff\n",
    )
    .unwrap();
    let host = Host::below(root.path());
    let given = RawSettings::of([("listen", "127.0.0.1".into()), ("data", "unused".into())]);
    let config = Config::from_given(&given, "test").unwrap();
    let plan = sizing::Profile::Standard
        .split(16 * GIB, config.cache, config.workload(), false)
        .unwrap();
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let env = Env::real(Arc::new(RealDisk::open(dir.path()).unwrap())).unwrap();
    let node = TestNode::start_planned(env, dir, quick(), Tokens::off(), Some(plan)).await;
    let workers = &node.running.service().unwrap().group.workers;
    let client = async |_| loop {
        let deadline = node.env.clock.mono() + PATIENCE;
        let job = workers.run(Purpose::Query, None, deadline, |_, _| {
            std::thread::sleep(Duration::from_millis(50));
            std::thread::current().name() == Some("flower-worker-8")
        });
        if job.await.unwrap() {
            return;
        }
    };
    let clients = futures::future::select_all((0..32).map(|n| Box::pin(client(n))));
    tokio::select! {
        () = node.running.follow_limits(&host, Policy::of(&config)) => panic!("a restart"),
        reached = tokio::time::timeout(PATIENCE, clients) => assert!(reached.is_ok()),
    }
    let extra = node.http.metric("flower_workers_extra").await;
    assert_eq!(u64::from(quick().workers) + extra, 9);
}
