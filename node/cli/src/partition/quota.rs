//! `flower partition quota`, and the formatting of usage against a quota.

use clap::Args;
use flower_api::{
    PartitionId,
    admin::{AdminError, Endpoint},
    errors,
    files::SetFileQuota,
    limits::parse_bytes,
    partitions::{PartitionState, Quota, QuotaSet, SetQuota, TenantInfo, TenantList, Usage},
    request::Request,
    requests,
};
use flower_engine::partition::Partition;
use serde::Serialize;

use crate::{Failure, Output, admin_client::AdminClient, print, progress::with_spinner};

const UNLIMITED: &str = "unlimited";

#[derive(Debug, Args)]
pub(super) struct QuotaArgs {
    /// The partition.
    #[arg(value_parser = Partition::new)]
    name: Partition,
    /// The limit on its rows, index entries and derived values, such as 500Mi, or `unlimited`.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    stored_bytes: Option<Limit>,
    /// The limit on its calls per second on each node, or `unlimited`. Mutations count on the leader.
    #[arg(long, value_name = "COUNT", value_parser = count)]
    calls_per_second: Option<Limit>,
    /// The limit on its open watches on each node, or `unlimited`.
    #[arg(long, value_name = "COUNT", value_parser = count)]
    watches: Option<Limit>,
    /// The limit on the sizes of its files, such as 20Gi, or `unlimited`.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    file_bytes: Option<Limit>,
    /// Remove the limits that are not given.
    #[arg(long)]
    clear: bool,
}

/// `None` is unlimited.
#[derive(Debug, Clone, Copy)]
struct Limit(Option<u64>);

fn limit(text: &str, number: Option<u64>, expected: &str) -> Result<Limit, String> {
    match number.is_some() || text == UNLIMITED {
        true => Ok(Limit(number)),
        false => Err(format!("expected {expected}, or '{UNLIMITED}'")),
    }
}

fn size(text: &str) -> Result<Limit, String> {
    let expected = "a whole number of bytes with an optional Ki, Mi or Gi suffix";
    limit(text, parse_bytes(text), expected)
}

fn count(text: &str) -> Result<Limit, String> {
    limit(text, text.parse().ok(), "a whole number")
}

impl QuotaArgs {
    /// The new quota, if the options ask for one.
    fn wanted(&self, current: Quota) -> Option<Quota> {
        let given = [
            self.stored_bytes,
            self.calls_per_second,
            self.watches,
            self.file_bytes,
        ];
        let keep = |given: Option<Limit>, old: Option<u64>| {
            given.map_or(old.filter(|_| !self.clear), |Limit(new)| new)
        };
        (self.clear || given.iter().any(Option::is_some)).then(|| Quota {
            stored_bytes: keep(self.stored_bytes, current.stored_bytes),
            calls_per_second: keep(self.calls_per_second, current.calls_per_second),
            watches: keep(self.watches, current.watches),
            file_bytes: keep(self.file_bytes, current.file_bytes),
        })
    }
}

#[derive(Serialize)]
struct QuotaReport {
    name: PartitionId,
    changed: bool,
    quota: Quota,
    usage: Usage,
}

pub(super) async fn quota(
    client: &AdminClient,
    at: &Endpoint,
    args: QuotaArgs,
    output: Output,
) -> Result<(), Failure> {
    let tenant = find(super::tenants(client, at).await?, &args.name)?;
    let mut outcome = QuotaReport {
        name: tenant.partition.name,
        changed: false,
        quota: tenant.quota.unwrap_or_default(),
        usage: tenant.usage.ok_or_else(|| {
            Failure::refused("a node runs a release without quotas; upgrade every node first")
        })?,
    };
    let wanted = args.wanted(outcome.quota);
    if let Some(quota) = wanted {
        let call = SetQuota::new(args.name.name(), quota);
        outcome.changed = set(client, at, &requests::SetQuota, &call).await?;
        if quota.file_bytes != outcome.quota.file_bytes {
            let call = SetFileQuota {
                name: call.name,
                file_bytes: quota.file_bytes,
            };
            outcome.changed |= set(client, at, &requests::SetFileQuota, &call).await?;
        }
        outcome.quota = quota;
    }
    if output == Output::Json {
        return print::json(&outcome);
    }
    let name = &args.name;
    match (wanted, outcome.changed) {
        (None, _) => {}
        (_, true) => print::line(format_args!("Changed the quota of partition {name}.")),
        (_, false) => print::line(format_args!("Partition {name} already has this quota.")),
    }
    let labels = ["Stored bytes", "Calls per second", "Watches"];
    let (used, limit) = (outcome.usage.file_bytes, outcome.quota.file_bytes);
    let files = used.or(limit).map(|_| {
        let used = print::bytes(used.unwrap_or(0));
        ("File bytes", (used, limit.map(print::bytes)))
    });
    let rows = labels
        .into_iter()
        .zip(figures(outcome.usage, outcome.quota))
        .chain(files);
    let rows = rows
        .map(|(label, (used, limit))| vec![label.into(), used, limit.unwrap_or(UNLIMITED.into())]);
    print::line(print::table(&["RESOURCE", "USED", "QUOTA"], rows.collect(), 3).trim_fmt());
    Ok(())
}

/// Returns whether the request has changed the quota.
async fn set<R: Request<Response = QuotaSet>>(
    client: &AdminClient,
    at: &Endpoint,
    request: &R,
    call: &R::Body,
) -> Result<bool, AdminError> {
    let response = with_spinner("waiting for the cluster", request.send(client, at, call));
    Ok(response.await?.changed)
}

/// The row of the group that has all of the partition's data.
fn find(list: TenantList, name: &Partition) -> Result<TenantInfo, AdminError> {
    let complete = |state| !matches!(state, PartitionState::Incoming | PartitionState::Removing);
    let rows = list.partitions.into_iter();
    let rows: Vec<_> = rows
        .filter(|one| one.partition.name.0 == name.name())
        .collect();
    if let Some(found) = rows.iter().find(|one| complete(one.partition.state)) {
        return Ok(found.clone());
    }
    let incoming = |one: &TenantInfo| one.partition.state == PartitionState::Incoming;
    Err(AdminError::Refused(match list.unavailable.first() {
        Some(group) => {
            let detail = format!(
                "partition '{name}' may be in group {group}, which is unavailable; check it with \
                 `flower status`, then retry"
            );
            let problem = errors::GROUP_UNAVAILABLE.problem(detail);
            Box::new(problem.retryable())
        }
        None if rows.iter().any(incoming) => name.moving(),
        None => name.unknown(),
    }))
}

/// The use and the limit of stored bytes, calls and watches.
pub(super) fn figures(usage: Usage, quota: Quota) -> [(String, Option<String>); 3] {
    let per_node = |limit| format!("{limit} per node");
    [
        (
            print::known(usage.stored_bytes),
            quota.stored_bytes.map(print::bytes),
        ),
        (
            format!("{:.1}", usage.calls_per_second),
            quota.calls_per_second.map(per_node),
        ),
        (usage.watches.to_string(), quota.watches.map(per_node)),
    ]
}
