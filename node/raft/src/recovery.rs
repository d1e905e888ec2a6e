//! Recovery from permanent quorum loss, which makes one survivor the whole group.
//!
//! The running node surveys the members and accepts the request. `node::revive` changes the log at the
//! next start. Only an administrator triggers a recovery; it is never automatic.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::{
    MemberId,
    admin::{Recover, Survey, SurveyedMember},
    errors,
    report::{ConfigVersion, Identity, Recovery},
    wire::Problem,
};
use flower_runtime::env::{Env, Fatal, Mono, ThreadId};
use flower_store::{Accepted, LogPosition};
use futures::future::join_all;
use tokio::sync::oneshot;

use crate::{
    local::LocalRaft,
    members::membership::Members,
    report::Reporter,
    types::{Types, WireVote},
    wire::{PeerRequest, PeerResponse},
};

/// Contact with a quorum this recently means that the quorum is not lost. A node must have run at
/// least this long to tell.
const RECENT_CONTACT: Duration = Duration::from_secs(10);
/// Time for the response to be sent before the node exits.
const EXIT_DELAY: Duration = Duration::from_secs(1);

/// Surveys the members, and accepts a request to recover.
pub(crate) struct QuorumRecovery {
    pub local: Arc<LocalRaft>,
    pub members: Arc<Members>,
    pub reporter: Arc<Reporter>,
}

impl QuorumRecovery {
    /// Reports what a recovery of this node would keep and lose, and whether it is allowed.
    pub(crate) async fn survey(&self, identity: Identity) -> Survey {
        let metrics = self.local.metrics();
        let others = metrics
            .membership_config
            .nodes()
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, peer)| self.ask(MemberId(*id), peer.address.clone()));
        let others = join_all(others).await;
        let last = self.local.log.reader().bounds().last;
        let report = self.reporter.summary();
        Survey {
            identity,
            last_log: last.map(config_version),
            committed: report.positions.committed,
            revision: report.positions.revision,
            refused: self.refusal(last, &others),
            others: others.into_iter().map(|other| other.shown).collect(),
        }
    }

    /// Saves the recovery for the next start, and restarts the node.
    ///
    /// # Errors
    /// `wrong-member`, or `unsafe` if a safety check fails.
    pub(crate) async fn recover(&self, call: &Recover, identity: Identity) -> Result<(), Problem> {
        let me = &self.local.me;
        if call.member != me.member {
            return Err(errors::WRONG_MEMBER.problem(format!(
                "the request is for member {}; this is {}",
                call.member, me.member
            )));
        }
        let _alone = self.members.lock().await;
        let survey = self.survey(identity).await;
        if let Some(why) = survey.refused {
            return Err(refused(why));
        }
        let last = self.local.log.reader().bounds().last;
        let last = last.ok_or_else(|| refused("its log is empty".to_owned()))?;
        if last.index != call.accept_loss_after {
            return Err(refused(format!(
                "--accept-loss-after is {}, but the log of member {} ends at {last}; run \
                 `flower recover` again to see what would be lost",
                call.accept_loss_after, me.member
            )));
        }
        self.accept(last).await
    }

    async fn accept(&self, last: LogPosition) -> Result<(), Problem> {
        let me = &self.local.me;
        let metrics = self.local.metrics();
        let mut members: BTreeMap<MemberId, String> = metrics
            .membership_config
            .nodes()
            .map(|(id, peer)| (MemberId(*id), peer.address.clone()))
            .collect();
        let address = members.remove(&me.member).unwrap_or_default();
        let recovery = Recovery {
            number: me.recovery().map_or(0, |last| last.number) + 1,
            by: me.member,
        };
        let now = self.local.env.clock.wall_ms();
        let accepted = Accepted::new(recovery, now, last, address, voters(&metrics), members);
        let (sender, receiver) = oneshot::channel();
        let env = self.local.env.clone();
        // Spawned, because a disconnecting caller would otherwise leave the accepted recovery
        // behind for an arbitrary later start.
        self.local.env.tasks.spawn_brief("recovery", async move {
            let saved = save(&env, accepted).await;
            let is_saved = saved.is_ok();
            let _ = sender.send(saved);
            if is_saved {
                warn!(%recovery, %last, "recovery accepted; exiting to apply it at the next start");
                env.sleep(EXIT_DELAY).await;
                env.tasks.fail(Fatal::new(format!(
                    "{recovery} was accepted; start this node again to apply it"
                )));
            }
        });
        let gone = |_| Err("this node is stopping".to_owned());
        receiver.await.unwrap_or_else(gone).map_err(refused)
    }

    fn refusal(&self, last: Option<LogPosition>, others: &[Surveyed]) -> Option<String> {
        let metrics = self.local.metrics();
        // A leader that has lost its quorum still reports itself as leader, so check for quorum
        // contact.
        let contacted = self
            .local
            .links
            .contacts()
            .last()
            .map(|contacted| contacted.at);
        if let Some(why) = too_early(self.local.env.clock.mono(), self.local.opened, contacted) {
            return Some(why);
        }
        let me = self.local.me.member;
        let members: BTreeSet<MemberId> = metrics
            .membership_config
            .nodes()
            .map(|(id, _)| MemberId(*id))
            .collect();
        if !members.contains(&me) {
            return Some(format!(
                "member {me} is not in its own configuration; its data may be an old copy"
            ));
        }
        unsafe_reason(me, last, &voters(&metrics), others)
    }

    async fn ask(&self, member: MemberId, address: String) -> Surveyed {
        let metrics = self.local.metrics();
        let last = self.local.log.reader().bounds().last;
        let question = question(metrics.vote.leader_id.term, metrics.id, last);
        let response = self.local.links.survey(member, &address, &question).await;
        surveyed(member, address, &voters(&metrics), response)
    }
}

