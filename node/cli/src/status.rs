//! `flower status`: the members of each group. One node supplies the addresses, and then every
//! member is asked for its own report.

mod groups;

use std::collections::BTreeMap;

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    MemberId,
    admin::{AdminError, Endpoint},
    integrity,
    report::{FollowerLag, Lifecycle, Report, Role},
};
use serde::Serialize;

use super::{
    AdminTarget, Failure, Output, admin_client::AdminClient, client::UNRESOLVED, print,
    progress::with_spinner,
};

/// A member that responded to its leader this recently counts as running.
const CONTACT_MS: u64 = 3_000;

/// The admin API of the member with this peer address, assuming the default of the next port.
pub(super) fn admin_url(peer_address: &str) -> Option<Endpoint> {
    let (host, port) = peer_address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add(1)?;
    Some(Endpoint(format!("http://{host}:{port}")))
}

/// Like [`admin_url`], with the scheme of `queried`, so that the token never falls back to plaintext.
pub(super) fn sibling_url(queried: &Endpoint, peer_address: &str) -> Option<Endpoint> {
    let (scheme, _) = queried.0.split_once("://")?;
    admin_url(peer_address).map(|url| Endpoint(url.0.replacen("http", scheme, 1)))
}

/// One line of the table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    member: MemberId,
    name: Option<String>,
    address: String,
    /// `leader`, `voter` or `learner`, according to the configuration and not the member's own
    /// report.
    role: &'static str,
    state: String,
    applied: Option<u64>,
    lag_entries: Option<u64>,
    version: Option<String>,
}

/// The JSON output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    cluster: Option<String>,
    group: u32,
    term: u64,
    leader: Option<MemberId>,
    revision: u64,
    formed: bool,
    deployment: Option<String>,
    members: Vec<Row>,
    /// Storage, TLS and backup errors of the members that responded.
    warnings: Vec<String>,
    /// The report of the node that was asked.
    report: Report,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    other_groups: Vec<groups::OtherGroup>,
}

type Responses = BTreeMap<MemberId, Result<Report, AdminError>>;

/// Builds the rows from the configuration of `queried` and the members' reports.
fn rows(queried: &Report, responses: &Responses) -> Vec<Row> {
    let Some(configuration) = &queried.configuration else {
        return Vec::new();
    };
    let leading = responses
        .values()
        .flatten()
        .filter(|report| report.role == Role::Leader);
    let leading = leading.max_by_key(|report| report.term);
    let leader = leading
        .and_then(|report| report.identity.member)
        .or(queried.leader);
    let follower = |id: MemberId| leading?.followers.iter().find(|f| f.member == id);
    let in_contact = |f: &FollowerLag| f.contact_ms.is_some_and(|age| age < CONTACT_MS);
    // If the leader is unreachable, the queried node still knows its own lag.
    let own = |report: &Report| {
        let own = leading.is_none() && report.identity.member == queried.identity.member;
        own.then(|| {
            report
                .positions
                .committed
                .saturating_sub(report.positions.applied)
        })
    };
    let row = |(id, address): (&MemberId, &String)| {
        let response = responses.get(id);
        let report = response.and_then(|response| response.as_ref().ok());
        Row {
            member: *id,
            name: report.map(|r| r.identity.name.clone()),
            address: address.clone(),
            role: match (leader == Some(*id), configuration.is_voter(*id)) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            },
            state: state(*id, response, follower(*id).map(in_contact)),
            applied: report.map(|r| r.positions.applied),
            lag_entries: follower(*id)
                .map(|f| f.lag_entries)
                .or_else(|| own(report?)),
            version: report.map(|r| r.identity.version.clone()),
        }
    };
    let mut rows: Vec<Row> = configuration.members.iter().map(row).collect();
    // Sort by name, like a StatefulSet's pods, with unresponsive members last.
    rows.sort_by_key(|row| (row.name.is_none(), row.name.clone(), row.member));
    rows
}

