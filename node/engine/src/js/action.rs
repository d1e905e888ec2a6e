//! The state of a running action, which is the list of events that it has received.
//!
//! JavaScript is deterministic here, so those events rebuild an action's heap. A waiting action
//! therefore needs none: if its isolate has no room to keep it, the events are replayed. One
//! that has an isolate to itself can forget them.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{
    access::Caller,
    errors,
    logs::Line,
    manifest::{Function, Manifest},
    wire::Problem,
};
use serde_json::{Value, json};

pub use super::redactor::Redactor;
use super::{attachments::Attachments, calls, messages::Event};
use crate::{CallError, Limits};

/// The size limit of a variable or a secret.
pub const MAX_VALUE_BYTES: usize = 16 << 10;
/// The memory that an event takes besides its text. It matters for the many small ones of a stream.
const EVENT_OVERHEAD: usize = 96;

/// The inputs of an action.
pub struct Start<'a> {
    /// The action or endpoint.
    pub name: &'a str,
    /// Its partition.
    pub partition: &'a str,
    /// Its caller.
    pub caller: &'a Caller,
    /// JSON of an action's arguments, or of an endpoint's request.
    pub input: &'a str,
    /// Whether the input is a request.
    pub endpoint: bool,
    /// The values of the declared variables and secrets.
    pub variables: BTreeMap<String, String>,
    /// The id and attempt of its job, if it was scheduled.
    pub job: Option<(&'a str, u64)>,
    /// The current time, in milliseconds since 1970.
    pub now_ms: u64,
    /// Seeds its random numbers.
    pub entropy: [u8; 32],
}

/// An action between its steps.
pub struct Run {
    /// Lets an isolate recognize this action, and notice that it is gone or has run elsewhere. Each
    /// step replaces it.
    pub(super) identity: Arc<()>,
    pub(super) name: String,
    pub(super) signature: Function,
    pub(super) endpoint: bool,
    pub(super) entropy: [u8; 32],
    /// Without the forgotten ones. The first starts the action.
    pub(super) events: Vec<Event>,
    /// The bytes that the requests of its last step refer to.
    pub(super) attachments: Attachments,
    /// The number of events that it has handled.
    pub(super) delivered: usize,
    /// The number of events that have been freed.
    pub(super) forgotten: usize,
    pub(super) is_low_on_gas: bool,
    pub(super) replays: u64,
    /// A hash of the effects so far, which a replay must reproduce.
    pub(super) effects: u64,
    /// The number of console lines that have been emitted.
    pub(super) lines: usize,
    redactor: Redactor,
}

/// What an action did after an event.
#[derive(Debug, Default)]
pub struct ActionStep {
    /// Its new requests to the node. Each is an object with an `id` and an `op`.
    pub requests: Vec<Value>,
    /// The ids of requests that it no longer waits for.
    pub cancelled: Vec<u64>,
    /// Its new console output.
    pub console: Vec<Line>,
    /// The JSON of its result, once it has ended.
    pub outcome: Option<Result<String, Failed>>,
}

/// The failure of an action.
#[derive(Debug, Clone)]
pub struct Failed {
    /// The error for its caller.
    pub problem: Box<Problem>,
    /// The exception, if there was one. Clients must not see it.
    pub thrown: Option<String>,
}

impl From<Box<Problem>> for Failed {
    fn from(problem: Box<Problem>) -> Self {
        Self {
            problem,
            thrown: None,
        }
    }
}

impl From<CallError> for Failed {
    fn from(error: CallError) -> Self {
        Self::from(Box::new(match error {
            CallError::Refused(problem) | CallError::Fault(problem) => problem,
            CallError::Storage(error) => crate::problem::internal(error.to_string()),
        }))
    }
}

