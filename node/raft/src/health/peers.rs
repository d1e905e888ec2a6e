//! What members tell each other about their health.

use std::time::Duration;

use flower_api::MemberId;
use futures::future::join_all;

use super::Trouble;
use crate::{
    links::Stream,
    local::LocalRaft,
    status::contact,
    types::{decode, encode},
    wire::{PeerRequest, PeerResponse, Purpose, SMALL_FRAME, read_frame, write_frame},
};

/// A member that takes longer to answer is no alternative.
const ASK_LIMIT: Duration = Duration::from_millis(900);
/// How long a member's last response to its leader counts, with or without a complaint.
const RECENT: Duration = Duration::from_secs(2);
/// How often a follower tries a new connection to its leader. Old ones may outlive a fault.
const PROBE_INTERVAL: Duration = Duration::from_secs(6);
const PROBE_RETRY: Duration = Duration::from_secs(1);

/// Whether this member leads, and complaints leave it without a majority that can connect to it.
pub(super) fn is_unreachable(local: &LocalRaft) -> bool {
    let now = local.env.clock.mono();
    let mut complaints = local.links.health.complaints.lock();
    complaints.retain(|_, at| now - *at < RECENT);
    if complaints.is_empty() || local.elected().is_none() {
        return false;
    }
    let metrics = local.metrics();
    let voters = Vec::from_iter(metrics.membership_config.voter_ids());
    let complains = |id: &u64| complaints.contains_key(&MemberId(*id));
    let responds = |id: &u64| contact(&metrics, *id).is_some_and(|age| age < RECENT);
    let connected =
        (voters.iter()).filter(|id| **id == metrics.id || responds(id) && !complains(id));
    voters.iter().any(complains) && connected.count() <= voters.len() / 2
}

/// Keeps track of whether a follower can connect to its leader. Never returns.
pub(super) async fn probe_leader(local: &LocalRaft) {
    let mut failed = None;
    loop {
        let interval = failed.map_or(PROBE_INTERVAL, |_| PROBE_RETRY);
        local.env.tick(interval).await;
        let (begun, before) = (local.env.clock.mono(), failed.take());
        if let Some(leader) = local.leader().filter(|to| to.member != local.me.member) {
            let probe = (local.links).handshake(leader.member, &leader.address, Purpose::Control);
            let is_heard = || {
                let contact = local.links.contacts().last();
                contact.is_some_and(|contact| local.env.clock.mono() - contact.at < RECENT)
            };
            if !matches!(probe.await, Some(Ok(_))) && is_heard() {
                let earlier = before.filter(|(member, _)| *member == leader.member);
                failed = earlier.or(Some((leader.member, begun)));
            }
        }
        // One failure may be chance.
        *local.links.health.unreachable_leader.lock() = failed.filter(|_| failed == before);
    }
}

/// What another voter says of itself.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answer {
    pub trouble: Trouble,
    /// That of its slowest recent flush, or zero if it does not tell.
    pub flush_time: Duration,
}

/// The answer of each other voter that gives one.
pub(super) async fn ask_voters(local: &LocalRaft) -> Vec<(MemberId, Answer)> {
    let metrics = local.metrics();
    let members = &metrics.membership_config;
    let answer_of = async |id: u64| {
        let (member, address) = (MemberId(id), &members.get_node(&id)?.address);
        let answer = local.env.within(ASK_LIMIT, ask(local, member, address));
        Some((member, answer.await??))
    };
    let others = Vec::from_iter(members.voter_ids().filter(|id| *id != metrics.id));
    let answers = join_all(others.into_iter().map(answer_of)).await;
    answers.into_iter().flatten().collect()
}

/// It takes a new connection, since old ones may outlive a fault.
async fn ask(local: &LocalRaft, member: MemberId, address: &str) -> Option<Answer> {
    let connected = local.links.handshake(member, address, Purpose::Control);
    let (mut stream, _) = connected.await?.ok()?;
    let PeerResponse::Trouble(Some(trouble)) = exchange(&mut stream, PeerRequest::Trouble).await?
    else {
        return None;
    };
    let flush_time = match exchange(&mut stream, PeerRequest::FlushTime).await {
        Some(PeerResponse::FlushTime(time)) => time,
        _ => Duration::ZERO,
    };
    Some(Answer {
        trouble,
        flush_time,
    })
}

async fn exchange(stream: &mut Stream, question: PeerRequest) -> Option<PeerResponse> {
    write_frame(stream, 0, &encode(&question)).await.ok()?;
    let (_, body) = read_frame(stream, SMALL_FRAME).await.ok()??;
    decode(&body).ok()
}
