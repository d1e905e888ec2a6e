//! The declaration of a request between groups. On the wire it is its recipient, its number and its
//! body in postcard, which is how postcard writes the variant of an enum.

use std::{fmt::Display, marker::PhantomData};

use bytes::Bytes;
use flower_api::{
    ClusterId, GroupId,
    wire::{Problem, ReadClass},
};
use flower_group::partition::write::route::Origin;
use flower_runtime::{env::Fut, net::problem::malformed};
use flower_store::StateView;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{Coordinator, Result, rpc::PATH};

/// A request with the body `B` and the response `R`.
pub(super) struct GroupRequest<B, R> {
    pub number: u32,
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

type Reader<B, R> = fn(&Coordinator, &StateView, &B) -> Result<R>;
type Task<B, R> = for<'a> fn(&'a Coordinator, &'a Origin, &'a B) -> Fut<'a, Result<R>>;

enum Handler<B, R> {
    Read(Reader<B, R>),
    OnAny(Task<B, R>),
    OnLeader(Task<B, R>),
}

/// A request that any member serves from a fresh view.
pub(super) const fn read<B, R>(
    number: u32,
    served: Served<B>,
    reader: Reader<B, R>,
) -> GroupRequest<B, R> {
    GroupRequest {
        number,
        served,
        handler: Handler::Read(reader),
    }
}

pub(super) const fn on_any<B, R>(
    number: u32,
    served: Served<B>,
    task: Task<B, R>,
) -> GroupRequest<B, R> {
    GroupRequest {
        number,
        served,
        handler: Handler::OnAny(task),
    }
}

pub(super) const fn on_leader<B, R>(
    number: u32,
    served: Served<B>,
    task: Task<B, R>,
) -> GroupRequest<B, R> {
    GroupRequest {
        number,
        served,
        handler: Handler::OnLeader(task),
    }
}

/// An encoded request whose response is an `R`.
pub(super) struct Message<R> {
    number: u32,
    body: Vec<u8>,
    response: PhantomData<fn() -> R>,
}

impl<B: Serialize + DeserializeOwned, R> GroupRequest<B, R> {
    pub fn of(&self, body: B) -> Message<R> {
        Message {
            number: self.number,
            body: postcard::to_vec(&body).unwrap_or_default(),
            response: PhantomData,
        }
    }

    pub fn body(&self, envelope: &Envelope) -> Result<B> {
        postcard::from_bytes(&envelope.bytes[envelope.body_start..])
            .map_err(|e| undecodable(format_args!("{e:?}")))
    }
}

/// The cluster and group that a request is meant for.
pub(super) type Recipient = (Option<ClusterId>, GroupId);

/// A request with its recipient.
pub(super) struct Envelope {
    pub recipient: Recipient,
    pub number: u32,
    pub bytes: Bytes,
    body_start: usize,
    is_from_peer: bool,
}

impl Envelope {
    pub fn new<R>(recipient: Recipient, message: &Message<R>) -> Self {
        let head = postcard::to_vec(&(&recipient, message.number)).unwrap_or_default();
        Self {
            recipient,
            number: message.number,
            bytes: [&head[..], &message.body].concat().into(),
            body_start: head.len(),
            is_from_peer: false,
        }
    }

    pub fn parse(bytes: &Bytes) -> Result<Self> {
        let ((recipient, number), body) =
            postcard::take_from_bytes(bytes).map_err(|e| undecodable(format_args!("{e:?}")))?;
        Ok(Self {
            recipient,
            number,
            bytes: bytes.clone(),
            body_start: bytes.len() - body.len(),
            is_from_peer: true,
        })
    }
}

pub(super) fn undecodable(why: impl Display) -> Box<Problem> {
    malformed(format!(
        "cannot decode a request from another group ({why}); run the same release in all groups"
    ))
}

pub(super) trait Serve: Sync {
    fn number(&self) -> u32;

    fn serve<'a>(
        &'a self,
        cluster: &'a Coordinator,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Fut<'a, Result<Value>>;
}

impl<B: Serialize + DeserializeOwned + Send + Sync, R: Serialize> Serve for GroupRequest<B, R> {
    fn number(&self) -> u32 {
        self.number
    }

    fn serve<'a>(
        &'a self,
        cluster: &'a Coordinator,
        envelope: &'a Envelope,
        origin: &'a Origin,
    ) -> Fut<'a, Result<Value>> {
        Box::pin(async move {
            let body = self.body(envelope)?;
            if envelope.is_from_peer && self.served.needs_registration(&body) {
                cluster.check_registered()?;
            }
            let group = &cluster.group;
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
                    read(cluster, &view, &body)
                }
                Handler::OnAny(task) | Handler::OnLeader(task) => {
                    task(cluster, origin, &body).await
                }
            };
            Ok(json!(response?))
        })
    }
}
