//! The application in an export: whether it may replace the cluster's, and whether the import has left
//! a partition on it, or without a migration that its data needs.

use std::{
    fs::File,
    io::{self, BufRead, Seek},
    time::{Duration, Instant},
};

use flower_api::{
    PartitionId,
    admin::{ActiveDeployment, AdminError, Endpoint},
    export::{Bundle, Line, replaces_application},
    migrations::Gaps,
    request::Request,
    requests,
};
use flower_runtime::host::text;

use super::{REACH, Sender};
use crate::{Failure, admin_client::AdminClient, poll};

/// The delay between attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The bundle of a verified export, if it has one.
pub(super) fn read_bundle(mut file: &File) -> io::Result<Option<Bundle>> {
    let lines = text::stream(file)?.lines();
    let is_blank = |line: &String| line.trim_ascii().is_empty();
    let second = lines
        .filter(|line| !line.as_ref().is_ok_and(is_blank))
        .nth(1)
        .transpose()?;
    file.rewind()?;
    Ok(match serde_json::from_str(&second.unwrap_or_default()) {
        Ok(Line::Bundle(bundle)) => Some(bundle),
        _ => None,
    })
}

/// The deployment that importing `bundle` into `_` replaces, if any. Fails unless the user accepts that.
pub(super) async fn replaced(
    sender: &Sender,
    bundle: &Bundle,
    is_accepted: bool,
) -> Result<Option<ActiveDeployment>, Failure> {
    let get = || requests::GetDeployment.send(&sender.client, &sender.at, &());
    let active = poll::retrying(REACH, sender.retry_limit, get).await?;
    match active.filter(|active| active.hash != bundle.hash) {
        Some(active) if !is_accepted && active.managed_by.is_none() => {
            let problem = replaces_application(&active.hash, &bundle.hash);
            Err(AdminError::Refused(problem.into()).into())
        }
        active => Ok(active),
    }
}

/// Waits for a named partition to switch to the cluster's application, and says if it has not.
pub(super) async fn after_named_import(
    client: &AdminClient,
    at: &Endpoint,
    name: &str,
    retry_limit: Duration,
) -> Option<String> {
    let cluster = client.clone().in_partition(None);
    let start = Instant::now();
    loop {
        let listed = crate::partition::each::list(&cluster, at).await;
        let all = listed.as_ref().map_or(&[][..], |list| &list.partitions);
        let find = |name: &str| all.iter().find(|one| one.name.0 == name);
        let waiting = match find(name).zip(find(PartitionId::ROOT)) {
            Some((own, root)) if root.deployment.is_none() || own.deployment == root.deployment => {
                let why = missing_migrations(client, at).await?;
                return Some(format!(
                    "partition '{name}' runs the cluster's application, but {why}"
                ));
            }
            Some((own, _)) => match &own.failed_build {
                Some(failed) => {
                    return Some(format!(
                        "partition '{name}' stays on the export's application, and its users and jobs wait, \
                         because it rejected the cluster's: {}. Once that is corrected, deploy the \
                         cluster's application again",
                        failed.why
                    ));
                }
                None => "still runs the export's application",
            },
            None => "may still run the export's application",
        };
        if start.elapsed() + PAUSE >= retry_limit {
            return Some(format!(
                "partition '{name}' {waiting}; check `flower partition list`"
            ));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Says if an import into `_` has replaced the application `before`, or lacks a migration.
pub(super) async fn after_root_import(
    client: &AdminClient,
    at: &Endpoint,
    before: Option<String>,
) -> Option<String> {
    let replaced = before.map(|before| {
        format!(
            "the cluster now runs the export's application instead of {before:.12}; deploy yours \
             again if it is newer"
        )
    });
    let missing = missing_migrations(client, at).await;
    let missing = missing.map(|why| format!("the export is older than the cluster, so {why}"));
    join(replaced, missing)
}

/// Combines two warnings.
pub(super) fn join(first: Option<String>, second: Option<String>) -> Option<String> {
    let warnings = Vec::from_iter(first.into_iter().chain(second));
    (!warnings.is_empty()).then(|| warnings.join(". Also, "))
}

async fn missing_migrations(client: &AdminClient, at: &Endpoint) -> Option<String> {
    let names = gaps(client, at).await?.missing;
    (!names.is_empty()).then(|| Gaps::explain_missing(&names))
}

/// Says if a named partition will replay migrations whose order is not known. It must still be
/// importing.
pub(super) async fn unordered_migrations(client: &AdminClient, at: &Endpoint) -> Option<String> {
    Gaps::explain_unordered(&gaps(client, at).await?.unordered)
}

async fn gaps(client: &AdminClient, at: &Endpoint) -> Option<Gaps> {
    requests::GetMigrationGaps.send(client, at, &()).await.ok()
}
