//! Checks that the operator never breaks a quorum. It may stop a running voter, or delete its
//! volume, only while the other voters of each set are a majority. The operator cannot know of very
//! recent changes, so a voter that has just gone down still counts as running, and one that has
//! just come up may be treated as down.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use flower_api::MemberId;

/// Time within which the operator must notice that a voter went down or came up.
const DETECTION_TIME: Duration = Duration::from_secs(5);

/// When each member went down or came up, and the objects that the operator has deleted.
#[derive(Default)]
pub struct Quorum {
    down: BTreeMap<MemberId, Duration>,
    up: BTreeMap<MemberId, Duration>,
    ended: BTreeSet<String>,
    /// Too few voters are running now.
    lost: bool,
    /// Number of times the quorum was regained.
    back: u64,
}

impl Quorum {
    /// Records which members are running.
    pub fn look(&mut self, now: Duration, voters: &[Vec<MemberId>], running: &BTreeSet<MemberId>) {
        self.down.retain(|member, _| !running.contains(member));
        self.up.retain(|member, _| running.contains(member));
        for member in running {
            self.up.entry(*member).or_insert(now);
        }
        for member in voters.iter().flatten().filter(|m| !running.contains(m)) {
            self.down.entry(*member).or_insert(now);
        }
        let is_lost = |set: &Vec<MemberId>| {
            let there = set.iter().filter(|member| running.contains(member));
            set.len() > 1 && there.count() * 2 <= set.len()
        };
        let lost = voters.iter().any(is_lost);
        self.back += u64::from(self.lost && !lost);
        self.lost = lost;
    }

    /// Number of times a quorum of several voters was lost and regained.
    pub fn back(&self) -> u64 {
        self.back
    }

    /// Checks the operator's deletion of the pod or claim `uid`, on which `member` runs.
    pub fn ends(
        &mut self,
        now: Duration,
        uid: &str,
        member: MemberId,
        voters: &[Vec<MemberId>],
    ) -> Option<String> {
        let runs = self
            .up
            .get(&member)
            .is_some_and(|since| now - *since > DETECTION_TIME);
        if !self.ended.insert(uid.to_owned()) || !runs {
            return None;
        }
        let is_there = |other: &&MemberId| {
            let since = self.down.get(other);
            **other != member && since.is_none_or(|since| now - *since <= DETECTION_TIME)
        };
        let worse = voters.iter().find(|set| {
            let rest = set.iter().filter(is_there).count();
            set.len() > 1 && set.contains(&member) && rest * 2 <= set.len()
        })?;
        Some(format!(
            "the operator stops voter {member} of {worse:?} while these are down: {:?}",
            self.down
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_stopped_only_while_the_others_are_a_majority() {
        let id = MemberId;
        let voters = vec![vec![id(1), id(2), id(3)]];
        let at = Duration::from_secs;
        let mut quorum = Quorum::default();
        quorum.look(at(1), &voters, &[id(1), id(2), id(3)].into());
        assert_eq!(quorum.ends(at(1), "one", id(1), &voters), None);
        quorum.look(at(8), &voters, &[id(2), id(3)].into());
        assert_eq!(quorum.ends(at(9), "two", id(2), &voters), None, "too early");
        assert_eq!(quorum.ends(at(14), "its", id(1), &voters), None, "is down");
        assert!(quorum.ends(at(14), "three", id(3), &voters).is_some());
        assert_eq!(quorum.ends(at(14), "three", id(3), &voters), None, "once");
        quorum.look(at(15), &voters, &[id(1), id(2), id(3)].into());
        assert_eq!(quorum.ends(at(15), "four", id(3), &voters), None);
        quorum.look(at(16), &voters, &[id(1), id(3)].into());
        let late = quorum.ends(at(22), "five", id(1), &voters);
        assert!(late.is_some(), "it has run for seven seconds");
        quorum.look(at(23), &voters, &[id(1), id(2), id(3)].into());
        assert_eq!(quorum.ends(at(24), "six", id(2), &voters), None, "just up");
        assert_eq!(quorum.back(), 0);
        quorum.look(at(25), &voters, &[id(2)].into());
        quorum.look(at(26), &voters, &[id(2), id(3)].into());
        quorum.look(at(27), &voters, &[id(1), id(2), id(3)].into());
        assert_eq!(quorum.back(), 1);
        let alone = vec![vec![id(1)]];
        assert_eq!(quorum.ends(at(30), "seven", id(1), &alone), None);
    }
}
