//! Calls the built-in functions for the rows of files. They take the path of a client's request, so
//! they reach any group and its leader.

use std::{sync::Arc, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::{
    access::{Caller, forbidden, unauthenticated},
    errors, partitions,
    wire::{Outcome, Problem, code, header},
};
use flower_engine::partition::Partition;
use flower_group::write::{retry::Retry, unknown};
use flower_runtime::{
    env::{Env, Fut},
    net::problem::malformed,
};
use http::{HeaderValue, Method};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, value::RawValue};

use super::Result;

/// How long a read is repeated after errors that may pass, such as an election.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a write. It is longer, because giving up wastes a whole upload.
const WRITE_TIMEOUT: Duration = Duration::from_secs(45);
const TRANSIENT: [&str; 4] = [
    partitions::code::MOVING,
    code::NO_QUORUM,
    code::NOT_READY,
    code::TIMEOUT,
];

/// Serves a request for a query, a mutation or a receipt as the application itself.
pub type Gateway = Arc<dyn Fn(http::Request<Body>) -> Fut<'static, Response> + Send + Sync>;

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
    pub revision: Option<HeaderValue>,
    /// When the previous partition with this name was deleted.
    pub predecessor_ms: Option<u64>,
}

impl Reply {
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|_| Box::new(unknown()))
    }
}

/// The rows of one partition.
pub struct Rows {
    /// Sends the calls.
    pub gateway: Gateway,
    /// The node's effects.
    pub env: Env,
    /// The partition that has the rows.
    pub partition: Partition,
    /// The id of the client's request, for the log.
    pub request_id: Option<Arc<str>>,
}

impl Rows {
    /// Runs a query that sees every earlier write.
    pub(super) async fn query(&self, name: &str, args: &Value) -> Result<Reply> {
        let class = Some((header::READ, "fresh"));
        self.send(&format!("q/{name}"), class, Some(args), READ_TIMEOUT)
            .await
    }

    pub(super) async fn mutate(&self, name: &str, key: &str, args: &Value) -> Result<Reply> {
        let key = Some((header::IDEMPOTENCY_KEY, key));
        self.send(&format!("m/{name}"), key, Some(args), WRITE_TIMEOUT)
            .await
    }

    /// The result of the mutation with this key, if one has committed.
    pub(super) async fn receipt(&self, key: &str) -> Result<Option<Reply>> {
        #[derive(Deserialize)]
        struct Receipt {
            result: Option<Box<RawValue>>,
        }
        let path = format!("receipts/{key}");
        let reply = match self.send(&path, None, None, READ_TIMEOUT).await {
            Err(problem) if problem.code == code::UNKNOWN_RECEIPT => return Ok(None),
            reply => reply?,
        };
        Ok(reply.decode::<Receipt>()?.result.map(|result| Reply {
            body: result.get().to_owned().into(),
            ..reply
        }))
    }

    /// Repeats a request until it has a definite outcome, or the timeout has passed.
    async fn send(
        &self,
        path: &str,
        extra: Option<(&str, &str)>,
        args: Option<&Value>,
        max_wait: Duration,
    ) -> Result<Reply> {
        let (clock, writes) = (&self.env.clock, path.starts_with("m/"));
        let mut retry = Retry::until(clock.mono() + max_wait, writes);
        loop {
            let mut request = http::Request::builder()
                .method(args.map_or(Method::GET, |_| Method::POST))
                .uri(format!("/v1/p/{}/{path}", self.partition));
            let id = self.request_id.as_deref();
            for (name, value) in extra
                .into_iter()
                .chain(id.map(|id| (header::REQUEST_ID, id)))
            {
                request = request.header(name, value);
            }
            let request = request.body(Body::from(args.map(Value::to_string).unwrap_or_default()));
            let request = request.map_err(|why| malformed(why.to_string()))?;
            let problem = match self.attempt(request).await {
                Ok(reply) => return Ok(reply),
                Err(problem) => problem,
            };
            let may_pass = TRANSIENT.contains(&&*problem.code)
                || writes && (problem.outcome == Outcome::Unknown || problem.status == 429);
            let pause = retry.after(problem, may_pass, clock.mono())?;
            self.env.sleep(pause).await;
        }
    }

    async fn attempt(&self, request: http::Request<Body>) -> Result<Reply> {
        let (mut head, body) = (self.gateway)(request).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await;
        let body = body.map_err(|_| Box::new(unknown()))?;
        match head.status.is_success() {
            true => Ok(Reply {
                body,
                revision: head.headers.remove(header::REVISION),
                predecessor_ms: (head.headers.get(super::grant::PREDECESSOR_MS))
                    .and_then(|value| value.to_str().ok()?.parse().ok()),
            }),
            false => Err(serde_json::from_slice(&body).unwrap_or_else(|_| Box::new(unknown()))),
        }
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
