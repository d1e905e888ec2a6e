//! The other groups in `flower status`.

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{GroupId, admin::Endpoint, partitions::GroupAddresses, report::Report};
use futures::{
    FutureExt,
    future::{join_all, select_ok},
};
use serde::Serialize;

use super::{AdminClient, Status, gather, text};

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum OtherGroup {
    Reached(Box<Status>),
    Unreachable { group: GroupId, error: String },
}

impl OtherGroup {
    pub fn text(&self) -> String {
        match self {
            Self::Reached(status) => text(status),
            Self::Unreachable { group, error } => {
                format!("group {group}: no node is reachable from here ({error})")
            }
        }
    }
}

pub(super) async fn others(
    client: &AdminClient,
    at: &Endpoint,
    queried: &Report,
) -> Vec<OtherGroup> {
    let groups = queried.partitioning.iter().flat_map(|all| &all.groups);
    let groups = groups.filter(|one| one.group != queried.identity.group && !one.nodes.is_empty());
    let scheme = at.0.split_once("://").map_or("http", |(scheme, _)| scheme);
    join_all(groups.map(|group| other(client, scheme, group))).await
}

async fn other(client: &AdminClient, scheme: &str, group: &GroupAddresses) -> OtherGroup {
    let reports = group.nodes.iter().map(|node| {
        let at = Endpoint(format!("{scheme}://{}", node.admin));
        async move {
            requests::GetReport
                .send(client, &at, &())
                .await
                .map(|report| (report, at))
        }
        .boxed()
    });
    match select_ok(reports).await {
        Ok(((report, at), _)) => OtherGroup::Reached(Box::new(gather(client, report, &at).await)),
        Err(error) => OtherGroup::Unreachable {
            group: group.group,
            error: error.to_string(),
        },
    }
}
