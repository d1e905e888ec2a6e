//! Carries out the requests of one action.

pub(crate) mod calls;
pub(crate) mod fetch;
pub(crate) mod files;
pub(crate) mod partitions;
pub(crate) mod passwords;
pub(crate) mod respond;
pub(crate) mod restores;
pub(crate) mod steps;
pub(crate) mod streams;

use std::sync::Arc;

use flower_api::{partitions::Quota, wire::Problem};
use flower_cluster::QuotaChange;
use flower_engine::{Deadline, js::action::Failed};
use flower_group::workers::{Isolates, Placement};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    crypto,
    wire::{WireBody, WireResponse},
};
use crate::{
    context::{Context, on_thread},
    wire::{HostResponse, HostResult, exception},
};

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum HostRequest {
    Query(calls::Call),
    Mutation(calls::Call),
    Fetch(fetch::FetchRequest),
    File(files::FileRequest),
    Crypto(crypto::Operation),
    Password(super::passwords::Operation),
    CreatePartition {
        name: String,
        quota: Quota,
    },
    SetQuota {
        name: String,
        quota: QuotaChange,
    },
    DeletePartition {
        name: String,
    },
    ListPartitions,
    Authenticate {
        header: String,
        any_partition: bool,
    },
    EnableSteps,
    SaveStep {
        name: String,
        result: String,
    },
    RejectStep {
        why: String,
    },
    Stream(streams::Operation),
    Decompress {
        format: String,
        body: WireBody,
    },
    Respond(WireResponse),
    /// Resolves if the client of an endpoint leaves.
    Disconnect,
}

impl Context {
    /// The claims of the user whose token is in an `Authorization` header, or null.
    async fn authenticate(
        &self,
        header: String,
        any_partition: bool,
    ) -> Result<Value, Box<Problem>> {
        let partition = (!any_partition).then(|| self.call.partition.clone());
        let Some(user) = self.actions.users.user(header, partition).await? else {
            return Ok(Value::Null);
        };
        self.tokens.lock().push(user.clone());
        Ok(json!(user.claims))
    }

    pub async fn perform(self: Arc<Self>, request: HostRequest) -> Result<HostResponse, Failed> {
        let actions = &self.actions;
        let result = match request {
            HostRequest::Query(query) => {
                let _turn = self.calls.acquire().await;
                // A result arrives whole, so a job waits for room before it asks.
                self.memory.reserve(0).await?;
                calls::query(&self, query).await.map(Value::from)
            }
            HostRequest::Mutation(mutation) => {
                let _turn = self.calls.acquire().await;
                calls::mutation(&self, mutation).await?.map(Value::from)
            }
            HostRequest::Fetch(request) => {
                let _turn = self.fetches.acquire().await;
                return Ok(crate::handlers::fetch::fetch(&self, request).await.into());
            }
            HostRequest::File(request) => files::perform(&self, request).await,
            HostRequest::Crypto(operation) => {
                let seed = rand::RngExt::random(&mut *actions.random.lock());
                let work =
                    move |_: &mut Isolates, _, deadline: &Deadline| operation.run(seed, deadline);
                return Ok(match on_thread(&self, Placement::Anywhere, work).await {
                    Ok((outcome, _)) => outcome.into(),
                    Err(problem) => HostResult::Err(exception(&problem)).into(),
                });
            }
            HostRequest::Password(operation) => {
                let _turn = self.calls.acquire().await;
                crate::handlers::passwords::perform(&self, operation).await
            }
            HostRequest::CreatePartition { name, quota } => partitions::create(&self, name, quota)
                .await
                .map(Value::from),
            HostRequest::SetQuota { name, quota } => partitions::set_quota(&self, &name, quota)
                .await
                .map(Value::from),
            HostRequest::DeletePartition { name } => {
                partitions::delete(&self, &name).await?.map(Value::from)
            }
            HostRequest::ListPartitions => partitions::list(&self).await.map(Value::from_iter),
            HostRequest::Authenticate {
                header,
                any_partition,
            } => self.authenticate(header, any_partition).await,
            HostRequest::EnableSteps => Ok(steps::enable(&self).await?.into()),
            HostRequest::SaveStep { name, result } => {
                let _turn = self.calls.acquire().await;
                Ok(steps::save(&self, &name, result).await?.into())
            }
            HostRequest::RejectStep { why } => return Err(steps::rejection(&self, &why)),
            HostRequest::Stream(operation) => return Ok(operation.run(&self).await),
            HostRequest::Decompress { format, body } => {
                return Ok(crate::handlers::streams::decompress(&self, &format, body).into());
            }
            HostRequest::Respond(response) => {
                return respond::respond(&self, response)
                    .await
                    .map(HostResponse::from);
            }
            HostRequest::Disconnect => {
                self.link.disconnected.cancelled().await;
                Ok(Value::Null)
            }
        };
        Ok(result.map_err(|problem| exception(&problem)).into())
    }
}
