//! A follower's requests for the partition records of the other groups' followers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::{ClusterId, GroupId, backup::standby::Follow, wire::code};
use flower_group::users::tokens::Tokens;
use flower_runtime::{
    env::Env,
    net::peers::{self, Origin, Outgoing},
};
use flower_store::sabotage::{Fix, is_reverted};
use futures::future::try_join_all;
use http::Method;
use serde::{Deserialize, Serialize};

use super::{ordering::Record, replica::Replica};

/// The internal route on the admin port.
pub const PATH: &str = "/v1/admin/standby/inspect";
/// The most partitions in one request.
pub(super) const PAGE: usize = 256;
const RESPONSE_BYTES: usize = 256 * PAGE;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Asks a follower for its partition records.
#[derive(Serialize, Deserialize)]
pub struct InspectionRequest {
    cluster: ClusterId,
    group: GroupId,
    source: ClusterId,
    partitions: Vec<String>,
}

/// A follower's partition records.
#[derive(Serialize, Deserialize)]
pub struct Inspection {
    position: (u32, u64),
    records: Vec<Option<Record>>,
}

impl InspectionRequest {
    pub(crate) fn is_for(&self, call: &Follow) -> bool {
        (&self.cluster, self.group) == (&call.cluster, call.group) && self.partitions.len() <= PAGE
    }

    pub(crate) fn respond(&self, replica: &mut Replica) -> Option<Inspection> {
        let position = replica.position();
        let is_same = replica.source == self.source;
        let records = self.partitions.iter().map(|name| replica.record(name).ok());
        let records = records.collect::<Option<_>>()?;
        is_same.then_some(Inspection { position, records })
    }
}

/// The responses of all other groups.
pub(super) struct Survey {
    /// In the order of the groups.
    pub positions: Vec<(u32, u64)>,
    /// The first of the given records that must wait for another group.
    pub premature: Option<(String, Record)>,
}

pub(super) struct Peers {
    env: Env,
    client: peers::Peers,
    tokens: Arc<Tokens>,
    /// During a rotation, another node may know only some of our tokens.
    token: AtomicUsize,
}

impl Peers {
    pub fn new(env: &Env, tokens: &Arc<Tokens>) -> Self {
        Self {
            env: env.clone(),
            client: peers::Peers::new(env, RESPONSE_BYTES),
            tokens: tokens.clone(),
            token: 0.into(),
        }
    }

    /// Compares at most [`PAGE`] records with those of the other groups. The error is a reason to
    /// wait.
    pub async fn survey(
        &self,
        call: &Follow,
        source: &ClusterId,
        records: &[(String, Record)],
    ) -> Result<Survey, String> {
        let all = call.followers.iter().zip((0..).map(GroupId));
        let others = all.filter(|(_, group)| *group != call.group);
        let requests = others.map(|(address, group)| async move {
            let question = InspectionRequest {
                cluster: call.cluster.clone(),
                group,
                source: source.clone(),
                partitions: records.iter().map(|(name, _)| name.clone()).collect(),
            };
            let response = self.ask(address, &question).await;
            response.map_err(|why| format!("waiting for the follower of group {group}: {why}"))
        });
        let responses = try_join_all(Vec::from_iter(requests)).await?;
        let premature = records.iter().enumerate().find(|(at, (_, own))| {
            let mut all = Vec::from_iter(responses.iter().map(|response| response.records[*at]));
            all.insert(call.group.0 as usize, Some(*own));
            own.is_premature(&all) && !is_reverted(Fix::StandbyKeepsMoveOrder)
        });
        Ok(Survey {
            positions: responses.iter().map(|response| response.position).collect(),
            premature: premature.map(|(_, record)| record.clone()),
        })
    }

    async fn ask(&self, address: &str, question: &InspectionRequest) -> Result<Inspection, String> {
        let body = serde_json::to_vec(question).unwrap_or_default();
        let origin = Origin {
            request_id: "standby".into(),
            authorization: self.tokens.admin_header(self.token.load(Relaxed) % 64),
            forwarded: false,
            deadline: self.env.clock.mono() + TIMEOUT,
        };
        let silent = || format!("no valid response from {address}");
        let response = (self.client).ask(address, Outgoing::new(Method::POST, PATH, body), &origin);
        let inspection = response.await.map_err(|_| silent())?.map_err(|problem| {
            if problem.code == code::UNAUTHENTICATED {
                self.token.fetch_add(1, Relaxed);
            }
            problem.detail
        })?;
        let is_complete =
            |response: &Inspection| response.records.len() == question.partitions.len();
        Some(inspection).filter(is_complete).ok_or_else(silent)
    }
}
