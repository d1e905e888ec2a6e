//! The integrity of a node's state file: page checksums, scrubs and damage.

use serde::{Deserialize, Serialize};

use crate::{
    MemberId,
    report::{Lifecycle, Report},
};

/// The results of the checks on a node's state file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Integrity {
    /// Whether each page is verified when it is read.
    pub checksums: bool,
    /// Present once the file is known to be damaged.
    pub damage: Option<Damage>,
    /// When the last scrub since the node's start passed, in milliseconds since 1970.
    pub scrub_passed_ms: Option<u64>,
    /// How much of the state the current scrub has read; absent between scrubs.
    pub scrub_percent: Option<u8>,
    /// Whether a requested scrub has yet to pass.
    pub scrub_pending: bool,
    /// The state checksum at a recent entry that all members sample, which lets busy members be
    /// compared.
    pub sample: Option<ChecksumSample>,
}

/// Damage in a state file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Damage {
    /// A description of the first damage found.
    pub why: String,
    /// Whether the node still serves calls, because no other member can.
    pub serving: bool,
    /// The other voters that have passed a scrub since it was found.
    pub verified_members: Vec<MemberId>,
}

/// The state checksum after one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChecksumSample {
    /// The entry's index.
    pub index: u64,
    /// The checksum, hex.
    pub checksum: String,
}

/// Starts a scrub on the addressed node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Scrub {
    /// The addressed member; any other member refuses.
    pub member: MemberId,
}

impl Report {
    /// The damage that the node has found in its state file.
    pub fn damage(&self) -> Option<&Damage> {
        self.integrity.as_ref()?.damage.as_ref()
    }

    /// The node's state checksums by log index. Those of a damaged file mean nothing.
    fn checksums(&self) -> impl Iterator<Item = (u64, &str)> {
        let sample = self.integrity.as_ref().and_then(|one| one.sample.as_ref());
        let sample = sample.map(|one| (one.index, one.checksum.as_str()));
        let is_sound = self.identity.lifecycle == Lifecycle::Member && self.damage().is_none();
        let all = [(self.positions.applied, self.state_checksum.as_str())];
        (all.into_iter().chain(sample)).filter(move |(_, sum)| is_sound && !sum.is_empty())
    }
}

/// Describes two members of one group whose states differ after the same log entry, if there are
/// any. Which of them is wrong is unknown.
pub fn divergence(reports: &[&Report]) -> Option<String> {
    let history = |one: &'_ Report| {
        (
            one.identity.cluster.clone(),
            one.identity.group,
            one.recovery,
        )
    };
    let pairs = (reports.iter().enumerate())
        .flat_map(|(at, one)| reports[at + 1..].iter().map(move |other| (one, other)));
    let mut comparable = pairs.filter(|(one, other)| history(one) == history(other));
    comparable.find_map(|(one, other)| {
        let differs = |(index, sum): &(u64, &str)| {
            (other.checksums()).any(|(at, theirs)| at == *index && theirs != *sum)
        };
        one.checksums().find(differs)?;
        Some(format!(
            "{} and {} have different state checksums after the same log entry",
            one.identity.name, other.identity.name
        ))
    })
}
