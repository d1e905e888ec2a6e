//! Asks the other voters how far they have applied their logs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::Mono;
use futures::future::join_all;

use crate::{
    links::CallError,
    local::LocalRaft,
    status::contact,
    voters::ASK_LIMIT,
    wire::{PeerRequest, PeerResponse, Purpose},
};

/// A member is absent after this time without a response.
pub(super) const ABSENT: Duration = Duration::from_secs(2);
/// Releases before 0.5.0 close the connection and log a warning, so they are rarely asked.
const OLDER_PAUSE: Duration = Duration::from_secs(60);

/// Whether a member knows the question.
#[derive(Clone, Copy)]
enum Support {
    Answered,
    /// It closed the connection at this time, when the leader had applied this entry.
    Closed {
        at: Mono,
        index: u64,
    },
}

pub(super) struct Survey {
    local: Arc<LocalRaft>,
    support: BTreeMap<u64, Support>,
}

impl Survey {
    pub fn new(local: &Arc<LocalRaft>) -> Self {
        Self {
            local: local.clone(),
            support: BTreeMap::new(),
        }
    }

    /// The last applied index of each wanted voter that answers. The leader's own is `index`.
    pub async fn ask(&mut self, index: u64, is_wanted: impl Fn(u64) -> bool) -> BTreeMap<u64, u64> {
        let (local, metrics) = (&self.local, self.local.metrics());
        let (members, now) = (&metrics.membership_config, local.env.clock.mono());
        self.support.retain(|id, _| members.get_node(id).is_some());
        let is_due = |id: &u64| match self.support.get(id) {
            Some(Support::Closed { at, index: then }) => now - *at >= OLDER_PAUSE && index > *then,
            _ => true,
        };
        let responds = |id: &u64| contact(&metrics, *id).is_some_and(|age| age < ABSENT);
        let asked = (members.voter_ids())
            .filter(|id| *id != metrics.id && is_wanted(*id) && responds(id) && is_due(id))
            .filter_map(|id| Some((id, members.get_node(&id)?)));
        let questions = asked.map(|(id, peer)| async move {
            let response = local.links.call(
                MemberId(id),
                &peer.address,
                Purpose::ReadIndex,
                PeerRequest::Applied,
                ASK_LIMIT,
            );
            (id, response.await, local.env.clock.mono())
        });
        let questions: Vec<_> = questions.collect();
        let mut answers = BTreeMap::new();
        for (id, response, at) in join_all(questions).await {
            let has_answered = matches!(self.support.get(&id), Some(Support::Answered));
            match response {
                Ok(PeerResponse::Applied(applied)) => {
                    self.support.insert(id, Support::Answered);
                    answers.insert(id, applied.unwrap_or(0));
                }
                // It may have restarted, perhaps with an older release.
                Err(CallError::Lost { .. }) if at - now < ASK_LIMIT && has_answered => {
                    self.support.remove(&id);
                }
                Err(CallError::Lost { .. }) if at - now < ASK_LIMIT => {
                    self.support.insert(id, Support::Closed { at, index });
                }
                _ => {}
            }
        }
        answers
    }
}