/// Saves an accepted recovery, and removes it again if saving fails.
async fn save(env: &Env, accepted: Accepted) -> Result<(), String> {
    let disk = env.disk.clone();
    let work = move || {
        accepted.save(&*disk).inspect_err(|_| {
            let _ = Accepted::forget(&*disk);
        })
    };
    let saved = env.run_on(ThreadId::Files, work).await;
    saved
        .map_err(|gone| gone.to_string())?
        .map_err(|fatal| fatal.to_string())
}

/// The voters of a configuration, of both sets during a change.
fn voters(metrics: &openraft::RaftMetrics<Types>) -> Vec<BTreeSet<MemberId>> {
    let sets = metrics.membership_config.get_joint_config();
    sets.iter()
        .map(|set| set.iter().map(|id| MemberId(*id)).collect())
        .collect()
}

/// A pre-vote for `me` after `term`. It has no side effects, and its response includes the member's
/// last log position.
pub(crate) fn question(term: u64, me: u64, last: Option<LogPosition>) -> PeerRequest {
    PeerRequest::Vote {
        pre: true,
        vote: WireVote {
            term: term + 1,
            candidate: me,
            committed: false,
        },
        last,
        transfer: false,
    }
}

/// The survey result for another member.
pub(crate) struct Surveyed {
    shown: SurveyedMember,
    /// Includes the leader that wrote the entry: within one term, the later leader's log is ahead.
    last: Option<LogPosition>,
}

impl Surveyed {
    /// The member is alive but did not report its position.
    pub(crate) fn is_silent(&self) -> bool {
        self.shown.answers && self.shown.why.is_some()
    }
}

/// Interprets a member's response to the pre-vote. An error means that the member is gone.
pub(crate) fn surveyed(
    member: MemberId,
    address: String,
    voters: &[BTreeSet<MemberId>],
    response: Result<PeerResponse, String>,
) -> Surveyed {
    let (answers, last, why) = match response {
        Ok(PeerResponse::Vote { last, .. }) => (true, last, None),
        Ok(PeerResponse::Failed(why)) => (true, None, Some(why)),
        Ok(other) => (true, None, Some(format!("unexpected response: {other:?}"))),
        Err(why) => (false, None, Some(why)),
    };
    let shown = SurveyedMember {
        member,
        address,
        voter: voters.iter().any(|set| set.contains(&member)),
        answers,
        last_log: last.map(config_version),
        why,
    };
    Surveyed { shown, last }
}

/// Why it is too early to conclude that there is no leader, if it is.
fn too_early(now: Mono, opened: Mono, contacted: Option<Mono>) -> Option<String> {
    if contacted.is_some_and(|contacted| now - contacted < RECENT_CONTACT) {
        return Some("the group has a leader, or had one a moment ago".to_owned());
    }
    (now - opened < RECENT_CONTACT).then(|| {
        format!(
            "this node has only just started and may not have heard from the leader yet; try \
             again in {} seconds",
            RECENT_CONTACT.as_secs()
        )
    })
}

/// Why it is unsafe to make `me` the whole group, if it is.
pub(crate) fn unsafe_reason(
    me: MemberId,
    last: Option<LogPosition>,
    voters: &[BTreeSet<MemberId>],
    others: &[Surveyed],
) -> Option<String> {
    let Some(last) = last else {
        return Some("its log is empty".to_owned());
    };
    let answers = |id: &MemberId| {
        *id == me
            || others
                .iter()
                .any(|other| other.shown.member == *id && other.shown.answers)
    };
    let whole =
        |set: &BTreeSet<MemberId>| set.iter().filter(|id| answers(id)).count() * 2 > set.len();
    if voters.iter().all(whole) {
        return Some(
            "a majority of the voters is reachable, so no recovery is needed; wait for an \
             election, or check their logs for what prevents one"
                .to_owned(),
        );
    }
    if let Some(Surveyed { shown: other, .. }) = others.iter().find(|other| other.is_silent()) {
        return Some(format!(
            "member {} at {} is running but did not report its log position, and may be ahead \
             ({}); stop it or try again",
            other.member,
            other.address,
            other.why.as_deref().unwrap_or_default()
        ));
    }
    let (ahead, theirs) = others
        .iter()
        .filter_map(|other| Some((&other.shown, other.last.filter(|theirs| *theirs > last)?)))
        .max_by_key(|(_, theirs)| *theirs)?;
    Some(format!(
        "member {} at {} is ahead (its log ends at {theirs}, this one at {last}); recover \
         from that member",
        ahead.member, ahead.address
    ))
}

