//! The web console: its embedded files, and the admin routes that let it reach the whole cluster
//! through one node.

use std::time::Duration;

use axum::response::{IntoResponse, Redirect};
use bytes::Bytes;
use flower_api::{
    GroupId, MemberId, admin,
    backup::{self, Job, TakeBackup},
    report::Report,
    request::{Request, Route, status},
    requests,
};
use flower_cluster::groups::unavailable;
use flower_group::write::route::admin_address;
use futures::future::join_all;
use http::{HeaderName, Method, header};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    call::{AdminCall, Result},
    probes,
};
use crate::http::{admin::Table, wire::problem::malformed};

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../../console/", $name)))),*]
    };
}

/// The served files of `node/console`. A browser test checks that none is missing.
const FILES: &[(&str, &str)] = embed![
    "activation.js",
    "address.js",
    "api.js",
    "caller.js",
    "chart.js",
    "cluster.js",
    "dialog.js",
    "dom.js",
    "failed-jobs.js",
    "filters.js",
    "form.js",
    "format.js",
    "icon.svg",
    "index.html",
    "job-dialogs.js",
    "main.js",
    "organizations.js",
    "pages.js",
    "quota.js",
    "reads.js",
    "row-dialogs.js",
    "schema.js",
    "style.css",
    "values.js",
    "views/backups.js",
    "views/deployments.js",
    "views/derived.js",
    "views/functions.js",
    "views/jobs.js",
    "views/logs.js",
    "views/overview.js",
    "views/partitions.js",
    "views/tables.js",
    "widgets.js",
];

/// The page may only talk to its node. Trusted Types make the browser refuse `innerHTML` and the
/// like, so that stored text cannot become markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(HeaderName, &str); 4] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    // After an upgrade, a browser must not mix old and new modules.
    (header::CACHE_CONTROL, "no-cache"),
];

/// How long one silent node may delay the reports of the others.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

struct GetReports;
impl Request for GetReports {
    type Body = ();
    type Response = Reports;
    const ROUTE: Route = status("/v1/admin/reports");
}

pub(super) fn routes(table: &mut Table) {
    table.add(GetReports, reports);
    table.add(requests::TakeGroupBackup, group_backup);
    table.public("/console", async || Redirect::temporary("console/"));
    for &(name, contents) in FILES {
        let kind = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        let serve =
            async move || (HEADERS, [(header::CONTENT_TYPE, kind)], contents).into_response();
        let path = format!("/console/{}", name.trim_end_matches("index.html"));
        table.public(&path, serve);
    }
}

/// A node of the cluster, with its report or the error from fetching it.
#[derive(Serialize, Deserialize)]
struct Node {
    group: GroupId,
    /// Its admin port.
    address: String,
    /// Untyped, so that the fields of a newer release survive.
    #[serde(skip_serializing_if = "Option::is_none")]
    report: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Reports {
    /// The report of the node that responds.
    local: Report,
    nodes: Vec<Node>,
    /// The name and the role of the caller's token.
    token: Value,
}

/// `GET /v1/admin/reports`. It needs no leader, so it also works during an outage.
async fn reports(call: AdminCall, (): ()) -> Result<Reports> {
    let node = call.node()?;
    let local = probes::report(&call.port).await?;
    let grant = &call.token.grant;
    let token = json!({ "name": grant.name, "role": grant.role.name() });
    let deadline = node.group.now() + REPORT_TIMEOUT;
    let known = known_nodes(&local, call.port.context.settings.admin_above_peer);
    let nodes = known.into_iter().map(|(group, member, address)| {
        let (call, local) = (&call, &local);
        async move {
            let report = match member.is_some() && member == local.identity.member {
                true => Ok(serde_json::to_value(local).unwrap_or_default()),
                false => {
                    let path = admin::path::REPORT;
                    call.ask(&address, (Method::GET, path), Bytes::new(), deadline)
                        .await
                }
            };
            Node {
                group,
                address,
                error: report.as_ref().err().map(|problem| problem.detail.clone()),
                report: report.ok(),
            }
        }
    });
    let nodes = join_all(nodes).await;
    Ok(Reports {
        local,
        nodes,
        token,
    })
}

/// The members of this node's group and the registered nodes of the others, with admin addresses.
fn known_nodes(report: &Report, admin_above_peer: i32) -> Vec<(GroupId, Option<MemberId>, String)> {
    let own = report.identity.group;
    let members = report.configuration.iter().flat_map(|all| &all.members);
    let members = members.filter_map(|(member, peer)| {
        Some((own, Some(*member), admin_address(peer, admin_above_peer)?))
    });
    let groups = report.partitioning.iter().flat_map(|all| &all.groups);
    let others = groups
        .filter(|addresses| addresses.group != own)
        .flat_map(|addresses| {
            let nodes = addresses.nodes.iter();
            nodes.map(|node| (addresses.group, None, node.admin.clone()))
        });
    members.chain(others).collect()
}

/// `POST /v1/admin/groups/{group}/backup`: passes a backup request to a registered group.
async fn group_backup(call: AdminCall, _: TakeBackup) -> Result<Job> {
    let node = call.node()?;
    let group = call.parts.uri.path().rsplit('/').nth(1);
    let group = group.and_then(|group| group.parse().ok()).map(GroupId);
    let addresses = node.cluster.groups.addresses()?;
    let registered = addresses
        .iter()
        .find(|addresses| Some(addresses.group) == group);
    let registered = registered.ok_or_else(|| {
        malformed("no such group is registered; GET /v1/admin/groups lists the groups")
    })?;
    // The request is idempotent, and any node forwards it to its leader.
    let mut result = Err(unavailable(registered.group, "it has no nodes"));
    for node in &registered.nodes {
        let path = backup::path::BACKUP;
        result = call
            .ask(
                &node.admin,
                (Method::POST, path),
                call.body.clone(),
                call.deadline,
            )
            .await;
        if !result.as_ref().is_err_and(|problem| problem.retryable) {
            break;
        }
    }
    serde_json::from_value(result?).map_err(|why| unavailable(registered.group, &why.to_string()))
}
