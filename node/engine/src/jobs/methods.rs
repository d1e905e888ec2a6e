//! The methods of timers and queues that handlers call, and the validation of their arguments.

use flower_api::{
    errors,
    jobs::{
        Job, Kind, MAX_CLAIM, MAX_KEY_BYTES, MAX_LEASE_MS, MAX_PAYLOAD_BYTES, MAX_PAYLOAD_DEPTH,
    },
    plain,
};
use serde_json::{Value, json};

use super::Store;
use crate::{
    CallError,
    data::types::{self, Errors},
    txn::transaction::{DbError, Result, Transaction, declared},
};

/// The start of the year 9000.
const LATEST_MS: f64 = 221_845_392_000_000.0;

fn invalid<T>(why: impl Into<String>) -> Result<T> {
    Err(DbError::Wrong(why.into()))
}

impl Transaction {
    /// Calls a method of a timer or queue. The arguments and the result are JSON.
    pub fn job(&mut self, name: &str, method: &str, value: &str, options: &str) -> Result<String> {
        let bytes = value.len().max(options.len());
        // Steps have their own limit.
        if bytes > MAX_PAYLOAD_BYTES && method != "step" {
            let detail = format!(
                "an argument of {name}.{method} has {bytes} bytes; the limit is \
                 {MAX_PAYLOAD_BYTES}. Store the data in a row and pass its id"
            );
            let problem = errors::TOO_LARGE.problem(detail);
            return Err(CallError::Refused(problem).into());
        }
        let mut call = || {
            if self.graph.evaluating() {
                return invalid("a derived value cannot use timers or queues");
            }
            if !self.writable && !matches!(method, "get" | "next") {
                return invalid("a query cannot write; declare a mutation");
            }
            let parse = |json| {
                plain::value(json).map_err(|why| match crate::limits::too_deep(&why) {
                    Some(_) => DbError::TooLarge(
                        "an argument is nested too deeply; the limit is 64 levels".into(),
                    ),
                    None => DbError::Wrong(format!("invalid argument: {why}")),
                })
            };
            Store::open(self, name)?.call(method, parse(value)?, parse(options)?)
        };
        match call() {
            Err(DbError::Wrong(why)) => invalid(format!("{name}.{method}: {why}")),
            Err(DbError::TooLarge(why)) => {
                Err(DbError::TooLarge(format!("{name}.{method}: {why}")))
            }
            result => Ok(result?.to_string()),
        }
    }
}

