//! A recovery that was accepted is made when the node starts, before consensus begins; and the
//! members that it gave up are told as long as they may come back. Accepting one is `recover`'s.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::MemberId;
use flower_store::{
    Accepted, Disk, Identity, LogPosition, LogReader, LogRecord, OpenDir, OpenError, Payload,
};
use futures::future::join_all;
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    consensus::{
        Consensus,
        transport::{
            handshake::{HandshakeError, Hello, PeerSecrets, Refusal, protocol_of},
            links::Links,
            wire::{Purpose, Request, Response},
        },
        types::{Membership, Peer, WireMembership, WireVote, decode, encode, raw},
    },
    env::{Env, Fatal, LaneId},
};

use super::{
    asking,
    recover::{Surveyed, against, question, surveyed},
};

/// Between two tries to tell the members that were given up.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// An acceptance holds for this long: whoever was away then may be back, and have gone on without
/// this node. A container that ended is started again within five minutes.
const HOLDS: Duration = Duration::from_secs(10 * 60);
/// Members that are given up are asked for this long whether they are back: a network may need a
/// moment after the start.
const ASK_FOR: Duration = Duration::from_secs(3);
/// Between two tries to ask them.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Makes the recovery that was accepted, if one was: behind everything that the log holds, an
/// entry of a new term says that this member alone is the group. Goes on where an interruption
/// left it. Nothing is done on a log that has changed since the acceptance, when that is long ago,
/// or when the members that it gives up are back.
///
/// # Errors
/// When the disk fails.
pub(crate) async fn carry_out(
    env: &Env,
    secrets: &dyn PeerSecrets,
    mut open: OpenDir,
) -> Result<OpenDir, Fatal> {
    let (disk, reader) = (env.disk.clone(), open.log.reader());
    let waits = env.run_on(LaneId::State, move || waiting(&*disk, &reader));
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
        let back = Back::new(env, secrets, &accepted, identity, vote);
        back.objection().await
    };
    let work = move || {
        let disk = open.dir.disk().clone();
        match why {
            Some(why) => {
                tracing::error!(recovery = %accepted.recovery, why, "recovery cancelled");
            }
            None => make(&mut open, accepted, vote, made)?,
        }
        Accepted::forget(&*disk).map_err(|e| Fatal::new(e.to_string()))?;
        Ok(open)
    };
    let done = env.run_on(LaneId::State, work).await;
    done.map_err(|e| Fatal::new(e.to_string()))?
}

/// What was accepted, and whether its entry is in the log already. One that cannot be read, of
/// another version perhaps, is not made: whoever still needs it accepts it again.
fn waiting(disk: &dyn Disk, log: &LogReader) -> Result<Option<(Accepted, bool)>, Fatal> {
    let failed = |error: &dyn ToString| Fatal::new(error.to_string());
    let accepted = match Accepted::load(disk) {
        Ok(None) => return Ok(None),
        Ok(Some(accepted)) => accepted,
        Err(error @ (OpenError::Damaged { .. } | OpenError::UnknownFormat { .. })) => {
            tracing::error!(%error, "cannot read the pending recovery; run `flower recover` again");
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

/// Why what was accepted no longer holds, by the log and the clock; pure.
fn outdated(accepted: &Accepted, last: Option<LogPosition>, now_ms: u64) -> Option<String> {
    if last != Some(accepted.last) {
        return Some("the log changed after the recovery was accepted".to_owned());
    }
    // A clock that went back says as little as one that went on.
    let age = Duration::from_millis(now_ms.abs_diff(accepted.at_ms));
    (age > HOLDS).then(|| {
        format!(
            "it was accepted {} minutes ago, and other members may have advanced since; run \
             `flower recover` again",
            age.as_secs() / 60
        )
    })
}

/// Writes the entry, unless an interruption came after it, and notes the recovery.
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
        tracing::warn!(recovery = %accepted.recovery, behind = %accepted.last, "recovered the group");
        open.log.append([record]);
        open.log.save_vote(encode(&vote));
        open.log.flush().map_err(failed)?;
    }
    let recovered = open.dir.recovered(accepted.recovery, accepted.given_up);
    recovered.map_err(failed)
}

/// Asks the members that are to be given up once more, before consensus begins and with it the
/// links: they may be back since the acceptance, and have acknowledged what is not in this log.
struct Back<'a> {
    env: &'a Env,
    tokens: Vec<Arc<str>>,
    accepted: &'a Accepted,
    identity: Identity,
    question: Request,
}

