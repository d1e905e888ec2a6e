//! Carries out an accepted recovery at startup, before consensus begins, and notifies the abandoned
//! members for as long as they might return. `recover` accepts the recovery.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::MemberId;
use flower_runtime::env::{Env, Fatal, ThreadId};
use flower_store::{
    Accepted, Disk, Identity, LogPosition, LogReader, LogRecord, OpenDir, OpenError, Payload,
};
use futures::future::join_all;
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    consensus::Consensus,
    links::{Links, inquiry},
    members::plan::sole_member_entry,
    recovery::{Surveyed, question, surveyed, unsafe_reason},
    types::{WireMembership, WireVote, decode, encode, raw},
    wire::{
        PeerRequest, PeerResponse, Purpose,
        handshake::{HandshakeError, Hello, PeerSecrets, Refusal, protocol_of},
    },
};

/// Delay between attempts to notify abandoned members.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(1);
/// How long an accepted recovery stays valid. After that, the missing members may have returned and
/// continued without this node. A container that exits is restarted within five minutes.
const VALID_FOR: Duration = Duration::from_secs(10 * 60);
/// How long to check whether the missing members have returned. The network may need a moment after
/// startup.
const ASK_FOR: Duration = Duration::from_secs(3);
/// Delay between those checks.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Carries out the accepted recovery, if any, by appending an entry of a new term that makes this
/// member the whole group. Resumes after an interruption. Does nothing if the log has changed since
/// acceptance, the acceptance has expired, or the missing members have returned.
///
/// # Errors
/// When the disk fails.
pub(crate) async fn carry_out(
    env: &Env,
    secrets: &dyn PeerSecrets,
    mut open: OpenDir,
) -> Result<OpenDir, Fatal> {
    let (disk, reader) = (env.disk.clone(), open.log.reader());
    let waits = env.run_on(ThreadId::State, move || waiting(&*disk, &reader));
    let waits = waits.await.map_err(|e| Fatal::new(e.to_string()))?;
    let Some((accepted, made)) = waits? else {
        return Ok(open);
    };
    let identity = open.dir.identity().clone();
    let reader = open.log.reader();
    let (last, vote) = (reader.bounds().last, reader.vote());
    let vote: Option<WireVote> = vote
        .map(|bytes| decode(&bytes))
        .transpose()
        .map_err(|e| Fatal::new(format!("cannot decode the stored vote: {e}")))?;
    let ours = accepted.recovery.by == identity.member;
    let made = ours && made;
    let why = if made {
        None
    } else if let Some(why) = outdated(&accepted, last.filter(|_| ours), env.clock.wall_ms()) {
        Some(why)
    } else {
        let back = FinalSurvey::new(env, secrets, &accepted, identity, vote);
        back.recheck_safety().await
    };
    let work = move || {
        let disk = open.dir.disk().clone();
        match why {
            Some(why) => {
                error!(recovery = %accepted.recovery, why, "recovery cancelled");
            }
            None => make(&mut open, accepted, vote, made)?,
        }
        Accepted::forget(&*disk).map_err(|e| Fatal::new(e.to_string()))?;
        Ok(open)
    };
    let done = env.run_on(ThreadId::State, work).await;
    done.map_err(|e| Fatal::new(e.to_string()))?
}

/// The accepted recovery, and whether its entry is already in the log. An unreadable record,
/// perhaps from another version, is ignored; the administrator can request the recovery again.
fn waiting(disk: &dyn Disk, log: &LogReader) -> Result<Option<(Accepted, bool)>, Fatal> {
    let failed = |error: &dyn ToString| Fatal::new(error.to_string());
    let accepted = match Accepted::load(disk) {
        Ok(None) => return Ok(None),
        Ok(Some(accepted)) => accepted,
        Err(error @ (OpenError::Damaged { .. } | OpenError::UnknownFormat { .. })) => {
            error!(%error, "cannot read the pending recovery; run `flower recover` again");
            Accepted::forget(disk).map_err(|e| failed(&e))?;
            return Ok(None);
        }
        Err(error) => return Err(failed(&error)),
    };
    let last = match log.bounds().last {
        Some(last) => log.get(last.index..last.index + 1, u64::MAX),
        None => Ok(Vec::new()),
    };
    let last = last.map_err(|e| failed(&e))?;
    let made = last.first().is_some_and(|last| is_made(&accepted, last));
    Ok(Some((accepted, made)))
}