impl Store<'_> {
    fn call(&mut self, method: &str, value: Value, options: Value) -> Result<Value> {
        Ok(match method {
            "set" => self
                .add(value, &Options::new(options, &["afterMs", "at", "key"])?)?
                .into(),
            "send" => {
                let options = Options::new(options, &["afterMs", "at", "key", "replace"])?;
                self.add(value, &options)?.into()
            }
            "get" => json!(self.lookup(key(&value)?)?.pop()),
            "cancel" => {
                let jobs = self.lookup(key(&value)?)?;
                jobs.iter().try_for_each(|job| self.delete(job))?;
                (!jobs.is_empty()).into()
            }
            "next" => self.head()?,
            "claim" => {
                let options = Options::new(value, &["max", "leaseMs"])?;
                let max = options.integer("max", MAX_CLAIM)?.unwrap_or(1);
                self.claim(max, self.lease_ms(&options)?)?.into()
            }
            // A claim by a worker, which also needs to know how long to sleep.
            "poll" => {
                let messages = self.call("claim", value, options)?;
                json!({ "messages": messages, "next": self.head()?, "now": self.now })
            }
            "extend" => {
                let lease_ms = self.lease_ms(&Options::new(options, &["leaseMs"])?)?;
                let job = self.leased(&value)?;
                self.extend(&job, lease_ms)?.into()
            }
            "release" => {
                let options = Options::new(options, &["afterMs", "error"])?;
                let job = self.leased(&value)?;
                self.release(&job, options.due(self.now)?, options.error()?)?
                    .into()
            }
            // Like a release after the last attempt.
            "fail" if self.is_action() => {
                let error = Options::new(options, &["error"])?.error()?;
                let job = self.leased(&value)?;
                self.end_lease(&job, None, error)?.into()
            }
            "step" if self.is_action() => {
                let (Some(name), Some(result)) =
                    (options["name"].as_str(), options["result"].as_str())
                else {
                    return invalid("expected { name, result }");
                };
                let job = self.leased(&value)?;
                self.save_step(&job, name, result)?.into()
            }
            "ack" => {
                let job = self.leased(&value)?;
                self.finish(&job)?;
                job.payload.into()
            }
            _ => return invalid("unknown method"),
        })
    }

    fn lookup(&mut self, key_or_id: &str) -> Result<Vec<Job>> {
        match self.find(key_or_id)? {
            found if found.is_empty() => self.get(key_or_id).map(Vec::from_iter),
            found => Ok(found),
        }
    }

    /// Adds a job, which replaces the one with its key. Without `replace`, a message stays instead if it
    /// has not been tried yet, or is still being tried with the same body.
    fn add(&mut self, payload: Value, options: &Options) -> Result<String> {
        let mut payload = if payload.is_null() {
            json!({})
        } else {
            payload
        };
        self.check_payload(&mut payload)?;
        let due_at = options.due(self.now)?.or(Some(self.now));
        let key = options.get("key").map(key).transpose()?;
        let replace = options.flag("replace")?;
        let existing = match key {
            Some(key) => self.find(key)?,
            None if replace => return invalid("replace needs a key"),
            None => Vec::new(),
        };
        if self.declaration.kind == Kind::Queue
            && !replace
            && let Some(message) = existing.last()
            && message.due_at.is_some()
            && (message.attempts == 0 || message.payload.as_ref() == Some(&payload))
        {
            return Ok(message.id.clone());
        }
        for job in &existing {
            if !self.is_leased(job) {
                self.delete(job)?;
            }
        }
        self.insert(&Job {
            key: key.map(str::to_owned),
            payload: Some(payload),
            created_at: self.now,
            due_at,
            ..Job::default()
        })
    }

    fn check_payload(&self, payload: &mut Value) -> Result<()> {
        let mut errors = Errors::default();
        let fields = &declared(&self.tx.deployment, &self.table)?.fields;
        if let Some((_, ty)) = fields.iter().find(|(name, _)| name == "payload") {
            types::normalize(ty, payload);
            types::check(ty, payload, "", &mut errors);
        }
        if depth(payload) > MAX_PAYLOAD_DEPTH {
            let why = format!("the payload is nested more than {MAX_PAYLOAD_DEPTH} levels deep");
            return Err(DbError::TooLarge(why));
        }
        match errors.0.is_empty() {
            true => Ok(()),
            false => invalid(format!("invalid payload: {}", errors.text())),
        }
    }

    fn lease_ms(&self, options: &Options) -> Result<u64> {
        let lease_ms = options
            .integer("leaseMs", MAX_LEASE_MS)?
            .or(self.declaration.lease_ms);
        lease_ms.map_or_else(|| invalid("only queues have leases"), Ok)
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn key(value: &Value) -> Result<&str> {
    match value.as_str() {
        Some(key) if (1..=MAX_KEY_BYTES).contains(&key.len()) => Ok(key),
        Some(key) if !key.is_empty() => Err(DbError::TooLarge(format!(
            "the key has {} bytes; the limit is {MAX_KEY_BYTES} bytes",
            key.len()
        ))),
        _ => invalid(format!(
            "the key must be a string of 1 to {MAX_KEY_BYTES} bytes"
        )),
    }
}

/// An options object. Null counts as absent.
struct Options(Value);

impl Options {
    fn new(value: Value, known: &[&str]) -> Result<Self> {
        let problem = match &value {
            Value::Null => None,
            Value::Object(fields) => fields
                .keys()
                .find(|name| !known.contains(&name.as_str()))
                .map(|name| format!("unknown option '{name:.64}'")),
            _ => Some("the options must be an object".to_owned()),
        };
        match problem {
            None => Ok(Self(value)),
            Some(problem) => invalid(format!("{problem}; expected {{ {} }}", known.join(", "))),
        }
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    fn integer(&self, name: &str, max: u64) -> Result<Option<u64>> {
        match self.get(name).map(Value::as_u64) {
            None => Ok(None),
            Some(Some(n)) if (1..=max).contains(&n) => Ok(Some(n)),
            Some(_) => invalid(format!("{name} must be an integer from 1 to {max}")),
        }
    }

    fn flag(&self, name: &str) -> Result<bool> {
        match self.get(name).map(Value::as_bool) {
            Some(None) => invalid(format!("{name} must be true or false")),
            given => Ok(given.flatten().unwrap_or(false)),
        }
    }

    fn error(&self) -> Result<Option<String>> {
        match self.get("error").map(Value::as_str) {
            Some(None) => invalid("error must be a string"),
            text => Ok(text.flatten().map(str::to_owned)),
        }
    }

    /// The time given by `at` or `afterMs`. A time in the past means now.
    fn due(&self, now: u64) -> Result<Option<u64>> {
        let (name, at) = match (self.get("at"), self.get("afterMs")) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return invalid("pass either at or afterMs, not both"),
            (Some(Value::String(at)), None) => {
                ("at", types::milliseconds(at).and_then(|ms| ms.as_f64()))
            }
            (Some(at), None) => ("at", at.as_f64()),
            (None, Some(delay)) => ("afterMs", delay.as_f64().map(|ms| now as f64 + ms)),
        };
        match at {
            Some(at) if at < LATEST_MS => Ok(Some(now.max(at.ceil() as u64))),
            Some(_) => invalid(format!("{name} must give a time before the year 9000")),
            None => invalid(format!("{name} must be a number of milliseconds")),
        }
    }
}
