//! Lists the archives in a backup store, through the first pod of a group.

use flower_api::backup::{Archives, ListArchives, Store};

use super::groups::Group;
use crate::{conditions::hold::Hold, context::Ctx, crd::backup::RestoreStatus};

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
    admin
        .archives(&at, &call)
        .await
        .map_err(|error| match error.code() {
            Some(flower_api::wire::code::NOT_FOUND) => {
                "the running version does not support it; upgrade spec.image".to_owned()
            }
            _ => error.to_string(),
        })
}
