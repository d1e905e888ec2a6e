//! Which cluster a standby follows, and whether that archive is still the live one. Pure.

use flower_api::{backup::standby::FollowerStatus, ids::ClusterId};
use k8s_openapi::jiff::Timestamp;

use crate::{
    conditions::Reason,
    controller::{
        observe::archives::StandbyStores,
        plan::{Hold, cluster::ClusterState, origin},
    },
    crd::standby::{StandbyPhase, StandbyStatus},
};

/// An idle source writes to its archive once a minute.
const SILENT_MS: u64 = 180_000;

fn pinned(state: &ClusterState) -> Option<&ClusterId> {
    state.groups[0].cluster.restore.as_ref()?.source.as_ref()
}

/// Records what the listings of the stores show.
pub(super) fn record(state: &ClusterState, stores: &StandbyStores, status: &mut StandbyStatus) {
    // An error includes its request's duration, and each change of the status causes another request.
    let words = |error: &Option<String>| Some(error.as_ref()?.replace(char::is_numeric, ""));
    let error = stores.own.clone().and_then(Result::err);
    if words(&error) != words(&status.backup_store_error) {
        status.backup_store_error = error;
    }
    let own = &state.groups[0].observed.status.cluster_id;
    if let (Some(Ok(listing)), Some(own)) = (&stores.source, own) {
        let mut known = status.newest_source.iter().chain(&status.source);
        let listed = known.find(|id| {
            listing
                .archives
                .iter()
                .any(|archive| archive.cluster == **id)
        });
        status.newest_source = origin::to_follow(listing, pinned(state).or(listed), own);
    } else if pinned(state).is_some() {
        // It may have been found for another `clusterId`.
        status.newest_source = None;
    }
}

/// The hold of followers that have another cluster's state than the newest. No promotion begins
/// then, because it would leave that one running.
pub(super) fn outdated(
    state: &ClusterState,
    status: &StandbyStatus,
    followers: &[FollowerStatus],
) -> Option<Hold> {
    let newest = status.newest_source.as_ref().or(pinned(state))?;
    if let Some(pinned) = pinned(state).filter(|id| *id != newest) {
        let message = format!(
            "cluster {pinned} has stopped, and cluster {newest} was restored in its place; remove spec.restore.clusterId, or set it to {newest}"
        );
        return Some(Hold::new(Reason::CutOff, message));
    }
    let loaded = followers
        .iter()
        .filter(|follower| follower.revision.is_some());
    let old = loaded
        .flat_map(|follower| &follower.source)
        .find(|id| *id != newest)?;
    let message = format!("switching from cluster {old} to cluster {newest}");
    Some(Hold::new(Reason::Restoring, message))
}

/// The hold of followers at the end of an archive that no longer grows.
pub(super) fn silent(followers: &[FollowerStatus], phase: StandbyPhase) -> Option<Hold> {
    let expects_more = |follower: &FollowerStatus| match phase {
        StandbyPhase::Following => follower.waiting.is_none(),
        _ => follower.cut.is_none(),
    };
    let mut groups = followers.iter().enumerate();
    let (group, follower) =
        groups.find(|(_, follower)| follower.lag_ms > Some(SILENT_MS) && expects_more(follower))?;
    let time = time(follower)?;
    let message = format!(
        "group {group} has received nothing from after {time}. If the source backs up elsewhere now, change spec.restore.store; if it is lost, ForcePromote takes over without any later writes"
    );
    Some(Hold::new(Reason::CutOff, message))
}

/// How stale the state of a forced promotion is.
pub(super) fn staleness(followers: &[FollowerStatus]) -> Option<String> {
    let oldest = followers.iter().max_by_key(|follower| follower.lag_ms)?;
    Some(format!(
        "the promotion was forced with the source's writes up to {}, which was {} seconds earlier; any later ones are lost. Make sure that the source has stopped",
        time(oldest)?,
        oldest.lag_ms? / 1_000
    ))
}

fn time(follower: &FollowerStatus) -> Option<Timestamp> {
    Timestamp::from_millisecond(follower.time_ms? as i64).ok()
}
