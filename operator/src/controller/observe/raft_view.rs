//! The group as its leader reports it: which members are in contact, which are caught up, and
//! whether they form a quorum. Pure functions of `Observed`.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{
    ids::{GroupId, MemberId, Revision},
    limits::MIB,
    report::{
        BuildInfo, Configuration, DeploymentInfo, FailedBuildInfo, FollowerLag, Lifecycle,
        Recovery, Report, Role, StoredOwner,
        catch_up::{FollowerCatchUp, Method},
        health::FaultKind,
    },
};

use super::observed::Observed;
use crate::names::{ClusterName, Ordinal};

/// Maximum lag, in entries, of a caught-up member; a busy follower always lags a little. The leader
/// makes an exact check before a promotion.
pub const CAUGHT_UP_ENTRIES: u64 = 1_024;
/// Maximum backlog of a caught-up member, whose few entries may be large.
const CAUGHT_UP_BYTES: u64 = 32 * MIB;
/// Milliseconds without a response to the leader after which a member counts as out of contact.
pub const CONTACT_MS: u64 = 3_000;

/// The group as its leader reports it.
#[derive(Debug, Clone, PartialEq)]
pub struct RaftView {
    /// The leader.
    pub leader: MemberId,
    /// Its pod.
    pub leader_ordinal: Ordinal,
    /// Its term.
    pub term: u64,
    /// The configuration.
    pub configuration: Configuration,
    /// Ordinal of each member, from its address.
    pub ordinals: BTreeMap<MemberId, Ordinal>,
    /// The leader's replication state for the other members.
    pub followers: BTreeMap<MemberId, FollowerLag>,
    /// Members that are in contact with this leader in this term.
    pub alive: BTreeSet<MemberId>,
    /// Last entry known to be committed.
    pub committed: u64,
    /// Last entry purged from the leader's log. If there is none, a new member needs no snapshot.
    pub purged: u64,
    /// The group has reached its initial size.
    pub formed: bool,
    /// Hash of the active application.
    pub deployment: Option<String>,
    /// The ConfigMap that manages the application, as the group knows it.
    pub managed_by: Option<String>,
    /// The revision of the last deployment or backfill.
    pub deployed: Option<Revision>,
    /// The application being backfilled, which will then become active.
    pub build: Option<BuildInfo>,
    /// The last application whose backfill failed.
    pub failed_build: Option<FailedBuildInfo>,
    /// The last recovery of the group, if there was one.
    pub recovery: Option<Recovery>,
    /// The FlowerCluster that last acted on the group.
    pub owner: Option<StoredOwner>,
}

/// Why there is no `RaftView`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoLeader {
    /// No node reports being a leader with a quorum.
    None,
    /// Two nodes report being the leader in one term, or after independent recoveries.
    Two {
        /// The pods' ordinals.
        ordinals: Vec<Ordinal>,
        /// The term.
        term: u64,
    },
}

impl RaftView {
    /// Finds the leader with the highest term and a quorum lease. Ignores nodes whose cluster id
    /// differs from the one in the status.
    ///
    /// # Errors
    /// If there is no such leader, or there are two in one term or from independent recoveries.
    pub fn of(name: &ClusterName, group: GroupId, observed: &Observed) -> Result<Self, NoLeader> {
        let (leader_ordinal, report) = leader(group, observed)?;
        let (Some(leader), Some(configuration)) =
            (report.identity.member, report.configuration.clone())
        else {
            return Err(NoLeader::None);
        };
        let ordinals = configuration
            .members
            .iter()
            .filter_map(|(id, address)| Some((*id, name.ordinal_of_address(group, address)?)))
            .collect();
        let followers = followers(report);
        let alive = alive(leader, report.term, &followers, observed);
        let deployment = report.deployment.as_ref();
        Ok(Self {
            leader,
            leader_ordinal,
            term: report.term,
            configuration,
            ordinals,
            followers,
            alive,
            committed: report.positions.committed,
            purged: report.positions.purged,
            formed: report.formed,
            deployment: deployment.map(|one| one.hash.clone()),
            managed_by: deployment.and_then(|one| one.managed_by.clone()),
            deployed: deployment.map(DeploymentInfo::newest),
            build: deployment.and_then(|one| one.build.clone()),
            failed_build: deployment.and_then(|one| one.failed_build.clone()),
            recovery: report.recovery,
            owner: report.owner.clone(),
        })
    }

