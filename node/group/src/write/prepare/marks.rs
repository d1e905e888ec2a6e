//! The group's marks and owner, and the preconditions that they put on deployments.

use flower_api::{Revision, errors, report::StoredOwner, wire::Problem};
use flower_engine::{
    PatchBuilder, Space, View, ViewError,
    data::key::meta,
    deploy,
    sequencer::{Mark, Prepared, Reply},
};
use flower_store::sabotage::{Bug, has_bug};

use super::{commit, features, import, refuse};

/// The reason to reject this deployment request, if any.
pub fn not_to_deploy(
    view: &dyn View,
    managed_by: Option<&str>,
    seen: Option<Revision>,
) -> Result<Option<Problem>, ViewError> {
    if let Some(problem) = import::under_way(view)? {
        return Ok(Some(problem));
    }
    if let Some(problem) = owned_by_another(view, managed_by)? {
        return Ok(Some(problem));
    }
    let newest = deploy::newest(view)?.filter(|_| !has_bug(Bug::StaleAdminCall));
    Ok(match (newest, seen) {
        (Some(newest), Some(seen)) if newest > seen => {
            Some(errors::STALE_DEPLOYMENT.problem(format!(
                "the request expects the deployment at revision {seen}, but the latest is at \
                 revision {newest}; read the current deployment and retry"
            )))
        }
        _ => None,
    })
}

/// While a ConfigMap owns the application, only its owner may deploy. An owner can take over from a
/// manual deployment or another ConfigMap, because a cluster has only one `app`.
pub(super) fn owned_by_another(
    view: &dyn View,
    managed_by: Option<&str>,
) -> Result<Option<Problem>, ViewError> {
    Ok(match (deploy::manager(view)?, managed_by) {
        (Some(owner), None) => Some(errors::APP_MANAGED.problem(format!(
            "the application is deployed from ConfigMap {owner}: change it there, or remove \
                 'app' from the FlowerCluster to deploy manually"
        ))),
        _ => None,
    })
}

pub(super) fn mark(view: &dyn View, wanted: &Mark) -> Result<Prepared, ViewError> {
    let mut patch = PatchBuilder::new();
    match wanted {
        Mark::Formed(level) => {
            if view.get(Space::Meta, meta::FORMED)?.is_none() {
                patch = features::enable(view, *level)?;
                patch.put(Space::Meta, meta::FORMED, &b"1"[..]);
                patch.put(Space::Meta, meta::DENSE, meta::DENSE_WITH_CHECKSUMS);
            }
        }
        Mark::Owner {
            uid,
            generation,
            adopt,
        } => {
            let new = StoredOwner {
                uid: uid.clone(),
                generation: *generation,
            };
            match owner_after(owner(view)?, new, *adopt) {
                Err(problem) => return Ok(refuse(*problem)),
                Ok(None) => {}
                Ok(Some(owner)) => patch.put(Space::Meta, meta::OWNER, owner_json(&owner)),
            }
        }
        Mark::FeatureLevel(level) => patch = features::enable(view, *level)?,
        Mark::AppReleased => patch = deploy::release(view)?,
    }
    Ok(if patch.is_empty() {
        Prepared::Answer(Reply::Marked)
    } else {
        commit(patch, Reply::Marked)
    })
}

/// The stored FlowerCluster object that last acted on the group.
///
/// # Errors
/// When the state cannot be read.
pub fn owner(view: &dyn View) -> Result<Option<StoredOwner>, ViewError> {
    view.get(Space::Meta, meta::OWNER)?
        .map(|bytes| {
            serde_json::from_slice(&bytes)
                .map_err(|e| ViewError(format!("the stored owner record is corrupt: {e}")))
        })
        .transpose()
}

fn owner_json(owner: &StoredOwner) -> Vec<u8> {
    serde_json::json!({ "uid": owner.uid, "generation": owner.generation })
        .to_string()
        .into_bytes()
}

/// The owner to store when `new` acts; `None` if it is already stored. The same object must be at
/// the stored generation or later. A different object must explicitly adopt the group: one that was
/// deleted and reapplied has a new uid and restarts at generation 1.
///
/// # Errors
/// `stale-spec`.
pub(crate) fn owner_after(
    stored: Option<StoredOwner>,
    new: StoredOwner,
    adopt: bool,
) -> Result<Option<StoredOwner>, Box<Problem>> {
    let stale = |detail: String| Box::new(errors::STALE_SPEC.problem(detail));
    match stored {
        None => Ok(Some(new)),
        Some(stored) if stored.uid == new.uid => match new.generation.cmp(&stored.generation) {
            std::cmp::Ordering::Less => Err(stale(format!(
                "the request is from generation {} of FlowerCluster {}, but the group has \
                 already seen generation {}; check whether Kubernetes was restored from a backup \
                 or an old operator is still running",
                new.generation, new.uid, stored.generation
            ))),
            std::cmp::Ordering::Equal => Ok(None),
            std::cmp::Ordering::Greater => Ok(Some(new)),
        },
        Some(_) if adopt => Ok(Some(new)),
        Some(stored) => Err(stale(format!(
            "the request is from FlowerCluster {}, but the group belongs to {}; a new \
             FlowerCluster must adopt existing volumes first",
            new.uid, stored.uid
        ))),
    }
}
