//! A group elects a leader and forwards writes while DNS is unresponsive.

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Test, loaded::Load};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::process::running;
use crate::progress::wait_for;

/// The test.
pub const TEST: Test = Test {
    name: "dns-outage",
    description: "the leader is killed while DNS drops lookups: the others elect a leader and serve",
    run: |fixture| Box::pin(run(fixture)),
};

/// Resumes the harness's DNS server when dropped.
struct Outage(Pid);

impl Drop for Outage {
    fn drop(&mut self) {
        let _ = kill(self.0, Signal::SIGCONT);
    }
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 8).await?;
    load.wait_for_writes().await?;
    let (leader, before) = flower.wait_leader().await?;
    let dns = running(&fixture.cluster.paths, "coredns").context("CoreDNS is not running")?;
    let outage = Outage(Pid::from_raw(dns.pid));
    kill(outage.0, Signal::SIGSTOP)?;
    flower.kill(&leader).await?;
    wait_for("a new leader", || async {
        let (_, now) = flower.leader().await?;
        ensure!(now.term > before.term, "the term is still {}", now.term);
        Ok(())
    })
    .await?;
    load.wait_for_writes().await?;
    drop(outage);
    flower.ready().await?;
    load.finish().await
}