/// `in_contact` is whether the member responded to its leader recently, if the leader reports that.
fn state(
    id: MemberId,
    response: Option<&Result<Report, AdminError>>,
    in_contact: Option<bool>,
) -> String {
    match response {
        // The name resolves only inside the cluster's network.
        Some(Err(AdminError::Unreachable { why, .. })) if why.starts_with(UNRESOLVED) => {
            let here = "not reachable from here (name cannot be resolved)";
            match in_contact {
                Some(true) => format!("connected to the leader, {here}"),
                Some(false) => format!("not connected to the leader, {here}"),
                None => here.to_owned(),
            }
        }
        None | Some(Err(AdminError::Unreachable { .. })) if in_contact == Some(true) => {
            // The name may resolve only inside the cluster's network.
            "connected to the leader".to_owned()
        }
        None | Some(Err(AdminError::Unreachable { .. })) => "unreachable".to_owned(),
        Some(Err(error)) => error.to_string(),
        // A node whose volume was lost returns with a new member id.
        Some(Ok(report)) if report.identity.member != Some(id) => {
            let now = report
                .identity
                .member
                .map_or_else(|| "no member".to_owned(), |m| m.to_string());
            format!("replaced by {now}")
        }
        Some(Ok(report))
            if report.role == Role::Leader && !report.quorum_lease && !has_stall(report) =>
        {
            "no quorum: writes are unavailable".to_owned()
        }
        Some(Ok(report))
            if report.ready
                && let Some(fault) = report.fault() =>
        {
            fault.to_string()
        }
        Some(Ok(report)) if report.ready && report.damage().is_some() => {
            "serving from a damaged state file".to_owned()
        }
        Some(Ok(report)) if report.ready => "ready".to_owned(),
        Some(Ok(report)) => {
            let why = report.not_ready.as_deref().unwrap_or("not ready");
            match report.fault() {
                Some(fault) if has_stall(report) => format!("not ready: {fault}"),
                Some(fault) if !why.contains(&fault.detail) => format!("{why}; {fault}"),
                _ => why.to_owned(),
            }
        }
    }
}

fn has_stall(report: &Report) -> bool {
    report
        .fault()
        .is_some_and(|fault| !fault.kind.is_isolation())
}

async fn fetch_reports(client: &AdminClient, queried: &Report, at: &Endpoint) -> Responses {
    let members = queried.configuration.iter().flat_map(|c| c.members.iter());
    let asking = members.map(|(id, address)| async move {
        let own = queried.identity.member == Some(*id);
        let endpoint = if own {
            Some(at.clone())
        } else {
            sibling_url(at, address)
        };
        let response = match endpoint {
            Some(endpoint) => requests::GetReport.send(client, &endpoint, &()).await,
            None => Err(AdminError::Unreachable {
                endpoint: address.clone(),
                why: "its address has no port".to_owned(),
            }),
        };
        (*id, response)
    });
    futures::future::join_all(asking)
        .await
        .into_iter()
        .collect()
}

fn warnings(report: &Report) -> impl Iterator<Item = String> {
    let (tls, backup) = (report.tls.as_ref(), report.backup.as_ref());
    let drill = backup.and_then(|backup| backup.last_drill.as_ref());
    let errors = [
        ("storage", report.damage().map(|damage| &damage.why)),
        ("TLS", tls.and_then(|tls| tls.error.as_ref())),
        ("backup", backup.and_then(|backup| backup.error.as_ref())),
        (
            "restore drill",
            drill.and_then(|drill| drill.error.as_ref()),
        ),
    ];
    errors.into_iter().filter_map(|(what, why)| {
        Some(format!(
            "{what} error on {}: {}",
            report.identity.name, why?
        ))
    })
}

/// Says that a standby has taken the place of this node's cluster, if one has.
pub(crate) fn superseded(report: &Report) -> Option<String> {
    let standby = report.backup.as_ref()?.superseded_by.as_ref()?;
    Some(format!(
        "the standby cluster {standby} was promoted in place of this one, which serves no calls and runs no jobs"
    ))
}

