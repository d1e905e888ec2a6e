//! The local nodes run only imported images, and never ask a registry for others.

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::containerd::NO_REGISTRY;
use crate::net::HOST;
use crate::progress::{Ended, wait_for};

/// The `no-registry` test.
pub const TEST: Test = Test {
    name: "no-registry",
    description: "a mistyped image tag fails on the node, without a connection to its registry",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let registry = std::net::TcpListener::bind((HOST, 0))?;
    registry.set_nonblocking(true)?;
    let image = format!("{}/flower:typo", registry.local_addr()?);
    let flower = Flower::new(&fixture, "mistyped");
    flower.apply(json!({"replicas": 1, "image": image})).await?;
    wait_for("the pull fails", || async {
        let events = json!(fixture.list("Event", "").await?).to_string();
        ensure!(
            registry.accept().is_err(),
            Ended("the node connected to the registry".into())
        );
        ensure!(events.contains(NO_REGISTRY), "no event says so");
        Ok(())
    })
    .await?;
    Ok("the pull failed on the node".to_owned())
}
