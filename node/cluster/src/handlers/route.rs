//! How and when a group serves a request.

use std::sync::Arc;

use flower_api::wire::ReadClass;
use flower_runtime::env::Fut;
use flower_runtime::net::peers::Origin;
use flower_store::StateView;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    coordinator::Coordinator,
    placement::restorer::Restorer,
    protocol::{Envelope, GroupRequest, PATH, Result},
};

/// The parts of a node that serve requests.
#[derive(Clone, Copy)]
pub(super) struct Server<'a> {
    pub cluster: &'a Coordinator,
    pub restorer: &'a Arc<Restorer>,
}

/// A request with its handler.
pub(super) struct Route<B: 'static, R: 'static> {
    request: &'static GroupRequest<B, R>,
    served: Served<B>,
    handler: Handler<B, R>,
}

/// When a group serves a request to another node.
pub(super) enum Served<B> {
    /// Registration itself or the group's own followers send the request.
    Always,
    /// Only once the group is registered.
    Registered,
    /// The same, for the bodies that this function selects.
    RegisteredIf(fn(&B) -> bool),
}

impl<B> Served<B> {
    fn needs_registration(&self, body: &B) -> bool {
        match self {
            Self::Always => false,
            Self::Registered => true,
            Self::RegisteredIf(selects) => selects(body),
        }
    }
}

type Reader<B, R> = fn(Server<'_>, &StateView, &B) -> Result<R>;

type Task<B, R> = for<'a> fn(Server<'a>, &'a Origin, &'a B) -> Fut<'a, Result<R>>;

enum Handler<B, R> {
    Read(Reader<B, R>),
    OnAny(Task<B, R>),
    OnLeader(Task<B, R>),
}

/// A request that any member serves from a fresh view.
pub(super) const fn read<B, R>(
    request: &'static GroupRequest<B, R>,
    served: Served<B>,
    reader: Reader<B, R>,
) -> Route<B, R> {
    Route {
        request,
        served,
        handler: Handler::Read(reader),
    }
}

pub(super) const fn on_any<B, R>(
    request: &'static GroupRequest<B, R>,
    served: Served<B>,
    task: Task<B, R>,
) -> Route<B, R> {
    Route {
        request,
        served,
        handler: Handler::OnAny(task),
    }
}

pub(super) const fn on_leader<B, R>(
    request: &'static GroupRequest<B, R>,
    served: Served<B>,
    task: Task<B, R>,
) -> Route<B, R> {
    Route {
        request,
        served,
        handler: Handler::OnLeader(task),
    }
}

pub(super) trait Serve: Sync {
    fn number(&self) -> u32;

    fn serve<'a>(
        &'a self,
        server: Server<'a>,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Fut<'a, Result<Value>>;
}

impl<B: Serialize + DeserializeOwned + Send + Sync, R: Serialize> Serve for Route<B, R> {
    fn number(&self) -> u32 {
        self.request.number
    }

    fn serve<'a>(
        &'a self,
        server: Server<'a>,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Fut<'a, Result<Value>> {
        Box::pin(async move {
            let body = self.request.body(envelope)?;
            if envelope.is_from_peer && self.served.needs_registration(&body) {
                server.cluster.check_registered()?;
            }
            let group = &server.cluster.group;
            let above = group.settings.admin_above_peer;
            let forward = || {
                group
                    .router
                    .admin_there(PATH, &envelope.bytes, origin, above)
            };
            if matches!(self.handler, Handler::OnLeader(_))
                && let Some(response) = forward().await
            {
                return response;
            }
            let response = match self.handler {
                Handler::Read(read) => {
                    let view = group.reader.view(ReadClass::Fresh, origin.deadline).await?;
                    read(server, &view, &body)
                }
                Handler::OnAny(task) | Handler::OnLeader(task) => task(server, origin, &body).await,
            };
            Ok(json!(response?))
        })
    }
}