/// Why the log or the clock invalidates the accepted recovery, if either does.
fn outdated(accepted: &Accepted, last: Option<LogPosition>, now_ms: u64) -> Option<String> {
    if last != Some(accepted.last) {
        return Some("the log changed after the recovery was accepted".to_owned());
    }
    // A backward clock jump makes the age as unreliable as a forward one.
    let age = Duration::from_millis(now_ms.abs_diff(accepted.at_ms));
    (age > VALID_FOR).then(|| {
        format!(
            "it was accepted {} minutes ago, and other members may have advanced since; run \
             `flower recover` again",
            age.as_secs() / 60
        )
    })
}

/// Appends the entry, unless an interrupted attempt already did, and records the recovery.
fn make(
    open: &mut OpenDir,
    accepted: Accepted,
    vote: Option<WireVote>,
    made: bool,
) -> Result<(), Fatal> {
    let failed = |e: flower_store::Fatal| Fatal::new(e.to_string());
    if !made {
        let (record, vote) = entry_of(&accepted, vote)
            .map_err(|e| Fatal::new(format!("cannot build the recovered configuration: {e}")))?;
        warn!(recovery = %accepted.recovery, behind = %accepted.last, "recovered the group");
        open.log.append([record]);
        open.log.save_vote(encode(&vote));
        open.log.flush().map_err(failed)?;
    }
    let recovered = open.dir.recovered(accepted.recovery, accepted.given_up);
    recovered.map_err(failed)
}

/// A final survey of the missing members, before consensus and its links start. They may have
/// returned since acceptance, and acknowledged writes that this log lacks.
struct FinalSurvey<'a> {
    env: &'a Env,
    tokens: Vec<Arc<str>>,
    accepted: &'a Accepted,
    identity: Identity,
    question: PeerRequest,
}

impl<'a> FinalSurvey<'a> {
    fn new(
        env: &'a Env,
        secrets: &dyn PeerSecrets,
        accepted: &'a Accepted,
        identity: Identity,
        vote: Option<WireVote>,
    ) -> Self {
        let term = vote.map_or(0, |vote| vote.term).max(accepted.last.term);
        Self {
            env,
            tokens: secrets.tokens(),
            accepted,
            question: question(term, raw(identity.member), Some(accepted.last)),
            identity,
        }
    }

    /// Repeats the safety checks made at acceptance, and returns the first objection.
    async fn recheck_safety(&self) -> Option<String> {
        let Accepted {
            voters, given_up, ..
        } = self.accepted;
        let until = self.env.clock.mono() + ASK_FOR;
        let mut seeds = self.env.seeds.child("given up").rng();
        loop {
            let requests = given_up.iter().map(|(member, address)| {
                let rng = StdRng::from_rng(&mut seeds);
                async move {
                    let response = self.ask(*member, address, rng).await;
                    surveyed(*member, address.clone(), voters, response)
                }
            });
            let others = join_all(requests).await;
            let check = |others: &[Surveyed]| {
                unsafe_reason(
                    self.identity.member,
                    Some(self.accepted.last),
                    voters,
                    others,
                )
            };
            let why = check(&others);
            if self.env.clock.mono() >= until {
                return why;
            }
            // A member that is alive but silent may be starting or shutting down.
            let (_, clear): (Vec<_>, Vec<_>) = others.into_iter().partition(Surveyed::is_silent);
            if let Some(why) = check(&clear) {
                return Some(why);
            }
            self.env.sleep(ASK_EVERY).await;
        }
    }

    async fn ask(
        &self,
        member: MemberId,
        address: &str,
        rng: StdRng,
    ) -> Result<PeerResponse, String> {
        let Some(cluster) = self.identity.cluster.clone() else {
            return Err("this node has no cluster yet".to_owned());
        };
        let hello = Hello {
            protocol: protocol_of(self.identity.feature_level()),
            sender: self.identity.member,
            cluster,
            group: self.identity.group,
            addressed: member,
            purpose: Purpose::Control,
            // Empty, because the client API is not listening yet.
            client_address: String::new(),
            recovery: self.identity.recovery,
        };
        inquiry::ask(self.env, address, hello, &self.tokens, rng, &self.question).await
    }
}

/// Whether the last log record is this recovery's entry. An election that this member won after
/// acceptance would have written a different entry at the same position.
fn is_made(accepted: &Accepted, last: &LogRecord) -> bool {
    let (me, at) = (raw(accepted.recovery.by), last.position);
    let follows =
        at.index == accepted.last.index + 1 && at.leader == me && at.term > accepted.last.term;
    let Payload::Membership(bytes) = &last.payload else {
        return false;
    };
    let written = decode::<WireMembership>(bytes);
    follows && written.is_ok_and(|written| written.voters == [BTreeSet::from([me])])
}

