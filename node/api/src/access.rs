//! Callers and the access rules of functions.

mod claims;

use serde::{Deserialize, Serialize};

use crate::{errors, manifest::Function, wire::Problem};

pub use claims::{Claims, is_guest};

/// Error code: the user's token has expired.
pub const TOKEN_EXPIRED: &str = "token-expired";
/// Error code: the caller has exceeded its request rate or its number of watches.
pub const RATE_LIMITED: &str = "rate-limited";
/// Ends an evaluation for [`Caller::AnyUser`] that needs the identity. Clients never see it.
pub const IDENTITY_NEEDED: &str = "identity-needed";

/// The authenticated origin of a call. Nodes exchange it as postcard, so only append variants.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Caller {
    /// A holder of the client token, or a timer.
    #[default]
    Service,
    /// A holder of the admin token.
    Admin,
    /// A caller without a token.
    Anonymous,
    /// An end user, with the verified claims.
    User(Claims),
    /// All end users at once, in a shared evaluation.
    AnyUser,
    /// An action or an HTTP endpoint of the application.
    Action,
}

/// The end users who may call a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Allow {
    /// Signed-in users and anonymous callers.
    Anyone,
    /// Signed-in users, except guests.
    Users,
    /// Signed-in users whom the function's rule accepts.
    Rule,
}

impl Caller {
    /// The claims of an end user.
    pub fn claims(&self) -> Option<&str> {
        match self {
            Self::User(claims) => Some(claims),
            _ => None,
        }
    }

    /// The `sub` claim of an end user.
    pub fn user_id(&self) -> Option<&str> {
        match self {
            Self::User(claims) => claims.id(),
            _ => None,
        }
    }

    /// Whether the access rules apply to it.
    pub fn is_end_user(&self) -> bool {
        !matches!(self, Self::Service | Self::Admin | Self::Action)
    }

    /// Whether it is a [guest](is_guest).
    pub fn is_guest(&self) -> bool {
        matches!(self, Self::User(claims) if claims.is_guest())
    }

    /// The error for a call that the declaration forbids. End users cannot tell a missing
    /// function from a private one.
    pub fn denial(&self, name: &str, function: Option<&Function>) -> Option<Problem> {
        let internal = function.is_some_and(|function| function.internal);
        let allow = function
            .and_then(|function| function.allow)
            .filter(|_| !internal);
        match (self, allow) {
            (Self::Service, _) if internal => Some(forbidden(format!(
                "'{name}' is internal; call it with the admin token, as the console does"
            ))),
            (Self::Service | Self::Admin | Self::Action, _) | (_, Some(Allow::Anyone)) => None,
            (Self::Anonymous, _) => Some(unauthenticated(format!(
                "no function '{name:.64}' allows anonymous callers; declare `allow` on the function, or send a token in the header 'Authorization: Bearer <token>'"
            ))),
            (_, Some(Allow::Users)) if self.is_guest() => Some(forbidden(format!(
                "'{name:.64}' is for users who have signed up; to admit guests too, declare a rule such as `allow: () => true`"
            ))),
            (Self::User(_) | Self::AnyUser, Some(Allow::Users | Allow::Rule)) => None,
            (Self::User(_) | Self::AnyUser, None) => Some(forbidden(format!(
                "no function '{name:.64}' allows end users; check the name, and declare `allow` on the function"
            ))),
        }
    }
}

/// The error `forbidden`.
pub fn forbidden(detail: impl Into<String>) -> Problem {
    errors::FORBIDDEN.problem(detail)
}

/// The error `unauthenticated`.
pub fn unauthenticated(detail: impl Into<String>) -> Problem {
    errors::UNAUTHENTICATED.problem(detail)
}
