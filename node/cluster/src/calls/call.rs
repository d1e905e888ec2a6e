//! The facts of a call that do not depend on its kind.

use std::sync::Arc;

use flower_api::{access::Caller, errors};
use flower_engine::{LogScope, TraceContext, fair::Account, partition::Partition};
use flower_group::{
    users::{
        hop::Credentials,
        tokens::{Api, Tokens},
    },
    write::retry::Patience,
};
use flower_runtime::{
    env::Mono,
    net::{
        names,
        peers::{Origin, Outgoing},
        problem::malformed,
    },
};
use http::{HeaderValue, Method};

use crate::protocol::Result;

/// The maximum length of a function name.
const NAME_CHARS: usize = 128;

/// An authenticated call.
pub struct Call<'a> {
    /// The partition that it runs in.
    pub partition: &'a Partition,
    /// The id of its request.
    pub id: Arc<str>,
    /// The caller that its function sees.
    pub caller: Caller,
    /// The scope of its receipts.
    pub subject: &'a str,
    /// The credentials that identify the caller to another node.
    pub proof: Proof<'a>,
    /// The issue time of the end user's token.
    pub issued_ms: Option<u64>,
    /// Whether it comes from another group.
    pub is_proxied: bool,
    /// Whether it comes from another member of this group.
    pub is_forwarded: bool,
    /// When it ends. With patience, only no further attempt starts.
    pub deadline: Mono,
    /// The refusals after which it is repeated.
    pub patience: Patience,
    /// Its span, if it is traced.
    pub trace: Option<TraceContext>,
    /// The `tracestate` of that trace.
    pub trace_state: Option<Arc<str>>,
    /// Asked before each attempt.
    pub guard: Option<&'a dyn Guard>,
}

/// A condition for a call to go on.
pub trait Guard: Send + Sync {
    /// Fails once it no longer holds.
    fn check(&self) -> Result<()>;
}

/// The credentials of a call.
#[derive(Clone, Copy)]
pub enum Proof<'a> {
    /// An `Authorization` header that every node checks itself.
    Header(Option<&'a HeaderValue>),
    /// Credentials that this node has admitted and counted.
    Admitted(&'a Credentials),
    /// The application itself calls.
    Action,
}

impl<'a> Call<'a> {
    /// A call of the application itself, to which no access rule applies.
    pub fn of_action(partition: &'a Partition, id: Arc<str>, deadline: Mono) -> Self {
        Self {
            partition,
            id,
            caller: Caller::Action,
            subject: "action",
            proof: Proof::Action,
            issued_ms: None,
            is_proxied: false,
            is_forwarded: false,
            deadline,
            patience: Patience::None,
            trace: None,
            trace_state: None,
            guard: None,
        }
    }

    /// Whether the application itself calls.
    pub fn is_action(&self) -> bool {
        matches!(self.proof, Proof::Action)
    }

    pub(super) fn is_on_admin_port(&self) -> bool {
        matches!(self.proof, Proof::Admitted(given) if given.api == Api::Admin)
    }

    /// Whether its caller must not learn which partitions exist.
    pub fn hides_partitions(&self) -> bool {
        self.caller == Caller::Anonymous && !self.partition.is_root()
    }

    /// The context of a request to another node.
    pub fn origin(&self, tokens: &Tokens, deadline: Mono) -> Origin {
        Origin {
            request_id: self.id.clone(),
            authorization: match self.proof {
                Proof::Header(header) => header.cloned(),
                Proof::Admitted(credentials) => credentials.wrap(tokens),
                Proof::Action => Credentials::of_action(&self.caller).wrap(tokens),
            },
            forwarded: self.is_forwarded,
            deadline,
        }
    }

    /// The request for another node, to the route `kind` of the client API.
    pub fn request(
        &self,
        method: Method,
        (kind, name): (&str, &str),
        body: impl Into<bytes::Bytes>,
    ) -> Outgoing {
        let request = Outgoing {
            account: Account::new(self.partition.name(), &self.caller),
            ..Outgoing::new(method, path(self.partition, kind, name), body)
        };
        request.with_any(
            names::ISSUED_MS,
            self.issued_ms.filter(|_| self.is_action()),
        )
    }

    /// Gives the application's log lines the request's id and path.
    pub fn log_scope(&self, kind: &'static str, name: &str) -> LogScope {
        let (id, partition, name) = (self.id.clone(), self.partition.clone(), name.to_owned());
        LogScope::of_traced_request(
            id.clone(),
            self.trace,
            self.trace_state.clone(),
            move || super::observe::log_span(&id, &path(&partition, kind, &name)),
        )
    }

    /// A scope for requests to other nodes, which need only the trace.
    pub fn trace_scope(&self) -> LogScope {
        match self.trace {
            Some(_) => {
                let (id, state) = (self.id.clone(), self.trace_state.clone());
                LogScope::of_traced_request(id, self.trace, state, tracing::Span::none)
            }
            None => LogScope::default(),
        }
    }
}

pub(super) fn path(partition: &Partition, kind: &str, name: &str) -> String {
    ["/v1/p/", partition.name(), "/", kind, "/", name].concat()
}

/// Validates a function name.
pub fn function_name(name: &str) -> Result<&str> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"_$.-".contains(&b);
    if (1..=NAME_CHARS).contains(&name.len()) && name.bytes().all(plain) {
        return Ok(name);
    }
    let why = format!(
        "a function name must consist of 1 to {NAME_CHARS} letters, digits, '_', '$', '.' or '-'"
    );
    Err(errors::UNKNOWN_FUNCTION
        .titled("No such function")
        .problem(why)
        .into())
}

/// Validates arguments, and returns them as JSON text. An empty text stands for `{}`.
pub fn parse_arguments(bytes: &[u8]) -> Result<&str> {
    if bytes.trim_ascii().is_empty() {
        return Ok("{}");
    }
    let text = str::from_utf8(bytes).map_err(|_| malformed("the request body is not UTF-8"))?;
    serde_json::from_str::<serde::de::IgnoredAny>(text)
        .map_err(|e| malformed(format!("the arguments are not valid JSON: {e}")))?;
    Ok(text)
}
