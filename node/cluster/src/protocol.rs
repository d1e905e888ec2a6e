//! The declaration of a request between groups. On the wire it is its recipient, its number and its
//! body in postcard, which is how postcard writes the variant of an enum.

pub(crate) mod messages;
pub(crate) mod requests;

use std::{fmt::Display, marker::PhantomData};

use bytes::Bytes;
use flower_api::{ClusterId, GroupId, errors, wire::Problem};
use flower_runtime::net::problem::malformed;
use serde::{Serialize, de::DeserializeOwned};

/// A request with the body `B` and the response `R`.
pub(crate) struct GroupRequest<B, R> {
    pub number: u32,
    types: PhantomData<fn(B) -> R>,
}

/// An encoded request whose response is an `R`.
pub(crate) struct Message<R> {
    number: u32,
    body: Vec<u8>,
    response: PhantomData<fn() -> R>,
}

impl<B: Serialize + DeserializeOwned, R> GroupRequest<B, R> {
    const fn new(number: u32) -> Self {
        Self {
            number,
            types: PhantomData,
        }
    }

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
pub(crate) type Recipient = (Option<ClusterId>, GroupId);

/// A request with its recipient.
pub(crate) struct Envelope {
    pub recipient: Recipient,
    pub number: u32,
    pub bytes: Bytes,
    body_start: usize,
    pub is_from_peer: bool,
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

pub(crate) fn undecodable(why: impl Display) -> Box<Problem> {
    malformed(format!(
        "cannot decode a request from another group ({why}); run the same release in all groups"
    ))
}

pub(crate) type Result<T> = std::result::Result<T, Box<Problem>>;

/// The route of all requests between groups.
pub const PATH: &str = "/v1/admin/internal/1";

pub(crate) fn conflict(detail: String) -> Box<Problem> {
    Box::new(errors::PARTITION_CONFLICT.problem(detail))
}
