//! Decides what a damaged member serves, and who leads in its place. The functions are pure.

use std::collections::BTreeMap;

use flower_api::MemberId;

use crate::consensus::transport::wire::Health;

/// The voters' last responses; `None` for one that is running but cannot tell.
pub(super) type Peers = BTreeMap<MemberId, Option<Health>>;

/// What a damaged member does with its own state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    /// It takes no calls.
    Nothing,
    /// It takes calls, but runs no writes.
    Reads,
    /// It also runs writes, which may store wrong values if its file has no page checksums.
    Writes,
}

/// A damaged member's role in the group.
pub(super) enum MemberRole {
    OnlyVoter,
    Leader {
        /// The other voters that respond and need no snapshot, the most advanced one first.
        followers: Vec<MemberId>,
        /// The number of voters, with this one.
        voters: usize,
        /// Whether it was elected so recently that a silent voter may yet respond.
        is_new: bool,
    },
    Follower(MemberId),
    Leaderless,
}

impl MemberRole {
    /// The voter to which a damaged leader should hand over.
    pub(super) fn successor(&self, peers: &Peers) -> Option<MemberId> {
        let Self::Leader { followers, .. } = self else {
            return None;
        };
        let is_damaged =
            |id: &&MemberId| matches!(peers.get(id), Some(Some(Health::Damaged { .. })));
        followers.iter().find(|id| !is_damaged(id)).copied()
    }

    /// Whether it leads, and has yet to learn which voters can succeed it.
    pub(super) fn awaits_followers(&self) -> bool {
        matches!(self, Self::Leader { followers, voters, is_new: true } if followers.len() + 1 < *voters)
    }

    /// What it serves. While it is unknown whether another member can, the `last` decision stands
    /// for reads.
    ///
    /// It runs writes only if damaged members alone form the quorum. Any other write would be
    /// committed by a sound voter, which should run it instead.
    pub(super) fn service(&self, peers: &Peers, last: Service) -> Service {
        let undecided = last.min(Service::Reads);
        match self {
            Self::OnlyVoter => Service::Writes,
            Self::Leader { .. } if self.successor(peers).is_some() => Service::Nothing,
            Self::Leader { .. } if self.awaits_followers() => undecided,
            Self::Leader {
                followers, voters, ..
            } if followers.len() + 1 > voters / 2 => Service::Writes,
            Self::Leader { .. } => Service::Reads,
            Self::Follower(leader) => match peers.get(leader) {
                Some(Some(Health::Damaged { serving: true })) => Service::Reads,
                _ => Service::Nothing,
            },
            Self::Leaderless => undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MemberRole::*, Service::*, *};

    #[test]
    fn a_damaged_member_serves_only_if_no_other_can() {
        let (a, b) = (MemberId(1), MemberId(2));
        let damaged = |serving| Some(Health::Damaged { serving });
        let sound = Some(Health::Sound { scrubbed: false });
        let leader = |followers: &[MemberId], voters, is_new| Leader {
            followers: followers.to_vec(),
            voters,
            is_new,
        };
        let cases = [
            (OnlyVoter, None, Nothing, Writes),
            (leader(&[a], 3, false), sound, Writes, Nothing),
            // An older release cannot tell.
            (leader(&[a], 3, false), None, Writes, Nothing),
            (leader(&[a, b], 3, false), damaged(false), Writes, Nothing),
            (leader(&[a], 3, false), damaged(false), Nothing, Writes),
            // The quorum needs a voter that may be sound.
            (leader(&[], 3, false), sound, Nothing, Reads),
            (leader(&[], 2, false), sound, Writes, Reads),
            (leader(&[a], 4, false), damaged(false), Writes, Reads),
            (leader(&[a], 5, false), damaged(false), Writes, Reads),
            // Just elected.
            (leader(&[], 3, true), sound, Nothing, Nothing),
            (leader(&[a], 3, true), sound, Reads, Nothing),
            (leader(&[a], 3, true), damaged(false), Nothing, Nothing),
            (leader(&[a], 3, true), damaged(true), Writes, Reads),
            (leader(&[a], 2, true), damaged(false), Nothing, Writes),
            (Follower(a), sound, Writes, Nothing),
            (Follower(a), damaged(false), Reads, Nothing),
            (Follower(a), damaged(true), Nothing, Reads),
            (Leaderless, sound, Nothing, Nothing),
            (Leaderless, sound, Writes, Reads),
        ];
        for (case, (role, of_a, last, expected)) in cases.into_iter().enumerate() {
            let peers = Peers::from([(a, of_a)]);
            assert_eq!(role.service(&peers, last), expected, "case {case}");
        }
    }
}