/// The recovery's entry, and the vote for its term.
fn entry_of(accepted: &Accepted, vote: Option<WireVote>) -> std::io::Result<(LogRecord, WireVote)> {
    sole_member_entry(accepted.recovery.by, &accepted.address, accepted.last, vote)
}

/// Notifies abandoned members for as long as they might return, since they have no other way to
/// learn that they must stop. A member whose address now belongs to another member is gone.
pub(crate) fn notify_abandoned(
    env: &Env,
    consensus: &Consensus,
    mut given_up: BTreeMap<MemberId, String>,
) {
    if given_up.is_empty() {
        return;
    }
    let (task_env, consensus) = (env.clone(), consensus.clone());
    env.tasks.spawn("given up", async move {
        while !given_up.is_empty() {
            tokio::select! {
                () = task_env.tasks.stopping() => return Ok(()),
                () = task_env.sleep(NOTIFY_INTERVAL) => {}
            }
            let metrics = consensus.local().metrics();
            let taken: BTreeSet<&str> = metrics
                .membership_config
                .nodes()
                .map(|(_, peer)| &*peer.address)
                .collect();
            given_up.retain(|_, address| !taken.contains(&**address));
            let links = &consensus.local().links;
            let requests = given_up.iter().map(|(member, address)| async move {
                (*member, notify(links, *member, address).await)
            });
            for (member, notified) in join_all(requests).await {
                if notified {
                    info!(%member, "notified a member that the recovery removed");
                    given_up.remove(&member);
                }
            }
        }
        // A task that returns before shutdown would stop the node.
        task_env.tasks.stopping().await;
        Ok(())
    });
}

async fn notify(links: &Links, member: MemberId, address: &str) -> bool {
    let connected = links.handshake(member, address, Purpose::Control).await;
    matches!(
        connected,
        Some(Err(HandshakeError::Refused(
            Refusal::Outlived(_) | Refusal::Member(_)
        )))
    )
}

#[cfg(test)]
mod tests {
    use flower_api::report::Recovery;

    use super::*;

    fn accepted(last: LogPosition, at_ms: u64) -> Accepted {
        let recovery = Recovery {
            number: 1,
            by: MemberId(7),
        };
        Accepted::new(
            recovery,
            at_ms,
            last,
            "here:1".into(),
            Vec::new(),
            BTreeMap::new(),
        )
    }

    #[test]
    fn an_accepted_recovery_expires_with_time_or_a_log_change() {
        let last = LogPosition {
            term: 4,
            leader: 9,
            index: 20,
        };
        let accepted = accepted(last, 1_000_000);
        let more = LogPosition { index: 21, ..last };
        let minutes = |count: u64| 1_000_000 + count * 60_000;
        for (last, now, expected) in [
            (Some(last), minutes(0), None),
            (Some(last), minutes(9), None),
            (Some(last), minutes(11), Some("11 minutes ago")),
            (Some(last), 1, Some("`flower recover` again")),
            (Some(more), minutes(0), Some("log changed")),
            (None, minutes(0), Some("log changed")),
        ] {
            let why = outdated(&accepted, last, now);
            match expected {
                None => assert_eq!(why, None),
                Some(part) => assert!(why.clone().is_some_and(|why| why.contains(part)), "{why:?}"),
            }
        }
    }

    #[test]
    fn appends_the_recovery_entry_in_a_new_term() {
        let last = LogPosition {
            term: 4,
            leader: 9,
            index: 20,
        };
        let accepted = accepted(last, 0);
        let seen = WireVote {
            term: 6,
            candidate: 8,
            committed: false,
        };
        for (vote, term) in [(None, 5), (Some(seen), 7)] {
            let (record, vote) = entry_of(&accepted, vote).unwrap();
            assert_eq!((record.position.term, record.position.index), (term, 21));
            assert_eq!((vote.term, vote.candidate, vote.committed), (term, 7, true));
            assert!(is_made(&accepted, &record));
            let elected = LogRecord {
                payload: Payload::Blank,
                ..record.clone()
            };
            assert!(
                !is_made(&accepted, &elected),
                "an election entry is not the recovery entry"
            );
            let Payload::Membership(bytes) = record.payload else {
                panic!("another entry")
            };
            let written: WireMembership = decode(&bytes).unwrap();
            assert_eq!(written.voters, [BTreeSet::from([7])]);
            assert_eq!(written.members.len(), 1);
        }
    }
}