impl<'a> Back<'a> {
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

    /// What speaks against the recovery now, as it would have when it was accepted.
    async fn objection(&self) -> Option<String> {
        let Accepted {
            voters, given_up, ..
        } = self.accepted;
        let until = self.env.clock.mono() + ASK_FOR;
        let mut seeds = self.env.seeds.child("given up").rng();
        loop {
            let asked = given_up.iter().map(|(member, address)| {
                let rng = StdRng::from_rng(&mut seeds);
                async move {
                    let answer = self.ask(*member, address, rng).await;
                    surveyed(*member, address.clone(), voters, answer)
                }
            });
            let others = join_all(asked).await;
            let against = |others: &[Surveyed]| {
                against(
                    self.identity.member,
                    Some(self.accepted.last),
                    voters,
                    others,
                )
            };
            let why = against(&others);
            if self.env.clock.mono() >= until {
                return why;
            }
            // Whoever is there and says nothing yet may be starting, or on its way out.
            let (_, clear): (Vec<_>, Vec<_>) = others.into_iter().partition(Surveyed::is_silent);
            if let Some(why) = against(&clear) {
                return Some(why);
            }
            self.env.sleep(ASK_EVERY).await;
        }
    }

    async fn ask(&self, member: MemberId, address: &str, rng: StdRng) -> Result<Response, String> {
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
            // It is not said: nothing answers there yet.
            client_address: String::new(),
            recovery: self.identity.recovery,
        };
        asking::ask(self.env, address, hello, &self.tokens, rng, &self.question).await
    }
}

/// Whether the log's last record is the entry of this recovery: an election that this member won
/// after the acceptance wrote one in the same place.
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

/// The entry, and the vote of the leadership that wrote it.
fn entry_of(accepted: &Accepted, vote: Option<WireVote>) -> std::io::Result<(LogRecord, WireVote)> {
    sole_member_entry(accepted.recovery.by, &accepted.address, accepted.last, vote)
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

/// Tells the members that a recovery gave up, as long as they may come back: their data must
/// take no part any more, and they cannot know. Those at whose address another member is now
/// are gone.
pub(crate) fn tell_given_up(
    env: &Env,
    consensus: &Consensus,
    mut given_up: BTreeMap<MemberId, String>,
) {
    if given_up.is_empty() {
        return;
    }
    let (world, consensus) = (env.clone(), consensus.clone());
    env.tasks.spawn("given up", async move {
        while !given_up.is_empty() {
            tokio::select! {
                () = world.tasks.stopping() => return Ok(()),
                () = world.sleep(TELL_EVERY) => {}
            }
            let metrics = consensus.metrics();
            let taken: BTreeSet<&str> = metrics
                .membership_config
                .nodes()
                .map(|(_, peer)| &*peer.address)
                .collect();
            given_up.retain(|_, address| !taken.contains(&**address));
            let links = &consensus.0.links;
            let asked = given_up.iter().map(|(member, address)| async move {
                (*member, is_told(links, *member, address).await)
            });
            for (member, told) in join_all(asked).await {
                if told {
                    tracing::info!(%member, "notified a member that the recovery removed");
                    given_up.remove(&member);
                }
            }
        }
        // A task that ends unasked would end the node.
        world.tasks.stopping().await;
        Ok(())
    });
}

async fn is_told(links: &Links, member: MemberId, address: &str) -> bool {
    let greeted = links.greet(member, address, Purpose::Control).await;
    matches!(
        greeted,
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
    fn an_acceptance_holds_for_its_log_and_for_a_while() {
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
    fn the_entry_goes_behind_the_log_in_a_term_that_nobody_here_has_seen() {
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
            assert!(!is_made(&accepted, &elected), "an election is no recovery");
            let Payload::Membership(bytes) = record.payload else {
                panic!("another entry")
            };
            let written: WireMembership = decode(&bytes).unwrap();
            assert_eq!(written.voters, [BTreeSet::from([7])]);
            assert_eq!(written.members.len(), 1);
        }
    }
}
