//! Lists the archives in a backup store, through the first pod of a group.

use std::time::Duration;

use flower_api::{
    backup::{Archives, ListArchives, Store},
    request::Request,
    requests,
};

use super::groups::Group;
use crate::{
    conditions::hold::Hold, context::Ctx, controller::build::mounts, crd::backup::RestoreStatus,
};

/// How long a store that is down may delay a forced promotion.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of one listing.
#[derive(Debug, Clone, Default)]
pub(in crate::controller) struct Survey {
    /// Why no group may be created yet.
    pub hold: Option<Hold>,
    /// Replaces `status.restore`.
    pub status: RestoreStatus,
}

pub(in crate::controller) async fn list(
    ctx: &Ctx,
    group: &Group,
    store: &Store,
) -> Result<Archives, String> {
    let (admin, at) = super::reach(ctx, &group.cluster, &group.observed, 0)
        .ok_or("the first pod cannot be reached")?;
    let call = ListArchives {
        store: store.clone(),
    };
    requests::ListArchives
        .send(&*admin, &at, &call)
        .await
        .map_err(|error| error.to_string())
}

/// The listings of a standby's two stores; `None` for one that its pods do not have.
pub(in crate::controller) struct StandbyStores {
    pub source: Option<Result<Archives, String>>,
    pub own: Option<Result<Archives, String>>,
}

pub(in crate::controller) async fn of_standby(ctx: &Ctx, group: &Group) -> StandbyStores {
    let pod = group
        .observed
        .pod_objects
        .get(&0)
        .and_then(|pod| pod.spec.as_ref());
    let has_backups = pod.is_some_and(|pod| mounts::sets(pod, mounts::BACKUP_VARIABLE));
    let backup = group.cluster.backup.as_ref().filter(|_| has_backups);
    let restore = group.cluster.restore.as_ref();
    let (source, own) = tokio::join!(
        list_briefly(ctx, group, restore.map(|restore| &restore.location.store)),
        list_briefly(ctx, group, backup.map(|backup| &backup.location.store)),
    );
    StandbyStores { source, own }
}

async fn list_briefly(
    ctx: &Ctx,
    group: &Group,
    store: Option<&Store>,
) -> Option<Result<Archives, String>> {
    let listing = tokio::time::timeout(STANDBY_TIMEOUT, list(ctx, group, store?)).await;
    Some(listing.unwrap_or_else(|_| Err("it does not respond".to_owned())))
}
