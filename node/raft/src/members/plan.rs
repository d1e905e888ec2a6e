//! Pure planning of membership changes. A step changes one member. It is rejected if the caller saw
//! a different configuration, or if a majority of the resulting voters is not reachable.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use flower_api::{
    MemberId, errors,
    report::{ConfigVersion, FollowerLag},
    wire::Problem,
};

use flower_store::{
    LogPosition, LogRecord, Payload,
    sabotage::{Bug, has_bug},
};

use crate::types::{Membership, Peer, WireMembership, WireVote, raw};

/// A member that has not responded to the leader for this long counts as unreachable.
pub(crate) const REACHABLE: Duration = Duration::from_secs(2);

/// A change to one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MemberChange {
    Add(MemberId, String),
    Promote(MemberId),
    Remove(MemberId),
}

/// The leader's view of the group, against which a step is planned.
pub(crate) struct GroupView<'a> {
    pub(crate) me: MemberId,
    pub(crate) membership: &'a Membership,
    pub(crate) version: ConfigVersion,
    pub(crate) committed: bool,
    pub(crate) followers: &'a [FollowerLag],
}

impl GroupView<'_> {
    fn is_reachable(&self, id: u64) -> bool {
        let recent = |f: &FollowerLag| {
            f.member.0 == id
                && f.contact_ms
                    .is_some_and(|ms| u128::from(ms) < REACHABLE.as_millis())
        };
        id == self.me.0 || self.followers.iter().any(recent)
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.membership.voter_ids().collect()
    }
}

/// The configuration after a step; `None` if the step changes nothing.
pub(crate) fn plan(
    seen: &GroupView<'_>,
    precondition: Option<ConfigVersion>,
    step: &MemberChange,
) -> Result<Option<Membership>, Problem> {
    if precondition.is_some_and(|precondition| precondition != seen.version)
        && !has_bug(Bug::StaleAdminCall)
    {
        return Err(stale(seen.version, precondition));
    }
    if !seen.committed {
        return Err(
            unsafe_now("the previous membership change is not committed yet; try again")
                .retryable(),
        );
    }
    if seen.membership.get_joint_config().len() != 1 {
        return Err(unsafe_now(
            "the group is in a joint configuration because a membership change was \
             interrupted",
        ));
    }
    let mut members: BTreeMap<u64, Peer> = seen
        .membership
        .nodes()
        .map(|(id, peer)| (*id, peer.clone()))
        .collect();
    let mut voters = seen.voters();
    match step {
        MemberChange::Add(member, address) => match members.get(&raw(*member)) {
            Some(known) if known.address == *address => return Ok(None),
            Some(known) => {
                return Err(unsafe_now(format!(
                    "member {member} is already at {}; remove it before adding it at \
                     {address}",
                    known.address
                )));
            }
            None => {
                let address = address.clone();
                members.insert(raw(*member), Peer { address });
            }
        },
        MemberChange::Promote(member) => {
            if !members.contains_key(&raw(*member)) {
                return Err(unknown(*member));
            }
            if !voters.insert(raw(*member)) {
                return Ok(None);
            }
            check_quorum(seen, &voters, &format!("with {member} as a voter"))?;
        }
        MemberChange::Remove(member) => {
            if *member == seen.me {
                return Err(unsafe_now(format!(
                    "member {member} is the leader; transfer leadership to another voter \
                     first"
                )));
            }
            if members.remove(&raw(*member)).is_none() {
                return Ok(None);
            }
            if voters.remove(&raw(*member)) {
                check_quorum(seen, &voters, &format!("without {member}"))?;
            }
        }
    }
    Membership::new(vec![voters], members)
        .map(Some)
        .map_err(|e| unsafe_now(e.to_string()))
}

/// Fails unless a majority of `voters` is reachable.
fn check_quorum(seen: &GroupView<'_>, voters: &BTreeSet<u64>, what: &str) -> Result<(), Problem> {
    let reachable = voters.iter().filter(|id| seen.is_reachable(**id)).count();
    let needed = voters.len() / 2 + 1;
    if reachable >= needed {
        return Ok(());
    }
    Err(unsafe_now(format!(
        "{what} the group has {} voters and needs {needed} reachable, but has {reachable}",
        voters.len()
    ))
    .retryable())
}

pub(crate) fn unsafe_now(detail: impl Into<String>) -> Problem {
    errors::UNSAFE.problem(detail)
}

fn unknown(member: MemberId) -> Problem {
    unsafe_now(format!(
        "member {member} is not in the configuration; add it as a learner first"
    ))
}

pub(crate) fn stale(current: ConfigVersion, precondition: Option<ConfigVersion>) -> Problem {
    let seen = precondition.unwrap_or_default();
    errors::STALE_CONFIGURATION.problem(format!(
        "the request expects the configuration at index {} of term {}, but the current \
             one is at index {} of term {}; read the report and try again",
        seen.index, seen.term, current.index, current.term
    ))
}

