//! `GET /v1/admin/logs`: the recent calls on all nodes. It needs no leader.

use std::time::Duration;

use axum::extract::Query;
use bytes::Bytes;
use flower_api::{
    logs::{Filter, Page},
    requests,
};
use flower_group::write::route::admin_address;
use futures::future::join_all;
use http::Method;

use super::call::{AdminCall, Result};
use crate::{
    http::{admin::Table, wire::problem::malformed},
    service::Service,
};

/// How long one silent node may delay the calls of the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// Positions in a cursor, including those kept for nodes that did not respond.
const MAX_POSITIONS: usize = 512;

pub(super) fn routes(table: &mut Table) {
    table.add(requests::GetLogs, calls);
}

async fn calls(call: AdminCall, (): ()) -> Result<Page> {
    let uri = &call.parts.uri;
    let Query(filter): Query<Filter> =
        Query::try_from_uri(uri).map_err(|why| malformed(why.body_text()))?;
    let node = call.node()?;
    let mut page = node.group.workers.observer().read(&filter);
    if filter.local {
        return Ok(page);
    }
    let deadline = node.group.now() + NODE_TIMEOUT;
    let path = Filter {
        local: true,
        ..filter.clone()
    }
    .path();
    let others = other_nodes(&node)?;
    let asked = others
        .iter()
        .map(|address| call.ask(address, (Method::GET, &path), Bytes::new(), deadline));
    let responses = join_all(Vec::from_iter(asked)).await;
    for (address, response) in others.iter().zip(responses) {
        match response.map(serde_json::from_value::<Page>) {
            Ok(Ok(theirs)) => {
                page.calls.extend(theirs.calls);
                page.cursor += &format!("_{}", theirs.cursor);
                page.dropped += theirs.dropped;
            }
            Ok(Err(why)) => page.unreachable.push(format!("{address}: {why}")),
            Err(problem) => page
                .unreachable
                .push(format!("{address}: {}", problem.detail)),
        }
    }
    if let Some(earlier) = filter.cursor.filter(|_| !page.unreachable.is_empty()) {
        page.cursor = keep_positions(&page.cursor, &earlier);
    }
    page.calls.sort_by_key(|call| call.at_ms);
    Ok(page)
}

/// Adds the positions of the nodes that `cursor` lacks, so that their calls are not repeated.
fn keep_positions(cursor: &str, earlier: &str) -> String {
    let is_missing = |position: &&str| {
        position
            .split_once('.')
            .is_some_and(|(node, _)| !cursor.contains(node))
    };
    let positions = cursor
        .split('_')
        .chain(earlier.split('_').filter(is_missing));
    Vec::from_iter(positions.take(MAX_POSITIONS)).join("_")
}

/// The admin addresses of the other members of this group, and of the nodes of other groups.
fn other_nodes(node: &Service) -> Result<Vec<String>> {
    let (consensus, above) = (&node.group.consensus, node.group.settings.admin_above_peer);
    let members = consensus
        .reporter()
        .summary()
        .configuration
        .map(|all| all.members);
    let members = (members.iter().flatten())
        .filter(|(member, _)| **member != consensus.me().member)
        .filter_map(|(_, peer)| admin_address(peer, above));
    let groups = node.cluster.groups.addresses()?;
    let others = groups
        .iter()
        .filter(|addresses| addresses.group != node.group.id());
    Ok(members
        .chain(
            others
                .flat_map(|addresses| &addresses.nodes)
                .map(|node| node.admin.clone()),
        )
        .collect())
}