impl Run {
    /// Checks the caller and the arguments of an action.
    ///
    /// # Errors
    /// `unknown-function`, `forbidden`, `unauthenticated`, `invalid-args` or `too-large`.
    pub fn new(manifest: &Manifest, limits: &Limits, start: Start) -> Result<Self, Failed> {
        let Start {
            name,
            caller,
            endpoint,
            ..
        } = start;
        let declared = manifest
            .actions
            .get(name)
            .filter(|one| one.endpoint == endpoint);
        let signature = declared.map(flower_api::actions::Action::signature);
        if let Some(denial) = caller
            .denial(name, signature.as_ref())
            .filter(|_| !endpoint)
        {
            return Err(Box::new(denial).into());
        }
        let signature = signature.ok_or_else(|| unknown(manifest, name, endpoint))?;
        let input = match endpoint {
            true => start.input.into(),
            false => calls::check_args(name, &signature, start.input, limits)?,
        };
        let caller = match caller {
            Caller::User(claims) => claims,
            Caller::Anonymous => "\"anonymous\"",
            _ => "\"service\"",
        };
        let job = start
            .job
            .map(|(id, attempt)| json!({ "id": id, "attempt": attempt }));
        let (variables, partition) = (&start.variables, start.partition);
        let known =
            json!({ "name": name, "partition": partition, "variables": variables, "job": job });
        let event = format!(
            "{{\"caller\":{caller},\"input\":{input},{}",
            &known.to_string()[1..]
        );
        let is_secret = |name: &String| manifest.variables.get(name).is_some_and(|one| one.secret);
        let secrets = variables.iter().filter(|(name, _)| is_secret(name));
        Ok(Self {
            identity: Arc::default(),
            name: name.to_owned(),
            signature,
            endpoint,
            entropy: start.entropy,
            events: vec![Event::new(start.now_ms, event)],
            attachments: Attachments::new(),
            delivered: 0,
            forgotten: 0,
            is_low_on_gas: false,
            replays: 0,
            effects: 0,
            lines: 0,
            redactor: Redactor::new(secrets.map(|(_, value)| value)),
        })
    }

    /// Gives a scheduled action its job's idempotency key, and the JSON text of the steps that
    /// earlier attempts have stored. Call it before the first step.
    pub fn resume_job(&mut self, idempotency_key: Option<&str>, steps: &BTreeMap<String, String>) {
        let stored = json!({ "idempotencyKey": idempotency_key, "steps": steps });
        let start = &mut self.events[0].json;
        start.insert_str(1, &format!("\"stored\":{stored},"));
    }

    /// Gives the action the origin at which clients reach the cluster. Call it before the first step.
    pub fn set_public_url(&mut self, origin: &str) {
        let start = &mut self.events[0].json;
        start.insert_str(1, &format!("\"publicUrl\":{},", json!(origin)));
    }

    /// Adds the outcome of a request: a value, or an error with a `name` and a `message`. Returns
    /// the number of bytes that this retains.
    pub fn settle(&mut self, id: u64, outcome: Result<Value, Value>, now_ms: u64) -> usize {
        let event = match outcome {
            Ok(value) => json!({ "id": id, "value": value }),
            Err(error) => json!({ "id": id, "error": error }),
        };
        let mut event = event.to_string();
        event.shrink_to_fit();
        let bytes = event.len() + EVENT_OVERHEAD;
        self.events.push(Event::new(now_ms, event));
        bytes
    }

    /// Frees the events that the action has handled. From now on, it can continue only in the
    /// isolate of its last step, and only if that runs nothing else.
    pub fn forget_events(&mut self) {
        self.events.drain(..self.delivered - self.forgotten);
        self.forgotten = self.delivered;
    }

    /// Whether it still has all of its events.
    pub fn is_replayable(&self) -> bool {
        self.forgotten == 0
    }

    /// How often it has been replayed.
    pub fn replays(&self) -> u64 {
        self.replays
    }

    /// Whether it has used half of its gas.
    pub fn is_low_on_gas(&self) -> bool {
        self.is_low_on_gas
    }

    /// Removes this action's secrets from text.
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }
}

fn unknown(manifest: &Manifest, name: &str, endpoint: bool) -> Box<Problem> {
    let detail = match manifest.functions.contains_key(name) {
        _ if endpoint => format!("no endpoint '{name:.64}' exists at this path"),
        true => format!("'{name}' is a query or a mutation, not an action"),
        false => format!("the application has no action '{name:.64}'"),
    };
    Box::new(errors::UNKNOWN_FUNCTION.problem(detail))
}
