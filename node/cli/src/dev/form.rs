//! Forms a local cluster through the admin API. Each step follows from the nodes' reports, so an
//! interrupted start resumes where it stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId,
    admin::Endpoint,
    formation::{Addresses, Formation},
    ids::GroupId,
    partitions::{GroupAddresses, NodeAddress, SetGroups},
    report::{Report, Role},
};
use futures::future::try_join_all;

use super::layout::Node;
use crate::{admin_client::AdminClient, bundle};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// Returns when every node is a ready voter of a registered group.
pub(super) async fn cluster(nodes: &[Node]) -> Result<()> {
    let client = &AdminClient::default();
    let started = retry(async || reports(client, nodes).await).await?;
    for Report { identity, .. } in &started {
        if let Some(why) = &identity.broken {
            bail!("cannot use the data of node {}: {why}", identity.name);
        }
    }
    let id = started
        .into_iter()
        .find_map(|report| report.identity.cluster);
    let id = &id.unwrap_or_else(|| ClusterId(uuid::Uuid::now_v7().to_string()));
    let groups: Vec<_> = nodes.chunk_by(|a, b| a.group == b.group).collect();
    let form = async |group: &[Node]| {
        let addresses = |node: &Node| Addresses {
            admin: admin(node),
            peer: address(node.ports.peer),
        };
        let formation = Formation {
            admin: client,
            nodes: group.iter().map(addresses).collect(),
        };
        let failed = || format!("cannot form group {}", group[0].group);
        retry(async || formation.form(id).await.with_context(failed)).await
    };
    try_join_all(groups.iter().copied().map(form)).await?;
    if groups.len() > 1 {
        retry(async || register(client, &groups).await).await?;
    }
    retry(async || {
        match reports(client, nodes)
            .await?
            .into_iter()
            .find(|report| !report.ready)
        {
            Some(Report {
                identity,
                not_ready,
                ..
            }) => bail!(
                "node {} is not ready: {}",
                identity.name,
                not_ready.unwrap_or_default()
            ),
            None => Ok(()),
        }
    })
    .await
}

async fn retry<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Err(_) if start.elapsed() < TIMEOUT => tokio::time::sleep(POLL).await,
            result => return result.context("the cluster did not start"),
        }
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn admin(node: &Node) -> Endpoint {
    Endpoint(format!("http://{}", address(node.ports.admin)))
}

async fn reports(client: &AdminClient, nodes: &[Node]) -> Result<Vec<Report>> {
    Ok(try_join_all(
        nodes
            .iter()
            .map(async |node| requests::GetReport.send(client, &admin(node), &()).await),
    )
    .await?)
}

async fn register(client: &AdminClient, groups: &[&[Node]]) -> Result<()> {
    let node = |node: &Node| NodeAddress {
        client: address(node.ports.client),
        admin: address(node.ports.admin),
    };
    let group = |nodes: &&[Node]| GroupAddresses {
        group: GroupId(nodes[0].group.into()),
        nodes: nodes.iter().map(node).collect(),
    };
    let call = SetGroups {
        fence: bundle::no_preconditions(),
        groups: groups.iter().map(group).collect(),
    };
    let reports = reports(client, groups[0]).await?;
    let leader = reports.iter().position(|one| one.role == Role::Leader);
    let at = admin(&groups[0][leader.context("group 0 has no leader")?]);
    requests::SetGroups.send(client, &at, &call).await?;
    Ok(())
}
