//! Forms a local cluster through the admin API. Each step follows from the nodes' reports, so an
//! interrupted start resumes where it stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use flower_api::{
    ClusterId,
    admin::{AddLearner, AdminApi, Bootstrap, Endpoint, OfMember, Preconditions},
    ids::GroupId,
    partitions::{GroupAddresses, NodeAddress, SetGroups},
    report::{Lifecycle, Report, Role},
};
use futures::future::try_join_all;

use super::layout::Node;
use crate::{admin_client::AdminClient, bundle};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// Returns when every node is a ready voter of a registered group.
pub(super) async fn cluster(nodes: &[Node]) -> Result<()> {
    let client = &AdminClient::new(None);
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
    let form = async |group| {
        while !retry(async || advance(client, group, id).await).await? {
            tokio::time::sleep(POLL).await;
        }
        anyhow::Ok(())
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
            .map(async |node| client.report(&admin(node)).await),
    )
    .await?)
}

fn leader<'a>(group: &[Node], reports: &'a [Report]) -> Result<(Endpoint, &'a Report)> {
    let index = reports
        .iter()
        .position(|report| report.role == Role::Leader);
    let index = index.with_context(|| format!("group {} has no leader", group[0].group))?;
    Ok((admin(&group[index]), &reports[index]))
}

/// Takes the next step toward a formed group. Returns true if none is left.
async fn advance(client: &AdminClient, group: &[Node], cluster: &ClusterId) -> Result<bool> {
    let reports = reports(client, group).await?;
    let members: Option<Vec<_>> = reports
        .iter()
        .map(|report| report.identity.member)
        .collect();
    let members = members.context("a node has no member id")?;
    if reports
        .iter()
        .all(|report| report.identity.lifecycle == Lifecycle::Uninitialized)
    {
        let call = Bootstrap {
            fence: bundle::no_preconditions(),
            cluster: cluster.clone(),
            group: GroupId(group[0].group.into()),
            member: members[0],
            address: address(group[0].ports.peer),
            size: group.len() as u32,
        };
        client.bootstrap(&admin(&group[0]), &call).await?;
        return Ok(false);
    }
    let (at, leader) = leader(group, &reports)?;
    let configuration = leader
        .configuration
        .as_ref()
        .context("the leader has no configuration")?;
    let fence = Preconditions {
        configuration: Some(configuration.version),
        ..bundle::no_preconditions()
    };
    let lost = configuration
        .members
        .keys()
        .find(|member| !members.contains(member));
    let joining = group
        .iter()
        .zip(&members)
        .find(|(_, member)| !configuration.is_voter(**member));
    match (lost, joining) {
        (Some(&member), _) => client.remove(&at, &OfMember { fence, member }).await?,
        (_, Some((_, &member))) if configuration.members.contains_key(&member) => {
            client.promote(&at, &OfMember { fence, member }).await?
        }
        (_, Some((node, &member))) => {
            let call = AddLearner {
                fence,
                member,
                address: address(node.ports.peer),
            };
            client.add_learner(&at, &call).await?
        }
        _ if !leader.formed => client.formed(&at, &fence).await?,
        _ => return Ok(true),
    };
    Ok(false)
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
    let (at, _) = leader(groups[0], &reports(client, groups[0]).await?)?;
    client.set_groups(&at, &call).await?;
    Ok(())
}
