//! Requests to the leader of group 0 on routes that [`AdminApi`](flower_api::admin::AdminApi) lacks.

use std::sync::Arc;

use flower_api::{
    admin::{AdminError, Endpoint, Fence},
    transport::{AdminRequest, AdminTransport, Patience},
    wire,
};
use serde::{Serialize, de::DeserializeOwned};

use super::{act::Stage, groups::Group, observe};
use crate::{context::Ctx, crd::FlowerCluster};

pub(super) struct Leader {
    transport: Arc<dyn AdminTransport>,
    at: Endpoint,
    pub fence: Fence,
}

impl Leader {
    /// `None` unless the group has formed and its leader can be reached.
    pub fn of(ctx: &Ctx, object: &FlowerCluster, group: &Group) -> Option<Self> {
        let view = group.view.as_ref().filter(|view| view.formed)?;
        let stage = Stage {
            ctx,
            object,
            cluster: &group.cluster,
            observed: &group.observed,
            view: Some(view),
        };
        Some(Self {
            transport: observe::transport(ctx, &group.cluster, &group.observed)?,
            at: group.observed.pods.get(&view.leader_ordinal)?.endpoint()?,
            fence: stage.fence(None),
        })
    }

    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &'static str,
        call: impl Serialize,
    ) -> Result<T, AdminError> {
        let request = AdminRequest::with(&self.at, path, Patience::Long, &call)?;
        self.transport
            .exchange(&self.at, request)
            .await?
            .decoded(&self.at)
    }
}

/// Whether the node, or one that it asked, runs a release without the requested feature.
pub(crate) fn is_unsupported(error: &AdminError) -> bool {
    let AdminError::Refused(problem) = error else {
        return false;
    };
    problem.code == wire::code::NOT_FOUND || problem.detail.contains("run the same release")
}
