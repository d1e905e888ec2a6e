//! Whose access rules apply to an action's calls and files.

use flower_api::{
    access::{Caller, forbidden},
    wire::{Problem, code},
};
use flower_engine::partition::Partition;
use flower_runtime::net::problem::malformed;
use serde::Deserialize;

use crate::context::Context;

const MAX_CLAIMS_BYTES: usize = 8 << 10;

/// The party on whose behalf an action makes a request.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Principal {
    /// The caller of the action. This is the default.
    Caller,
    /// The application itself, to which no rule applies.
    Service,
    /// An end user whom the action names.
    User(EndUser),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EndUser {
    /// `None` for an anonymous caller.
    pub id: Option<String>,
    /// JSON.
    claims: String,
    /// Whether the claims are those of a token, which grants only some partitions.
    has_token: bool,
}

impl Principal {
    /// The end user; `None` for the service.
    pub fn caller(&self, context: &Context) -> Option<Caller> {
        match self {
            Self::Caller => Some(context.call.caller.clone()).filter(Caller::is_end_user),
            Self::Service => None,
            Self::User(EndUser { id: None, .. }) => Some(Caller::Anonymous),
            Self::User(user) => Some(Caller::User(user.claims.as_str().into())),
        }
    }

    /// The claims of its token, if it has shown one.
    pub fn token_claims<'a>(&'a self, context: &'a Context) -> Option<&'a str> {
        match self {
            Self::Caller => context.call.caller.claims(),
            Self::Service => None,
            Self::User(user) => user.has_token.then_some(&user.claims),
        }
    }

    /// Fails unless it may make requests in a partition.
    pub fn check(&self, context: &Context, partition: &Partition) -> Result<(), Box<Problem>> {
        match self {
            Self::Caller if *partition == context.call.partition => return Ok(()),
            Self::User(user) if user.claims.len() > MAX_CLAIMS_BYTES => {
                let why = format!("the claims of the user exceed {MAX_CLAIMS_BYTES} bytes");
                return Err(malformed(why));
            }
            _ => {}
        }
        match self.token_claims(context) {
            Some(claims) if !context.actions.users.grants(claims, partition) => {
                let why = format!("the user's token does not grant partition '{partition}'");
                Err(forbidden(why).into())
            }
            _ => Ok(()),
        }
    }

    /// Tells the author of an action that did not choose this principal how to choose another.
    pub fn explain(&self, mut problem: Box<Problem>) -> Box<Problem> {
        let is_denial = [code::FORBIDDEN, code::UNAUTHENTICATED].contains(&&*problem.code);
        if is_denial && matches!(self, Self::Caller) {
            problem.detail += ". An action or an endpoint acts as its caller; to act as the service, \
                               pass ctx.asService as the options, or spread it into them";
        }
        problem
    }
}