    /// Ids of voters. During a joint change, of both sets.
    pub fn voters(&self) -> BTreeSet<MemberId> {
        self.configuration
            .voters
            .iter()
            .flatten()
            .copied()
            .collect()
    }
    /// Members that do not vote.
    pub fn learners(&self) -> BTreeSet<MemberId> {
        let voters = self.voters();
        self.configuration
            .members
            .keys()
            .copied()
            .filter(|id| !voters.contains(id))
            .collect()
    }
    /// The member at this ordinal in the configuration. While a lost member is being replaced, two
    /// can share an address, and `prefer` is then chosen.
    pub fn member_at(&self, ordinal: Ordinal, prefer: Option<MemberId>) -> Option<MemberId> {
        if let Some(id) = prefer
            && self.ordinals.get(&id) == Some(&ordinal)
        {
            return Some(id);
        }
        self.ordinals
            .iter()
            .find(|(_, at)| **at == ordinal)
            .map(|(id, _)| *id)
    }
    /// Whether a member is in contact with the leader and has nearly all committed entries.
    pub fn caught_up(&self, id: MemberId) -> bool {
        if id == self.leader {
            return true;
        }
        self.alive.contains(&id)
            && self.followers.get(&id).is_some_and(|lag| {
                lag.image.is_none()
                    && lag.matched.is_some_and(|matched| {
                        // Behind the purge point, it needs a snapshot however few entries it lacks.
                        matched >= self.purged
                            && matched.saturating_add(CAUGHT_UP_ENTRIES) >= self.committed
                    })
            })
    }
    /// How a member catches up; `None` if it is not behind.
    pub(crate) fn catch_up(&self, observed: &Observed, id: MemberId) -> Option<FollowerCatchUp> {
        catch_up(observed.report(self.leader_ordinal)?, id)
    }
    /// A member's lag in entries; the maximum value if unknown.
    pub fn lag(&self, id: MemberId) -> u64 {
        if id == self.leader {
            return 0;
        }
        self.followers
            .get(&id)
            .filter(|lag| lag.matched.is_some())
            .map_or(u64::MAX, |lag| lag.lag_entries)
    }
    /// Whether the caught-up voters would be a majority after the removal of `without`.
    pub fn carries_without(&self, without: MemberId) -> bool {
        let left: Vec<MemberId> = self
            .voters()
            .into_iter()
            .filter(|id| *id != without)
            .collect();
        let good = left.iter().filter(|id| self.caught_up(**id)).count();
        !left.is_empty() && good > left.len() / 2
    }
    /// Whether a majority of the voters is caught up.
    pub fn quorum(&self) -> bool {
        let voters = self.voters();
        voters.iter().filter(|id| self.caught_up(**id)).count() > voters.len() / 2
    }
    /// Whether the current voters keep their quorum while `paused` is down.
    pub fn quorum_while_away(&self, paused: MemberId) -> bool {
        let voters = self.voters();
        let good = voters
            .iter()
            .filter(|id| **id != paused && self.caught_up(**id))
            .count();
        good > voters.len() / 2
    }
}

fn catch_up(leader: &Report, id: MemberId) -> Option<FollowerCatchUp> {
    let mut behind = leader.catch_up.as_ref()?.followers.iter().copied();
    behind.find(|follower| follower.member == id)
}

/// A follower with a large backlog gets no `matched` index, which would understate its lag.
fn followers(leader: &Report) -> BTreeMap<MemberId, FollowerLag> {
    let entries = leader.followers.iter().cloned().map(|mut lag| {
        if catch_up(leader, lag.member).is_some_and(|follower| {
            follower.method == Method::Replay && follower.remaining_bytes > CAUGHT_UP_BYTES
        }) {
            lag.matched = None;
        }
        (lag.member, lag)
    });
    entries.collect()
}

/// The leader's report. After a recovery, only members of the recovered group count, whatever the
/// terms of the others.
fn leader(group: GroupId, observed: &Observed) -> Result<(Ordinal, &Report), NoLeader> {
    let ours = observed.status.cluster_id.as_ref();
    let recovered = |report: &Report| report.recovery.map_or(0, |one| one.number);
    let known = observed.recoveries(group);
    let claims = |report: &Report| {
        recovered(report) >= known
            && (ours.is_none() || report.identity.cluster.as_ref() == ours)
            && report.role == Role::Leader
            && report.quorum_lease
    };
    let leaders: Vec<(Ordinal, &Report)> = observed
        .reports()
        .filter(|(_, report)| claims(report))
        .collect();
    let last = leaders.iter().map(|(_, report)| recovered(report)).max();
    let latest: Vec<(Ordinal, &Report)> = leaders
        .into_iter()
        .filter(|(_, report)| Some(recovered(report)) == last)
        .collect();
    let term = latest.iter().map(|(_, report)| report.term).max();
    // Two survivors that were recovered independently are two groups, whatever their terms.
    let two = latest
        .windows(2)
        .any(|pair| pair[0].1.recovery != pair[1].1.recovery);
    let mut highest = latest
        .into_iter()
        .filter(|(_, report)| two || Some(report.term) == term);
    let Some((ordinal, report)) = highest.next() else {
        return Err(NoLeader::None);
    };
    let others: Vec<Ordinal> = highest.map(|(ordinal, _)| ordinal).collect();
    if others.is_empty() {
        return Ok((ordinal, report));
    }
    Err(NoLeader::Two {
        ordinals: [vec![ordinal], others].concat(),
        term: report.term,
    })
}

/// Members that follow this leader, according to its report or their own.
fn alive(
    leader: MemberId,
    term: u64,
    followers: &BTreeMap<MemberId, FollowerLag>,
    observed: &Observed,
) -> BTreeSet<MemberId> {
    let by_contact = followers
        .values()
        .filter(|lag| lag.contact_ms.is_some_and(|ms| ms <= CONTACT_MS))
        .map(|lag| lag.member);
    let by_report = observed.reports().filter_map(|(_, report)| {
        // A member that is cut off remembers its last leader.
        let is_cut_off = (report.fault()).is_some_and(|fault| fault.kind == FaultKind::NoQuorum);
        let follows = report.leader == Some(leader) && report.term == term && !is_cut_off;
        let whole = report.identity.lifecycle != Lifecycle::Broken;
        report.identity.member.filter(|_| follows && whole)
    });
    by_contact.chain(by_report).chain([leader]).collect()
}
