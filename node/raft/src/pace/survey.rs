//! Asks the other voters how far they have applied their logs.

use std::{collections::BTreeMap, time::Duration};

use flower_api::MemberId;
use futures::future::join_all;

use crate::{
    local::LocalRaft,
    status::contact,
    voters::ASK_LIMIT,
    wire::{PeerRequest, PeerResponse, Purpose},
};

/// A member is absent after this time without a response.
pub(super) const ABSENT: Duration = Duration::from_secs(2);

/// The last applied index of each wanted voter that answers.
pub(super) async fn ask(local: &LocalRaft, is_wanted: impl Fn(u64) -> bool) -> BTreeMap<u64, u64> {
    let metrics = local.metrics();
    let members = &metrics.membership_config;
    let responds = |id: &u64| contact(&metrics, *id).is_some_and(|age| age < ABSENT);
    let asked = (members.voter_ids())
        .filter(|id| *id != metrics.id && is_wanted(*id) && responds(id))
        .filter_map(|id| Some((id, members.get_node(&id)?)));
    let questions = asked.map(|(id, peer)| async move {
        let response = local.links.call(
            MemberId(id),
            &peer.address,
            Purpose::ReadIndex,
            PeerRequest::Applied,
            ASK_LIMIT,
        );
        match response.await {
            Ok(PeerResponse::Applied(applied)) => Some((id, applied.unwrap_or(0))),
            _ => None,
        }
    });
    let questions: Vec<_> = questions.collect();
    join_all(questions).await.into_iter().flatten().collect()
}