async fn gather(client: &AdminClient, queried: Report, at: &Endpoint) -> Status {
    let responses = fetch_reports(client, &queried, at).await;
    let members = rows(&queried, &responses);
    let reports: Vec<&Report> = responses.values().flatten().collect();
    let errors = reports.iter().flat_map(|report| warnings(report));
    let hold = queried.backup.as_ref().and_then(|backup| backup.jobs_held);
    let notes = integrity::divergence(&reports)
        .into_iter()
        .chain(hold.map(|hold| hold.to_string()))
        .chain(superseded(&queried));
    let warnings = errors.chain(notes).collect();
    Status {
        cluster: queried.identity.cluster.as_ref().map(ToString::to_string),
        group: queried.identity.group.0,
        term: queried.term,
        leader: queried.leader,
        revision: queried.positions.revision.0,
        formed: queried.formed,
        deployment: queried.deployment.as_ref().map(|d| d.hash.clone()),
        members,
        warnings,
        report: queried,
        other_groups: Vec::new(),
    }
}

pub(super) async fn status(at: AdminTarget, output: Output) -> Result<(), Failure> {
    let (client, at) = at.client()?;
    let asking = async {
        let queried = requests::GetReport.send(&client, &at, &()).await?;
        let other_groups = groups::others(&client, &at, &queried).await;
        Ok::<_, AdminError>(Status {
            other_groups,
            ..gather(&client, queried, &at).await
        })
    };
    let status = with_spinner("querying all members", asking).await?;
    match output {
        Output::Json => print::json(&status),
        Output::Text => {
            print::line(text(&status));
            Ok(())
        }
    }
}

/// The group's revision, application and partitions.
fn contents(status: &Status) -> String {
    let named = status.report.partitioning.clone().unwrap_or_default();
    let mut parts = vec![format!("revision {}", status.revision)];
    match &status.deployment {
        Some(hash) => parts.push(format!("application {hash:.12}")),
        None if status.group > 0 && !named.groups.is_empty() => {}
        None => parts.push("no application".to_owned()),
    }
    for (label, count) in [
        ("named partitions", named.partitions),
        ("deploying", named.deploying),
        ("failed to deploy", named.failed),
    ] {
        parts.extend((count > 0).then(|| format!("{label}: {count}")));
    }
    parts.join(", ")
}

fn text(status: &Status) -> String {
    let identity = &status.report.identity;
    let mut lines = Vec::new();
    match (&status.cluster, identity.lifecycle) {
        (_, Lifecycle::Broken) => {
            let why = identity.broken.as_deref().unwrap_or("data is unreadable");
            return format!("{} is broken: {why}", identity.name);
        }
        (None, _) => {
            return format!("{} has not joined a cluster yet", identity.name);
        }
        (Some(cluster), _) => {
            let formed = if status.formed {
                ""
            } else {
                ", not formed yet: mutations are refused"
            };
            lines.push(format!(
                "cluster {cluster}, group {}, term {}{formed}",
                status.group, status.term
            ));
        }
    }
    lines.push(contents(status));
    if let Some(recovery) = &status.report.recovery {
        lines.push(format!("recovered from quorum loss: {recovery}"));
    }
    if let Some(deployment) = &status.report.deployment {
        lines.extend(deployment.build.as_ref().map(ToString::to_string));
        lines.extend(deployment.failed_build.as_ref().map(|failed| {
            let hash: String = failed.hash.chars().take(12).collect();
            format!("the build of {hash} failed: {}", failed.why)
        }));
    }
    let shown = |value: Option<u64>| value.map_or_else(|| "-".to_owned(), |v| v.to_string());
    let body = status.members.iter().map(|row| {
        vec![
            row.name.clone().unwrap_or_else(|| "-".to_owned()),
            row.member.to_string(),
            row.address.clone(),
            row.role.to_owned(),
            row.state.clone(),
            row.version.clone().unwrap_or_else(|| "-".to_owned()),
            shown(row.applied),
            shown(row.lag_entries),
        ]
    });
    let head = [
        "NAME", "MEMBER", "ADDRESS", "ROLE", "STATE", "VERSION", "APPLIED", "LAG",
    ];
    lines.push(print::table(&head, body.collect(), 6).trim_fmt());
    lines.extend(status.warnings.iter().cloned());
    lines.extend(
        status
            .other_groups
            .iter()
            .map(|other| format!("\n{}", other.text())),
    );
    lines.join("\n")
}

#[cfg(test)]
mod tests;