fn refused(why: String) -> Problem {
    errors::UNSAFE.titled("Recovery refused").problem(why)
}

pub(crate) fn config_version(position: LogPosition) -> ConfigVersion {
    ConfigVersion {
        term: position.term,
        index: position.index,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> LogPosition {
        let leader = 5;
        LogPosition {
            term,
            leader,
            index,
        }
    }

    fn other(id: u64, last: Option<LogPosition>) -> Surveyed {
        let response = last.ok_or_else(|| "gone".to_owned());
        let response = response.map(|last| PeerResponse::Vote {
            vote: WireVote {
                term: 1,
                candidate: 1,
                committed: false,
            },
            granted: false,
            last: Some(last),
        });
        surveyed(MemberId(id), format!("host-{id}:7701"), &[], response)
    }

    #[test]
    fn refuses_recovery_if_a_majority_responds_or_a_member_is_ahead() {
        let five: Vec<BTreeSet<MemberId>> = vec![(1..=5).map(MemberId).collect()];
        let later = LogPosition {
            leader: 6,
            ..at(2, 4)
        };
        let away = || vec![other(3, None), other(4, None), other(5, None)];
        for (second, last, expected) in [
            (None, Some(at(2, 9)), None),
            (Some(at(2, 9)), Some(at(2, 9)), None),
            (Some(at(2, 8)), Some(at(2, 9)), None),
            // A shorter log with a later term holds entries that were committed since.
            (Some(at(3, 8)), Some(at(2, 9)), Some("is ahead")),
            (Some(at(2, 10)), Some(at(2, 9)), Some("is ahead")),
            // Two leaders in one term: the second one's entries may be committed.
            (Some(later), Some(at(2, 9)), Some("is ahead")),
            (Some(at(2, 9)), Some(later), None),
            (None, None, Some("empty")),
        ] {
            let mut others = away();
            others.push(other(2, second));
            let why = unsafe_reason(MemberId(1), last, &five, &others);
            match expected {
                None => assert_eq!(why, None),
                Some(part) => assert!(why.clone().is_some_and(|why| why.contains(part)), "{why:?}"),
            }
        }
        let mut most = away();
        most[0] = other(3, Some(at(1, 1)));
        most.push(other(2, Some(at(1, 1))));
        let why = unsafe_reason(MemberId(1), Some(at(2, 9)), &five, &most);
        assert!(why.is_some_and(|why| why.contains("a majority")));
    }

    #[test]
    fn refuses_recovery_if_a_live_members_position_is_unknown() {
        let five: Vec<BTreeSet<MemberId>> = vec![(1..=5).map(MemberId).collect()];
        let member = |response| surveyed(MemberId(2), "host-2:7701".into(), &five, response);
        let empty = PeerResponse::Vote {
            vote: WireVote {
                term: 1,
                candidate: 1,
                committed: false,
            },
            granted: false,
            last: None,
        };
        for (response, expected) in [
            (Err("no connection".to_owned()), None),
            (Ok(empty), None),
            (Ok(PeerResponse::Failed("busy".into())), Some("(busy)")),
            (Ok(PeerResponse::ReadIndex(1)), Some("unexpected response")),
        ] {
            let why = unsafe_reason(MemberId(1), Some(at(2, 9)), &five, &[member(response)]);
            match expected {
                None => assert_eq!(why, None),
                Some(part) => assert!(why.clone().is_some_and(|why| why.contains(part)), "{why:?}"),
            }
        }
    }

    #[test]
    fn refuses_recovery_soon_after_startup_or_leader_contact() {
        let at = |seconds| Mono(Duration::from_secs(seconds));
        for (now, contacted, expected) in [
            (105, None, Some("only just started")),
            (105, Some(104), Some("has a leader")),
            (111, Some(104), Some("has a leader")),
            (111, None, None),
            (120, Some(104), None),
        ] {
            let why = too_early(at(now), at(100), contacted.map(at));
            match expected {
                None => assert_eq!(why, None),
                Some(part) => assert!(why.clone().is_some_and(|why| why.contains(part)), "{why:?}"),
            }
        }
    }
}
