//! Snapshot catch-up on request. openraft sends a snapshot only when the entries that a follower
//! needs are gone, so the leader purges its log past that follower.

use flower_api::{
    MemberId,
    admin::{Done, OfMember},
    report::FollowerLag,
    wire::Problem,
};

use crate::{
    members::plan::{stale, unsafe_now},
    snapshot::Snapshots,
    status::version,
    upkeep::{compaction_point, purge, set_compaction_point},
};

impl Snapshots {
    /// Makes a lagging member catch up from a snapshot instead of the log. Returns once the log
    /// purge is under way; the report shows the transfer.
    ///
    /// # Errors
    /// `not-leader`, `stale-configuration`, or `unsafe` when no snapshot can or need be sent.
    pub(crate) async fn catch_up(&self, call: &OfMember) -> Result<Done, Problem> {
        let local = &self.local;
        let current = version(local.leading()?.membership_config.log_id());
        if call.fence.configuration.is_some_and(|seen| seen != current) {
            return Err(stale(current, call.fence.configuration));
        }
        if let Some(why) = self.space.refuses_to_send() {
            return Err(unsafe_now(why));
        }
        if local.links.low_on_space().contains(&call.member) {
            return Err(unsafe_now(
                "the member has no room for a snapshot; enlarge its volume",
            ));
        }
        set_compaction_point(&local.env, &local.raft, &local.state).await;
        match local.outgoing.current() {
            Some((to, _)) if to == call.member => return Ok(local.done()),
            Some((to, _)) => {
                return Err(unsafe_now(format!(
                    "member {to} is receiving a snapshot; try again afterwards"
                )));
            }
            None => {}
        }
        let metrics = local.leading()?;
        let covered = compaction_point(local);
        let followers = local.followers(&metrics);
        let upto = purge_point(call.member, &followers, covered).map_err(unsafe_now)?;
        let archived = self.unarchived.first().checked_sub(1).min(Some(upto));
        let upto = purge_point(call.member, &followers, archived).map_err(|_| {
            unsafe_now("the entries that the member lacks are not backed up yet; try again later")
        })?;
        info!(member = %call.member, upto, "purging the log to force a snapshot");
        local.outgoing.release_log(upto);
        self.catch_ups.note_request(call.member);
        let purging = local.clone();
        let after_bytes = self.usual_log_bytes;
        local.env.tasks.spawn_brief("requested purge", async move {
            tokio::select! {
                () = purge(&purging, upto, after_bytes) => {}
                () = purging.env.tasks.stopping() => {}
            }
        });
        Ok(local.done())
    }

    /// Limit on outgoing snapshot transfers, in bytes per second.
    pub(crate) fn bandwidth(&self) -> u64 {
        self.local.outgoing.bandwidth()
    }

    /// Changes that limit, also for a transfer in progress.
    pub(crate) fn set_bandwidth(&self, bytes_per_second: u64) {
        self.local.outgoing.set_bandwidth(bytes_per_second);
    }

    /// Estimated seconds left for the snapshot that is being sent.
    pub(crate) fn seconds_left(&self) -> Option<u64> {
        self.local
            .outgoing
            .seconds_left(self.local.env.clock.mono())
    }
}

/// The last entry to purge: past `member`, but not past `covered` or any follower that
/// is ahead of `member`.
fn purge_point(
    member: MemberId,
    followers: &[FollowerLag],
    covered: Option<u64>,
) -> Result<u64, String> {
    let target = followers.iter().find(|follower| follower.member == member);
    let target =
        target.ok_or_else(|| format!("member {member} is not a follower of this leader"))?;
    let others = followers.iter().map(|follower| follower.matched);
    let upto = others
        .filter(|matched| *matched > target.matched)
        .fold(covered, Option::min);
    upto.filter(|_| upto > target.matched)
        .ok_or_else(|| format!("member {member} has already caught up and needs no snapshot"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_purge_passes_the_target_and_spares_followers_ahead_of_it() {
        let follower = |id, matched, contact_ms| FollowerLag {
            member: MemberId(id),
            matched,
            lag_entries: 0,
            contact_ms: Some(contact_ms),
            image: None,
        };
        for (target, other, contact_ms, expected) in [
            (Some(10), 95, 1, Some(90)),
            (Some(10), 50, 1, Some(50)),
            (Some(10), 50, 60_000, Some(50)),
            (Some(10), 10, 1, Some(90)),
            (None, 50, 1, Some(50)),
            (Some(90), 95, 1, None),
        ] {
            let followers = [follower(1, target, 1), follower(2, Some(other), contact_ms)];
            assert_eq!(
                purge_point(MemberId(1), &followers, Some(90)).ok(),
                expected
            );
            assert!(purge_point(MemberId(3), &followers, Some(90)).is_err());
        }
    }
}
