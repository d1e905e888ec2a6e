//! `flower-load` against a cluster: the clients and checkers of the simulation, over real sockets,
//! while leaders are killed and stopped. Other tests let it run beside their faults.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::ports;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::Test;
use crate::cluster::Scene;
use crate::flower::{Flower, LEDGER};
use crate::paths::target;
use crate::progress::{note, wait_for};
use crate::run::{last_lines, run as command};
use crate::workload::Caller;

/// See the file's head.
pub const TEST: Test = Test {
    name: "loaded",
    in_ci: false,
    what: "flower-load with 64 clients over all calls; leaders killed twice and stopped once: the history is judged",
    run: |scene| Box::pin(run(scene)),
};

/// It ends by itself after this, seconds, whatever becomes of the test; none takes longer.
const SECONDS: &str = "1200";
/// How many writes must be acknowledged for the history to mean something.
const ENOUGH: u64 = 100;
/// So many revisions show that the clients' writes go on.
const MORE: u64 = 10;
/// Longer than a leader is believed without a word.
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

/// `flower-load` at work on a cluster.
pub struct Load {
    program: Child,
    caller: Caller,
    /// The clients use TLS, which `caller` does not support.
    encrypted: bool,
}

impl Load {
    /// Brings up a cluster of three with the application that the clients call, and starts them.
    pub async fn start(flower: &Flower, clients: u32) -> Result<Self> {
        Self::with(flower, clients, json!({"replicas": 3})).await
    }

    /// The same with a spec.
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
        flower.ready(Duration::from_secs(180)).await?;
        Self::attach(flower, clients, None).await
    }

    /// Starts the clients on a cluster that already runs their application, over TLS with `ca_file`.
    pub async fn attach(flower: &Flower, clients: u32, ca_file: Option<&Path>) -> Result<Self> {
        let scheme = if ca_file.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}:{}", flower.service().await?, ports::CLIENT);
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

    /// The newest revision, asked for through the Service: that needs no Kubernetes API.
    pub async fn revision(&self) -> Result<u64> {
        let any = json!({"key": "k0"});
        wait_for("a fresh read", Duration::from_secs(60), || async {
            let answer = self.caller.read("get", "fresh", &any).await?;
            answer.revision.context("the answer names no revision")
        })
        .await
    }

    /// Waits until the clients have written more after now; returns the revision then.
    pub async fn flows(&self) -> Result<u64> {
        let before = self.revision().await?;
        wait_for("writes go on", Duration::from_secs(90), || async {
            let now = self.revision().await?;
            ensure!(
                now >= before + MORE,
                "the revision was {before} and is {now}"
            );
            Ok(now)
        })
        .await
    }

    /// Ends the clients and judges what they were told; a summary for people.
    pub async fn finish(self) -> Result<String> {
        // A fast test can end before the history is long enough to judge.
        while !self.encrypted && self.revision().await? < 3 * ENOUGH {
            self.flows().await?;
        }
        let pid = self.program.id().context("flower-load has ended early")?;
        kill(Pid::from_raw(i32::try_from(pid)?), Signal::SIGINT)?;
        let output = self.program.wait_with_output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "flower-load: {}\n{}",
            output.status,
            last_lines(&said, 10)
        );
        let summary: Value =
            serde_json::from_slice(&output.stdout).context("what flower-load printed")?;
        let number = |name: &str| summary[name].as_u64().unwrap_or(0);
        let acknowledged = number("acknowledged");
        ensure!(
            acknowledged >= ENOUGH,
            "only {acknowledged} writes were acknowledged"
        );
        ensure!(number("told") > 0, "no watcher was told anything");
        Ok(format!(
            "{} calls, {acknowledged} writes acknowledged, {} replays, {} steps of watches; \
             nothing lost, nothing twice, every read as its class says",
            number("calls"),
            number("replays"),
            number("told"),
        ))
    }
}

async fn run(scene: Scene) -> Result<String> {
    let flower = Flower::new(&scene, "db");
    let load = Load::start(&flower, 64).await?;
    for signal in [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGKILL] {
        tokio::time::sleep(Duration::from_secs(8)).await;
        leader_signalled(&flower, signal).await?;
        flower.ready(Duration::from_secs(120)).await?;
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    load.finish().await
}

/// Kills or stops whoever leads, until another does; one that was stopped longer than a lease
/// is continued.
pub async fn leader_signalled(flower: &Flower, signal: Signal) -> Result<()> {
    let (leader, led) = flower.wait_leader().await?;
    flower.signal(&leader, signal).await?;
    let moved = wait_for("another leads", Duration::from_secs(60), || async {
        let (now, report) = flower.leader().await?;
        ensure!(report.term > led.term, "{now} leads in the same term");
        Ok(())
    })
    .await;
    if signal == Signal::SIGSTOP {
        tokio::time::sleep(STOPPED).await;
        // Whatever happened: it must not stay stopped.
        flower.signal(&leader, Signal::SIGCONT).await?;
    }
    moved?;
    note(&format!("{leader}: {signal}, and another led"));
    Ok(())
}
