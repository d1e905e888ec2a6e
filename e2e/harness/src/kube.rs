//! The Kubernetes components, one per file, and their startup order.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::net::Node;
use crate::paths::Paths;
use crate::progress::{slowed, step};
use crate::run::{run, run_with_input};
use crate::{image, programs};

pub mod apiserver;
pub mod cgroups;
pub mod containerd;
pub mod controllers;
pub mod coredns;
pub mod etcd;
pub mod failure;
pub mod firewall;
pub mod kernel;
pub mod kubelet;
pub mod namespaces;
pub mod network;
pub mod pki;
pub mod prometheus;
pub mod proxy;

/// Starts every component that is not running.
pub async fn up(paths: &Paths) -> Result<()> {
    paths.create()?;
    step("certificates", async {
        pki::make(paths)?;
        pki::kubeconfigs(paths)
    })
    .await?;
    step("namespaces and network", async {
        if !namespaces::are_current(paths)? {
            crate::down::stop(paths).await?;
        }
        kernel::prepare(paths).await?;
        namespaces::up(paths).await?;
        network::up(paths).await
    })
    .await?;
    step("etcd and API server", async {
        etcd::up(paths).await?;
        apiserver::up(paths).await?;
        for node in Node::ALL {
            containerd::up(paths, node).await?;
        }
        apiserver::ready(paths).await
    })
    .await?;
    step("controllers and scheduler", controllers::up(paths)).await?;
    step("containerd on each node", async {
        let archive = paths.at("images/pause.tar")?;
        image::pause(&programs::path("pause")?, containerd::PAUSE_IMAGE, &archive)?;
        for node in Node::ALL {
            containerd::ready(paths, node).await?;
            containerd::import(paths, node, &archive).await?;
        }
        Ok(())
    })
    .await?;
    step(
        "base objects",
        kubectl_apply(paths, include_str!("../../kubernetes/manifests/base.yaml")),
    )
    .await?;
    step("volumes", crate::agent::up(paths)).await?;
    step("three nodes", async {
        for node in Node::ALL {
            kubelet::up(paths, node).await?;
        }
        kubelet::ready(paths).await
    })
    .await?;
    step("Services and DNS", async {
        proxy::up(paths).await?;
        coredns::up(paths).await?;
        coredns::ready(paths).await
    })
    .await
}

/// Undoes a test's leftover faults: thaws volumes, restarts programs and uncordons nodes.
pub async fn repair(paths: &Paths) -> Result<()> {
    crate::down::thaw(paths).await;
    firewall::down(paths).await?;
    up(paths).await?;
    for node in Node::ALL {
        kubectl(paths, &["uncordon", &node.name()]).await?;
    }
    Ok(())
}

/// The administrator's kubeconfig. Without a running cluster, its address could lead elsewhere.
pub fn admin_config(paths: &Paths) -> Result<PathBuf> {
    paths.check_owner()?;
    namespaces::pid(paths).map(|_| paths.kubeconfig("admin"))
}

/// The flag that makes kubectl give up on an API server that does not respond.
pub fn request_timeout() -> String {
    let limit = slowed(Duration::from_secs(5));
    format!("--request-timeout={}s", limit.as_secs())
}

/// Runs kubectl as the administrator.
pub async fn kubectl(paths: &Paths, args: &[&str]) -> Result<String> {
    let config = format!("--kubeconfig={}", admin_config(paths)?.display());
    run(
        programs::path("kubectl")?,
        &[&[config.as_str()], args].concat(),
    )
    .await
}

/// Applies a manifest.
pub async fn kubectl_apply(paths: &Paths, manifest: &str) -> Result<()> {
    let config = format!("--kubeconfig={}", admin_config(paths)?.display());
    let args = [
        config.as_str(),
        "apply",
        "--server-side",
        "--force-conflicts",
        "--field-manager=flower-e2e",
        "-f",
        "-",
    ];
    run_with_input(programs::path("kubectl")?, &args, manifest)
        .await
        .map(drop)
}

/// A client of the cluster's API, as the administrator.
pub async fn client(paths: &Paths) -> Result<kube::Client> {
    kube::Client::try_from(config(paths).await?).context("creating a client for the API server")
}

/// The administrator's client configuration.
pub async fn config(paths: &Paths) -> Result<kube::Config> {
    let file = admin_config(paths)?;
    let kubeconfig = kube::config::Kubeconfig::read_from(&file)?;
    let options = kube::config::KubeConfigOptions::default();
    let mut config = kube::Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    config.proxy_url = None;
    Ok(config)
}
