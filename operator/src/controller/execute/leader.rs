//! Requests to the leader of group 0.

use std::sync::Arc;

use flower_api::{
    admin::{AdminError, Endpoint, Preconditions},
    request::Request,
    transport::AdminTransport,
};

use super::act::Stage;
use crate::{
    context::Ctx,
    controller::observe::{self, groups::Group},
    crd::FlowerCluster,
};

pub(in crate::controller) struct Leader {
    /// `None` unless the leader can be reached.
    route: Option<(Arc<dyn AdminTransport>, Endpoint)>,
    pub fence: Preconditions,
}

/// The inputs of a request on behalf of a group.
pub(in crate::controller) fn stage<'a>(
    ctx: &'a Ctx,
    object: &'a FlowerCluster,
    group: &'a Group,
) -> Stage<'a> {
    Stage {
        ctx,
        object,
        cluster: &group.cluster,
        observed: &group.observed,
        view: group.view.as_ref(),
    }
}

impl Leader {
    pub fn of(ctx: &Ctx, object: &FlowerCluster, group: &Group) -> Self {
        Self::at(&stage(ctx, object, group))
    }

    pub fn at(stage: &Stage<'_>) -> Self {
        let route = stage.view.and_then(|view| {
            observe::reach(
                stage.ctx,
                stage.cluster,
                stage.observed,
                view.leader_ordinal,
            )
        });
        Self {
            route,
            fence: stage.preconditions(None),
        }
    }

    pub async fn post<R: Request>(
        &self,
        request: R,
        call: R::Body,
    ) -> Result<R::Response, AdminError> {
        let Some((transport, at)) = &self.route else {
            return Err(AdminError::Unreachable {
                endpoint: "the leader of group 0".to_owned(),
                why: "it has no address".to_owned(),
            });
        };
        request.send(&**transport, at, &call).await
    }
}
