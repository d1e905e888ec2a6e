//! Runs `flower-load`, the simulator's clients and checkers over real sockets, while leaders are
//! killed and paused. Other tests also run it during their faults.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::ports;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::Test;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::paths::target;
use crate::progress::{note, wait_for};
use crate::run::{last_lines, run as command};
use crate::workload::Caller;

/// The `loaded` test.
pub const TEST: Test = Test {
    name: "loaded",
    description: "flower-load makes every kind of call with 64 clients while leaders are killed twice and paused once; the history passes the checker",
    run: |fixture| Box::pin(run(fixture)),
};

/// Seconds after which the load stops even if the test is aborted. No test takes longer.
const SECONDS: &str = "1200";
/// Minimum acknowledged writes for a meaningful history.
const MIN_WRITES: u64 = 100;
/// New revisions that show that the clients are still writing.
const NEW_REVISIONS: u64 = 10;
/// Longer than a leader's lease.
const STOPPED: Duration = Duration::from_secs(8);

/// The ledger, in a form that can be appended to the load generator's application.
pub fn ledger() -> &'static str {
    LEDGER
        .split_once("\"@flower/sdk\";")
        .map_or(LEDGER, |(_, rest)| rest)
}

/// The load generator's application, followed by `source`.
pub async fn app(source: &str) -> Result<String> {
    Ok(command(target().join("debug/flower-load"), &["app"]).await? + source)
}

/// A running `flower-load` process.
pub struct Load {
    program: Child,
    caller: Caller,
    /// The clients use TLS, which `caller` does not support.
    encrypted: bool,
}

impl Load {
    /// Creates a three-replica cluster with the load's application, and starts the clients.
    pub async fn start(flower: &Flower, clients: u32) -> Result<Self> {
        Self::with(flower, clients, json!({"replicas": 3})).await
    }

    /// Like [`Load::start`], with a spec.
    pub async fn with(flower: &Flower, clients: u32, spec: Value) -> Result<Self> {
        Self::extended(flower, clients, spec, "").await
    }

    /// Like [`Load::with`], with `source` appended to the application.
    pub async fn extended(
        flower: &Flower,
        clients: u32,
        spec: Value,
        source: &str,
    ) -> Result<Self> {
        let app = app(source).await?;
        flower.apply_app(&app, spec).await?;
        flower.ready().await?;
        Self::attach(flower, clients, None).await
    }

    /// Starts the clients on a cluster that already runs their application, over TLS with `ca_file`.
    pub async fn attach(flower: &Flower, clients: u32, ca_file: Option<&Path>) -> Result<Self> {
        let scheme = if ca_file.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}:{}", flower.service().await?, ports::CLIENT);
        Self::through(flower, clients, &url, ca_file).await
    }

    /// Like [`Load::attach`], at another address than the Service's.
    pub async fn through(
        flower: &Flower,
        clients: u32,
        url: &str,
        ca_file: Option<&Path>,
    ) -> Result<Self> {
        let tls = ca_file.map(|file| {
            [
                format!("--ca-file={}", file.display()),
                format!("--tls-server-name={}", flower.name),
            ]
        });
        let program = Command::new(target().join("debug/flower-load"))
            .args(["run", "--json", "--seconds", SECONDS, "--think", "30"])
            .args(["--clients", &clients.to_string()])
            .args(tls.into_iter().flatten())
            .env("FLOWER_URL", url)
            .env("FLOWER_TOKEN", flower.token("client").await?)
            .stdin(std::process::Stdio::null())
            .stdout(std::process::Stdio::piped())
            .stderr(std::process::Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("starting flower-load")?;
        let caller = Caller::of(flower).await?;
        Ok(Self {
            program,
            caller,
            encrypted: ca_file.is_some(),
        })
    }

    /// Reads the progress from another cluster, to which the clients have been switched.
    pub async fn observe(&mut self, flower: &Flower) -> Result<()> {
        self.caller = Caller::of(flower).await?;
        Ok(())
    }

    /// The latest revision, read through the Service, which needs no Kubernetes API.
    pub async fn revision(&self) -> Result<u64> {
        let any = json!({"key": "k0"});
        wait_for("a fresh read", || async {
            let response = self.caller.read("get", "fresh", &any).await?;
            response.revision.context("the response has no revision")
        })
        .await
    }

    /// Waits until the clients have made new writes, and returns the revision.
    pub async fn wait_for_writes(&self) -> Result<u64> {
        let before = self.revision().await?;
        wait_for("writes go on", || async {
            let now = self.revision().await?;
            ensure!(
                now >= before + NEW_REVISIONS,
                "the revision was {before} and is {now}"
            );
            Ok(now)
        })
        .await
    }

    /// Stops the clients, checks their history and returns a summary.
    pub async fn finish(self) -> Result<String> {
        // A fast test can end before the history is long enough to check.
        while !self.encrypted && self.revision().await? < 3 * MIN_WRITES {
            self.wait_for_writes().await?;
        }
        let pid = self.program.id().context("flower-load exited early")?;
        kill(Pid::from_raw(i32::try_from(pid)?), Signal::SIGINT)?;
        let output = self.program.wait_with_output().await?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "flower-load: {}\n{}",
            output.status,
            last_lines(&stderr, 10)
        );
        let summary: Value =
            serde_json::from_slice(&output.stdout).context("parsing the output of flower-load")?;
        let number = |name: &str| summary[name].as_u64().unwrap_or(0);
        let acknowledged = number("acknowledged");
        ensure!(
            acknowledged >= MIN_WRITES,
            "only {acknowledged} writes were acknowledged"
        );
        ensure!(number("told") > 0, "no watcher received an update");
        Ok(format!(
            "{} calls, {acknowledged} writes acknowledged, {} replays, {} steps of watches; \
             nothing lost, nothing twice, every read consistent with its class",
            number("calls"),
            number("replays"),
            number("told"),
        ))
    }
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 64).await?;
    for signal in [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGKILL] {
        tokio::time::sleep(Duration::from_secs(8)).await;
        leader_signalled(&flower, signal).await?;
        flower.ready().await?;
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    load.finish().await
}

/// Kills or pauses the leader until another is elected. A paused leader is resumed after its lease
/// has expired.
pub async fn leader_signalled(flower: &Flower, signal: Signal) -> Result<()> {
    let (leader, led) = flower.wait_leader().await?;
    flower.signal(&leader, signal).await?;
    let moved = wait_for("another leads", || async {
        let (now, report) = flower.leader().await?;
        ensure!(report.term > led.term, "{now} leads in the same term");
        Ok(())
    })
    .await;
    if signal == Signal::SIGSTOP {
        tokio::time::sleep(STOPPED).await;
        // Resume it even if the wait failed.
        flower.signal(&leader, Signal::SIGCONT).await?;
    }
    moved?;
    note(&format!("{leader}: {signal}, and another led"));
    Ok(())
}
