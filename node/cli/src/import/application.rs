//! Tells whether an import has left a partition on an application other than the cluster's.

use std::time::{Duration, Instant};

use flower_api::{
    PartitionId,
    admin::{AdminError, Endpoint},
    partitions::{PartitionList, path},
    transport::{AdminRequest, AdminTransport, Patience},
};

use super::PAUSE;
use crate::admin_client::AdminClient;

/// Waits for a named partition to switch to the cluster's application, and says if it has not.
pub(super) async fn after_named_import(
    client: &AdminClient,
    at: &Endpoint,
    name: &str,
    retry_limit: Duration,
) -> Option<String> {
    let (client, start) = (client.clone().in_partition(None), Instant::now());
    loop {
        let listed = list(&client, at).await;
        let all = listed.as_ref().map_or(&[][..], |list| &list.partitions);
        let find = |name: &str| all.iter().find(|one| one.name.0 == name);
        let waiting = match find(name).zip(find(PartitionId::ROOT)) {
            Some((own, root)) if root.deployment.is_none() || own.deployment == root.deployment => {
                return None;
            }
            Some((own, _)) => match &own.failed_build {
                Some(failed) => {
                    return Some(format!(
                        "partition '{name}' stays on the export's application, because it rejected \
                         the cluster's: {}. Correct the rows, then deploy the cluster's \
                         application again",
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
    let (before, now) = (before?, client.deployment(at).await.ok()??.hash);
    (before != now).then(|| {
        format!(
            "the cluster now runs the export's application ({now:.12}) instead of {before:.12}; \
             deploy yours again if it is newer"
        )
    })
}

async fn list(client: &AdminClient, at: &Endpoint) -> Result<PartitionList, AdminError> {
    let request = AdminRequest {
        patience: Patience::Long,
        ..AdminRequest::get(path::PARTITIONS)
    };
    client.exchange(at, request).await?.decoded(at)
}
