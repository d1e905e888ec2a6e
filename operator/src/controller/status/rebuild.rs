//! Times the rebuild of a member, from the loss of a voter until its successor votes. The status
//! keeps that, because what a leader has measured ends with its leadership. Pure.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use super::Inputs;
use crate::crd::status::{GroupStatus, LostMember, MemberState, MemberStatus, RebuildStatus};

fn votes(member: &&MemberStatus) -> bool {
    member.state == MemberState::Member && matches!(&*member.role, "Leader" | "Follower")
}

/// `group` has the present members, and `before` are those of the last status.
pub(super) fn update(group: &mut GroupStatus, before: &[MemberStatus], inputs: &Inputs<'_>) {
    let cluster = inputs.cluster;
    if !group.formed || cluster.hibernated {
        group.lost_member = None;
        return;
    }
    let now = Time(Timestamp::from_second(inputs.now.as_second()).unwrap_or(inputs.now));
    let voter_in = |pod: &str| {
        (group.members.iter().filter(votes))
            .find(|it| it.pod == pod)?
            .member
    };
    let stays =
        |pod: &str| (0..cluster.replicas).any(|at| cluster.name.pod(cluster.group, at) == pod);
    let newly_lost = before.iter().filter(votes).find_map(|old| {
        let lost = LostMember {
            pod: old.pod.clone(),
            member: old.member?,
            since: now.clone(),
        };
        (voter_in(&old.pod) != old.member && stays(&old.pod)).then_some(lost)
    });
    let lost = group.lost_member.take().filter(|lost| stays(&lost.pod));
    let Some(lost) = lost.or(newly_lost) else {
        return;
    };
    match voter_in(&lost.pod) {
        None => group.lost_member = Some(lost),
        Some(member) if member == lost.member => {}
        Some(_) => {
            group.last_rebuild = Some(RebuildStatus {
                seconds: now.0.as_second() - lost.since.0.as_second(),
                stored_bytes: i64::try_from(inputs.observed.stored_bytes()).unwrap_or(i64::MAX),
                at: now,
            });
        }
    }
}