/// The log entry after `last` that makes `member` the whole group, and the vote for its term.
pub(crate) fn sole_member_entry(
    member: MemberId,
    address: &str,
    last: LogPosition,
    vote: Option<WireVote>,
) -> std::io::Result<(LogRecord, WireVote)> {
    let me = raw(member);
    let term = vote.map_or(0, |vote| vote.term).max(last.term) + 1;
    let position = LogPosition {
        term,
        leader: me,
        index: last.index + 1,
    };
    let address = address.to_owned();
    let alone = Membership::new(
        vec![BTreeSet::from([me])],
        BTreeMap::from([(me, Peer { address })]),
    )
    .map_err(std::io::Error::other)?;
    let record = LogRecord {
        position,
        payload: Payload::Membership(WireMembership::new(Some(position), &alone).encode()),
    };
    let vote = WireVote {
        term,
        candidate: me,
        committed: true,
    };
    Ok((record, vote))
}

#[cfg(test)]
mod tests {
    use flower_api::admin::code;

    use super::*;

    const V: ConfigVersion = ConfigVersion { term: 2, index: 7 };

    fn membership(voters: &[u64], learners: &[u64]) -> Membership {
        let members = voters.iter().chain(learners).map(|id| {
            let address = format!("host-{id}:7701");
            (*id, Peer { address })
        });
        let members: BTreeMap<_, _> = members.collect();
        Membership::new(vec![voters.iter().copied().collect()], members).unwrap()
    }

    fn follower(id: u64, contact_ms: Option<u64>) -> FollowerLag {
        FollowerLag {
            member: MemberId(id),
            matched: Some(1),
            lag_entries: 0,
            contact_ms,
            image: None,
        }
    }

    /// Member 1 leads, and the members in `reachable` have just responded.
    fn try_plan(
        membership: &Membership,
        reachable: &[u64],
        precondition: Option<ConfigVersion>,
        step: &MemberChange,
    ) -> Result<Option<Membership>, Problem> {
        let followers: Vec<_> = membership
            .nodes()
            .filter(|(id, _)| **id != 1)
            .map(|(id, _)| follower(*id, reachable.contains(id).then_some(50)))
            .collect();
        let seen = GroupView {
            me: MemberId(1),
            membership,
            version: V,
            committed: true,
            followers: &followers,
        };
        plan(&seen, precondition, step)
    }

    #[test]
    fn steps_change_one_member_and_repeat_harmlessly() {
        let three = membership(&[1, 2, 3], &[4]);
        let at = |id: u64| format!("host-{id}:7701");
        for (step, expected) in [
            (
                MemberChange::Add(MemberId(5), at(5)),
                Some(membership(&[1, 2, 3], &[4, 5])),
            ),
            (MemberChange::Add(MemberId(4), at(4)), None),
            (
                MemberChange::Promote(MemberId(4)),
                Some(membership(&[1, 2, 3, 4], &[])),
            ),
            (MemberChange::Promote(MemberId(2)), None),
            (
                MemberChange::Remove(MemberId(2)),
                Some(membership(&[1, 3], &[4])),
            ),
            (
                MemberChange::Remove(MemberId(4)),
                Some(membership(&[1, 2, 3], &[])),
            ),
            (MemberChange::Remove(MemberId(9)), None),
        ] {
            let planned = try_plan(&three, &[2, 3, 4], Some(V), &step);
            assert_eq!(planned.unwrap(), expected, "{step:?}");
        }
    }

    #[test]
    fn unsafe_and_stale_steps_are_refused() {
        let three = membership(&[1, 2, 3], &[4]);
        let old = ConfigVersion { term: 2, index: 6 };
        for (reachable, precondition, step, expected) in [
            (
                &[2, 3, 4][..],
                old,
                MemberChange::Remove(MemberId(2)),
                code::STALE_CONFIGURATION,
            ),
            (
                &[2, 3, 4],
                V,
                MemberChange::Remove(MemberId(1)),
                code::UNSAFE,
            ),
            (
                &[2, 3, 4],
                V,
                MemberChange::Promote(MemberId(9)),
                code::UNSAFE,
            ),
            (
                &[2, 3, 4],
                V,
                MemberChange::Add(MemberId(4), "elsewhere:1".into()),
                code::UNSAFE,
            ),
            // The quorum would need both 1 and 3, and 3 is down.
            (&[2], V, MemberChange::Remove(MemberId(2)), code::UNSAFE),
            // Of four voters three must be reachable.
            (&[2], V, MemberChange::Promote(MemberId(4)), code::UNSAFE),
        ] {
            let refused = try_plan(&three, reachable, Some(precondition), &step).unwrap_err();
            assert_eq!(refused.code, expected, "{step:?}: {refused}");
        }
        // The member that is down can be removed, because 1 and 2 form a quorum.
        assert!(try_plan(&three, &[2], Some(V), &MemberChange::Remove(MemberId(3))).is_ok());
        // The only member cannot be removed.
        let one = membership(&[1], &[]);
        assert!(try_plan(&one, &[], None, &MemberChange::Remove(MemberId(1))).is_err());
    }

    #[test]
    fn rejects_changes_while_one_is_uncommitted() {
        let three = membership(&[1, 2, 3], &[]);
        let seen = GroupView {
            me: MemberId(1),
            membership: &three,
            version: V,
            committed: false,
            followers: &[],
        };
        let refused = plan(&seen, Some(V), &MemberChange::Remove(MemberId(2))).unwrap_err();
        assert_eq!(refused.code, code::UNSAFE);
        assert!(refused.retryable);
    }
}
