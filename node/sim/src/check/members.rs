//! Checks membership. A member id belongs to one data directory, so it never appears on another
//! volume. Once it has left a committed configuration it never returns, unless it never learned
//! that it was a member and so has an empty volume. Whatever the operator does, a quorum of each
//! committed configuration has its data.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{MemberId, report::Configuration};

/// The observed history of all members.
#[derive(Default)]
pub struct Members {
    volumes: BTreeMap<MemberId, (String, u64)>,
    /// Version of the newest committed configuration.
    version: (u64, u64),
    present: BTreeSet<MemberId>,
    voters: Vec<Vec<MemberId>>,
    /// Members that have learned of their membership.
    heard: BTreeSet<MemberId>,
    gone: BTreeSet<MemberId>,
}

impl Members {
    /// Records that a member runs on the `volume`-th volume of a host.
    pub fn lives(&mut self, member: MemberId, host: &str, volume: u64) -> Option<String> {
        let here = (host.to_owned(), volume);
        let volume_of = self.volumes.entry(member).or_insert_with(|| here.clone());
        (*volume_of != here).then(|| {
            format!(
                "member {member} was on volume {} of {} and is now on volume {volume} of {host}",
                volume_of.1, volume_of.0
            )
        })
    }

    /// Records that a node has learned of its membership.
    pub fn hears(&mut self, member: MemberId) {
        self.heard.insert(member);
    }

    /// Records a committed configuration. `whole` returns whether a host still has the volume with
    /// that number, undamaged.
    pub fn configured(
        &mut self,
        configuration: &Configuration,
        intact: &dyn Fn(&str, u64) -> bool,
    ) -> Option<String> {
        let version = (configuration.version.term, configuration.version.index);
        if version <= self.version {
            return None;
        }
        let now: BTreeSet<MemberId> = configuration.members.keys().copied().collect();
        let left = self.present.difference(&now);
        self.gone.extend(left.filter(|id| self.heard.contains(id)));
        let back = now.intersection(&self.gone).next().copied();
        (self.version, self.present) = (version, now);
        self.voters.clone_from(&configuration.voters);
        if let Some(member) = back {
            return Some(format!(
                "member {member} was removed and is in the configuration again"
            ));
        }
        let has_data = |member: &&MemberId| {
            let volume_of = self.volumes.get(member);
            volume_of.is_none_or(|(host, volume)| intact(host, *volume))
        };
        let short = configuration
            .voters
            .iter()
            .find(|voters| voters.iter().filter(has_data).count() * 2 <= voters.len());
        short.map(|voters| {
            format!("of the voters {voters:?}, committed at {version:?}, no quorum has its data")
        })
    }

    /// Term and index of the newest configuration that is known to be committed.
    pub fn version(&self) -> (u64, u64) {
        self.version
    }

    /// Its sets of voters.
    pub fn voters(&self) -> &[Vec<MemberId>] {
        &self.voters
    }

    /// Number of members that have left.
    pub fn removed(&self) -> usize {
        self.gone.len()
    }
}

#[cfg(test)]
mod tests {
    use flower_api::report::ConfigVersion;

    use super::*;

    #[test]
    fn detects_a_reused_id_and_a_returning_member() {
        let mut members = Members::default();
        let id = MemberId(1);
        assert_eq!(members.lives(id, "a", 1), None);
        assert_eq!(members.lives(id, "a", 1), None);
        assert!(members.lives(id, "a", 2).is_some());
        assert!(members.lives(id, "b", 1).is_some());
        let configuration = |index, ids: &[u64]| Configuration {
            version: ConfigVersion { term: 1, index },
            committed: true,
            voters: Vec::new(),
            members: ids
                .iter()
                .map(|id| (MemberId(*id), String::new()))
                .collect(),
        };
        let intact = |_: &str, _: u64| true;
        members.hears(MemberId(3));
        assert_eq!(
            members.configured(&configuration(1, &[1, 2, 3, 5]), &intact),
            None
        );
        assert_eq!(
            members.configured(&configuration(2, &[1, 2]), &intact),
            None
        );
        assert_eq!(
            members.configured(&configuration(1, &[1, 2, 3]), &intact),
            None,
            "an outdated configuration"
        );
        let deaf = configuration(3, &[1, 2, 4, 5]);
        assert_eq!(
            members.configured(&deaf, &intact),
            None,
            "5 never learned of its membership"
        );
        assert!(
            members
                .configured(&configuration(4, &[1, 2, 3, 4]), &intact)
                .is_some()
        );
    }
    #[test]
    fn detects_a_configuration_whose_quorum_lacks_data() {
        let configuration = |index| Configuration {
            version: ConfigVersion { term: 1, index },
            committed: true,
            voters: vec![vec![MemberId(1), MemberId(2)]],
            members: BTreeMap::from([(MemberId(1), String::new()), (MemberId(2), String::new())]),
        };
        let mut members = Members::default();
        assert_eq!(members.lives(MemberId(1), "a", 1), None);
        assert_eq!(members.lives(MemberId(2), "b", 1), None);
        assert_eq!(members.configured(&configuration(1), &|_, _| true), None);
        let lost = |host: &str, _: u64| host == "a";
        assert!(members.configured(&configuration(2), &lost).is_some());
    }
}
