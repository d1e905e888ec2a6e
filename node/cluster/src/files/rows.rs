//! Calls the built-in functions for the rows of files.

use std::time::Duration;

use bytes::Bytes;
use flower_api::{
    Revision,
    access::{Caller, forbidden, unauthenticated},
    errors,
    wire::{Outcome, Problem, code},
};
use flower_group::write::{retry::Patience, unknown};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::Result;
use crate::calls::{Lookup, OwnCalls, Persistence, Returned};

const READS: Persistence = (Patience::Outages, Duration::from_secs(10));
/// Giving up a write wastes a whole upload.
const WRITES: Persistence = (Patience::Limits, Duration::from_secs(45));

/// The caller whom a file's rules are applied to: `service`, `anonymous`, or a user's claims.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCaller(String);

impl FileCaller {
    const SERVICE: &str = "service";
    const ANONYMOUS: &str = "anonymous";

    /// The form in which rows and links name `caller`.
    pub fn of(caller: &Caller) -> Self {
        Self(match caller {
            Caller::Service | Caller::Admin | Caller::Action => Self::SERVICE.to_owned(),
            Caller::Anonymous | Caller::AnyUser => Self::ANONYMOUS.to_owned(),
            Caller::User(claims) => claims.to_string(),
        })
    }

    pub(crate) fn is_service(&self) -> bool {
        self.0 == Self::SERVICE
    }

    /// Whether the caller has no token.
    pub fn is_anonymous(&self) -> bool {
        self.0 == Self::ANONYMOUS
    }

    /// The `sub` claim of a user.
    pub fn user_id(&self) -> Option<String> {
        let claims = flower_api::plain::object(&self.0).ok()?;
        Some(claims.get("sub")?.as_str()?.to_owned())
    }
}

/// The result of a call.
pub struct Reply {
    /// JSON.
    pub body: Bytes,
    /// The revision that it reflects.
    pub revision: Revision,
    /// When the previous partition with this name was deleted.
    pub predecessor_ms: Option<u64>,
}

impl Reply {
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|_| Box::new(unknown()))
    }
}

/// The rows of one partition.
pub struct Rows(pub OwnCalls);

impl std::ops::Deref for Rows {
    type Target = OwnCalls;

    fn deref(&self) -> &OwnCalls {
        &self.0
    }
}

impl Rows {
    /// Runs a query that sees every earlier write.
    pub(super) async fn query(&self, name: &str, args: &Value) -> Result<Reply> {
        let queried = self.0.query(name, &args.to_string(), READS).await?;
        Ok(Reply {
            body: queried.result.unwrap_or_default(),
            revision: queried.revision,
            predecessor_ms: queried.predecessor_ms,
        })
    }

    pub(super) async fn mutate(&self, name: &str, key: &str, args: &Value) -> Result<Reply> {
        let mutated = self
            .0
            .mutate((name, key), &args.to_string(), None, WRITES)
            .await?;
        Ok(Reply {
            body: match mutated.returned {
                Returned::Result(result) => result,
                Returned::NotKept => "null".into(),
                Returned::Fault(fault) => return Err(fault),
            },
            revision: mutated.revision,
            predecessor_ms: None,
        })
    }

    /// The result of the mutation with this key, if one has committed.
    pub(super) async fn receipt(&self, key: &str) -> Result<Option<Reply>> {
        let receipt = match self.0.receipt(key, READS).await {
            Ok(Lookup::Stored(receipt)) => receipt,
            Err(problem) if problem.code != code::UNKNOWN_RECEIPT => return Err(problem),
            _ => return Ok(None),
        };
        Ok(receipt.result.map(|result| Reply {
            body: result.get().to_owned().into(),
            revision: receipt.revision,
            predecessor_ms: None,
        }))
    }
}

/// A kind of access to a file.
#[derive(Clone, Copy)]
pub(super) enum Access {
    Upload,
    Read,
}

impl Access {
    /// The error for a kind or a file that does not exist. An anonymous caller gets it for a denial
    /// and a missing partition too, so that nobody can list the tenants by trying names.
    pub fn unknown(self, who: &FileCaller, kind: &str) -> Box<Problem> {
        let detail = match (self, who.is_anonymous()) {
            (Self::Upload, true) => {
                return Box::new(unauthenticated(format!(
                    "no kind of file '{kind:.64}' allows anonymous uploads; send a token in the \
                     header 'Authorization: Bearer <token>'"
                )));
            }
            (Self::Upload, false) => format!("the application declares no files '{kind:.64}'"),
            (Self::Read, true) => format!("'{kind:.64}' has no such file that anyone may read"),
            (Self::Read, false) => format!("'{kind:.64}' has no such file"),
        };
        let problem = errors::UNKNOWN_FILE.problem(detail);
        Box::new(problem)
    }

    /// Words the error of a built-in function for its caller.
    pub fn explain(self, who: &FileCaller, kind: &str, problem: Box<Problem>) -> Box<Problem> {
        let rule = match self {
            Self::Upload => "upload",
            Self::Read => "read",
        };
        match &*problem.code {
            _ if problem.outcome == Outcome::Unknown => problem,
            code::UNKNOWN_FUNCTION => self.unknown(who, kind),
            code::FORBIDDEN | code::UNKNOWN_PARTITION if who.is_anonymous() => {
                self.unknown(who, kind)
            }
            code::FORBIDDEN => Box::new(forbidden(format!(
                "the {rule} rule of '{kind:.64}' does not allow this user and this file"
            ))),
            _ => problem,
        }
    }
}
