//! Tells whether an import has left a partition on an application other than the cluster's, or
//! without a migration that its data needs.

use std::time::{Duration, Instant};

use flower_api::{PartitionId, admin::Endpoint, migrations::Gaps, request::Request, requests};

use crate::admin_client::AdminClient;

/// The delay between attempts.
const PAUSE: Duration = Duration::from_millis(500);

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
                        "partition '{name}' stays on the export's application, and its jobs wait, \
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

/// Says if an import into `_` has replaced the application that was active before.
pub(super) async fn after_root_import(
    client: &AdminClient,
    at: &Endpoint,
    before: Option<String>,
) -> Option<String> {
    let (before, now) = (
        before?,
        requests::GetDeployment
            .send(client, at, &())
            .await
            .ok()??
            .hash,
    );
    let replaced = (before != now).then(|| {
        format!(
            "the cluster now runs the export's application ({now:.12}) instead of {before:.12}; \
             deploy yours again if it is newer"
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
