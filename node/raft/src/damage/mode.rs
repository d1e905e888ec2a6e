//! Pure functions that choose a damaged member's mode and its successor as leader.

use std::collections::BTreeMap;

use flower_api::MemberId;

use crate::wire::Health;

/// The voters' last responses; `None` for one that is running but cannot tell.
pub(super) type Peers = BTreeMap<MemberId, Option<Health>>;

/// The calls that a damaged member runs on its own state file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    /// It takes no calls.
    Withdrawn,
    /// It takes calls, but runs no writes.
    ReadOnly,
    /// It also runs writes.
    ReadWrite,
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

    /// The mode for this role. Until it is known whether another member can serve, the member
    /// keeps its `last` mode, but runs no writes.
    ///
    /// Writes are allowed only if damaged members alone form the quorum. Otherwise a commit needs
    /// a sound voter, which should run the write instead.
    pub(super) fn mode(&self, peers: &Peers, last: Mode) -> Mode {
        let undecided = last.min(Mode::ReadOnly);
        match self {
            Self::OnlyVoter => Mode::ReadWrite,
            Self::Leader { .. } if self.successor(peers).is_some() => Mode::Withdrawn,
            Self::Leader { .. } if self.awaits_followers() => undecided,
            Self::Leader {
                followers, voters, ..
            } if followers.len() + 1 > voters / 2 => Mode::ReadWrite,
            Self::Leader { .. } => Mode::ReadOnly,
            Self::Follower(leader) => match peers.get(leader) {
                Some(Some(Health::Damaged { serving: true })) => Mode::ReadOnly,
                _ => Mode::Withdrawn,
            },
            Self::Leaderless => undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MemberRole::*, Mode::*, *};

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
            (OnlyVoter, None, Withdrawn, ReadWrite),
            (leader(&[a], 3, false), sound, ReadWrite, Withdrawn),
            (leader(&[a], 3, false), None, ReadWrite, Withdrawn),
            (
                leader(&[a, b], 3, false),
                damaged(false),
                ReadWrite,
                Withdrawn,
            ),
            (leader(&[a], 3, false), damaged(false), Withdrawn, ReadWrite),
            // The quorum needs a voter that may be sound.
            (leader(&[], 3, false), sound, Withdrawn, ReadOnly),
            (leader(&[], 2, false), sound, ReadWrite, ReadOnly),
            (leader(&[a], 4, false), damaged(false), ReadWrite, ReadOnly),
            (leader(&[a], 5, false), damaged(false), ReadWrite, ReadOnly),
            // Just elected.
            (leader(&[], 3, true), sound, Withdrawn, Withdrawn),
            (leader(&[a], 3, true), sound, ReadOnly, Withdrawn),
            (leader(&[a], 3, true), damaged(false), Withdrawn, Withdrawn),
            (leader(&[a], 3, true), damaged(true), ReadWrite, ReadOnly),
            (leader(&[a], 2, true), damaged(false), Withdrawn, ReadWrite),
            (Follower(a), sound, ReadWrite, Withdrawn),
            (Follower(a), damaged(false), ReadOnly, Withdrawn),
            (Follower(a), damaged(true), Withdrawn, ReadOnly),
            (Leaderless, sound, Withdrawn, Withdrawn),
            (Leaderless, sound, ReadWrite, ReadOnly),
        ];
        for (case, (role, of_a, last, expected)) in cases.into_iter().enumerate() {
            let peers = Peers::from([(a, of_a)]);
            assert_eq!(role.mode(&peers, last), expected, "case {case}");
        }
    }
}
