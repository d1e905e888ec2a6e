//! The steps before and after an evaluation: function lookup, validation of arguments and results,
//! and conversion of exceptions to errors. Runs no JavaScript.

use std::borrow::Cow;

use flower_api::{
    errors,
    limits::RECEIPT_RESULT_BYTES,
    manifest::{Function, FunctionKind, Manifest},
    plain::{self, wrapped},
    wire::{Problem, code},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{builtin, engine::JsOutcome, integers};
use crate::{
    data::{
        cell::DERIVED_ERROR,
        record,
        types::{self, Errors},
    },
    error::CallError,
    limits::{Limits, setting},
    problem,
    txn::cursor::BAD_CURSOR,
};

/// Bytes of a thrown error that are kept.
const LOG_BYTES: usize = 4_000;

/// The name of the error that a violation of a unique index throws.
pub(super) const UNIQUE_ERROR: &str = "UniqueError";
/// The name of the error that a rule of `onDelete: "restrict"` throws.
pub(super) const RESTRICT_ERROR: &str = "RestrictError";
/// The name of the error that a write throws if it changes, or refers to, a row that does not exist.
pub(super) const MISSING_ERROR: &str = "MissingRowError";
/// The name of the error for a key, an index entry or a nesting beyond its fixed limit.
pub(super) const TOO_LARGE_ERROR: &str = "TooLargeError";

fn kind_name(kind: FunctionKind) -> &'static str {
    match kind {
        FunctionKind::Query => "query",
        FunctionKind::Mutation => "mutation",
    }
}

/// The declaration of a built-in or application function.
pub(super) fn declaration<'a>(manifest: &'a Manifest, name: &str) -> Option<&'a Function> {
    builtin::find(manifest, name).or_else(|| manifest.functions.get(name))
}

/// The function to call, which must be of the given kind.
pub(super) fn find<'a>(
    manifest: &'a Manifest,
    kind: FunctionKind,
    name: &str,
) -> Result<&'a Function, CallError> {
    let shown = format_args!("{name:.64}");
    let detail = match declaration(manifest, name) {
        Some(function) if function.kind == kind => return Ok(function),
        Some(function) => {
            let (is, asked) = (kind_name(function.kind), kind_name(kind));
            format!("'{shown}' is a {is}, not a {asked}")
        }
        None if manifest.actions.contains_key(name) => {
            format!(
                "'{shown}' is an action or an endpoint, not a {}",
                kind_name(kind)
            )
        }
        None => {
            let same = manifest.functions.iter().filter(|(_, f)| f.kind == kind);
            let known: Vec<&str> = same.map(|(n, _)| n.as_str()).take(20).collect();
            format!(
                "the application has no {} '{shown}'; it has: {}",
                kind_name(kind),
                if known.is_empty() {
                    "none".into()
                } else {
                    known.join(", ")
                }
            )
        }
    };
    Err(CallError::Refused(errors::UNKNOWN_FUNCTION.problem(detail)))
}

/// Validates arguments, and returns them with defaults filled in and timestamps converted.
pub(super) fn check_args<'a>(
    name: &str,
    function: &Function,
    args: &'a str,
    limits: &Limits,
) -> Result<Cow<'a, str>, CallError> {
    parse_args(name, function, args, limits).map(|(text, _)| text)
}

/// Like [`check_args`], and also returns them parsed.
pub(super) fn parse_args<'a>(
    name: &str,
    function: &Function,
    args: &'a str,
    limits: &Limits,
) -> Result<(Cow<'a, str>, Value), CallError> {
    let bytes = args.len() as u64;
    if bytes > limits.args_bytes {
        let what = format!("the argument object of {name}");
        return Err(problem::too_large(
            &what,
            bytes,
            limits.args_bytes,
            setting::ARGS,
        ));
    }
    let refused = |detail: String| CallError::Refused(problem::invalid_args(detail));
    let mut value = wrapped::arguments(name, args).map_err(|e| {
        refused(match crate::limits::too_deep(&e) {
            Some(why) => format!("the arguments of {name} are {why}"),
            None => format!("could not parse the arguments of {name} as JSON: {e}"),
        })
    })?;
    if !value.is_object() {
        return Err(refused(format!(
            "the arguments of {name} must be a JSON object"
        )));
    }
    let mut errors = Errors::default();
    let mut converted = false;
    if let Some(declared) = &function.args {
        converted = types::normalize(declared, &mut value);
        types::check(declared, &value, "", &mut errors);
    } else if function.allow.is_some()
        && let Some(field) = value.as_object().and_then(|given| given.keys().next())
    {
        let advice = format!("declare it, as in args: {{ {field:.64}: t.text() }}");
        errors.add("", format!("'{field:.64}' is not a declared argument, and a function with `allow` accepts no others; {advice}"));
    }
    if errors.0.is_empty()
        && let Some(integer) = integers::first_rounded(args)
    {
        errors.add(
            "",
            format!("JavaScript would round the integer {integer}; send it as a string"),
        );
    }
    if errors.0.is_empty() {
        return Ok(match converted {
            true => (value.to_string().into(), value),
            false => (args.into(), value),
        });
    }
    let detail = format!("invalid arguments for {name}: {}", errors.text());
    let mut problem = problem::invalid_args(detail);
    problem.errors = errors.0;
    Err(CallError::Refused(problem))
}

#[derive(Deserialize)]
struct ThrownFault {
    name: String,
    #[serde(default)]
    message: Option<String>,
    #[serde(default, deserialize_with = "plain::field")]
    data: Option<Value>,
}

#[derive(Deserialize, Default)]
struct ThrownError {
    #[serde(default)]
    name: String,
    #[serde(default)]
    message: String,
    #[serde(default)]
    stack: String,
}

impl ThrownError {
    fn of(json: &str) -> Self {
        serde_json::from_str(&record::whole(json)).unwrap_or_default()
    }
}

/// A failed call: the error for the caller, and the details that only go to the log.
pub(super) struct Failure {
    pub error: CallError,
    pub log: Option<String>,
}

impl Failure {
    /// Moves an exception's message from the error to the log, unless it is `public`.
    pub fn for_end_user(mut self, name: &str, public: Option<&str>) -> Self {
        if let CallError::Refused(problem) = &mut self.error
            && problem::quotes_exception(problem)
            && public != Some(&problem.detail)
        {
            self.log = Some(std::mem::replace(&mut problem.detail, see_log(name)));
        }
        self
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self { error, log: None }
    }
}

/// Converts an evaluation's outcome to a result or a failure.
pub(super) fn result(
    name: &str,
    function: &Function,
    outcome: JsOutcome,
    bad_cursor: bool,
    limits: &Limits,
) -> Result<String, Failure> {
    match outcome {
        JsOutcome::Result(json) => checked_result(name, function, json, limits),
        JsOutcome::Fault(json) => Err(fault(name, function, &json, limits)),
        JsOutcome::Error(json) => Err(error(name, &json, bad_cursor)),
        JsOutcome::Broken(why) => Err(broken(name, why)),
    }
}

/// The failure of a call that `error` has stopped, and that then ended with `outcome`.
pub(super) fn stopped(
    name: &str,
    function: &Function,
    error: CallError,
    outcome: JsOutcome,
    limits: &Limits,
) -> Failure {
    let CallError::Refused(problem) = &error else {
        return error.into();
    };
    if problem.code == code::DERIVED_REJECTED
        && let Some(data) = &problem.data
        && let Some(thrown) = data["fault"].as_str()
        && function.errors.contains_key(thrown)
    {
        let mut json = json!({ "name": thrown, "message": data["message"] });
        if let Some(data) = data.get("data") {
            json["data"] = data.clone();
        }
        return fault(name, function, &json.to_string(), limits);
    }
    let log = (problem.code == code::BUDGET).then(|| {
        let stack = match outcome {
            JsOutcome::Error(json) => ThrownError::of(&json).stack,
            JsOutcome::Broken(why) => {
                let place = why
                    .rsplit_once(" (at ")
                    .and_then(|(_, rest)| rest.strip_suffix(')'));
                place.map_or_default(|place| format!("    at {place}"))
            }
            JsOutcome::Result(_) | JsOutcome::Fault(_) => String::new(),
        };
        let mut text = format!("{}\n{stack}", problem.detail);
        problem::truncate(&mut text, LOG_BYTES);
        text.trim_end().to_owned()
    });
    Failure { error, log }
}

fn checked_result(
    name: &str,
    function: &Function,
    json: String,
    limits: &Limits,
) -> Result<String, Failure> {
    let bytes = json.len() as u64;
    if bytes > limits.result_bytes {
        let what = format!("the result of {name}");
        let over = problem::too_large(&what, bytes, limits.result_bytes, setting::RESULT);
        return Err(over.into());
    }
    let json = record::well_formed(json);
    let Some(declared) = &function.returns else {
        return Ok(json);
    };
    let mut value = wrapped::value(&json).map_err(|e| broken(name, e.to_string()))?;
    let converted = types::normalize(declared, &mut value);
    let mut errors = Errors::default();
    types::check(declared, &value, "", &mut errors);
    if errors.0.is_empty() {
        return Ok(if converted { value.to_string() } else { json });
    }
    let why = format!(
        "the result does not match the declared type: {}",
        errors.text()
    );
    Err(broken(name, why))
}

fn fault(name: &str, function: &Function, json: &str, limits: &Limits) -> Failure {
    let json = &*record::whole(json);
    let Ok(thrown) = serde_json::from_str::<ThrownFault>(json) else {
        return broken(name, "the function threw a malformed fault");
    };
    let Some(&status) = function.errors.get(&thrown.name) else {
        let fault: String = thrown.name.chars().take(64).collect();
        let why = format!("the function threw the undeclared fault '{fault}'; add it to `errors`");
        return broken(name, why);
    };
    let bytes = json.len() as u64;
    let what = || format!("the fault '{}' of {name}", thrown.name);
    if bytes > limits.result_bytes {
        return problem::too_large(&what(), bytes, limits.result_bytes, setting::RESULT).into();
    }
    if bytes > RECEIPT_RESULT_BYTES {
        return problem::fault_too_large(&what(), bytes, RECEIPT_RESULT_BYTES).into();
    }
    // An export nests the data three levels deeper, and an import must still be able to parse it.
    if plain::value(&format!("[[[{json}]]]")).is_err() {
        return broken(name, "the fault's data is nested too deeply");
    }
    let detail = thrown.message.unwrap_or_else(|| thrown.name.clone());
    let title = "The application rejected the call";
    let mut problem = Problem::new(status, &format!("fault:{}", thrown.name), title, detail);
    problem.data = thrown.data;
    CallError::Fault(problem).into()
}

fn error(name: &str, json: &str, bad_cursor: bool) -> Failure {
    let thrown = ThrownError::of(json);
    if bad_cursor && thrown.message == BAD_CURSOR {
        return CallError::Refused(problem::invalid_args(BAD_CURSOR)).into();
    }
    if thrown.name == UNIQUE_ERROR {
        return problem::unique_violation(thrown.message).into();
    }
    if thrown.name == RESTRICT_ERROR {
        return problem::row_referenced(thrown.message).into();
    }
    if thrown.name == MISSING_ERROR {
        return problem::missing_row(thrown.message).into();
    }
    if thrown.name == TOO_LARGE_ERROR {
        return problem::value_too_large(thrown.message).into();
    }
    if let Some(over) = derived_limit(&thrown) {
        return over.into();
    }
    // A long message leaves room for the stack and the causes.
    let mut text = format!("{}: {}", thrown.name, thrown.message);
    problem::truncate(
        &mut text,
        LOG_BYTES - thrown.stack.len().min(LOG_BYTES / 2) - 1,
    );
    text = format!("{text}\n{}", thrown.stack);
    problem::truncate(&mut text, LOG_BYTES);
    broken(name, text)
}

/// Converts an uncaught limit error of a derived value. Like a call's own limit errors, it names
/// the limit and its setting, and also the cell.
fn derived_limit(thrown: &ThrownError) -> Option<CallError> {
    if thrown.name != DERIVED_ERROR {
        return None;
    }
    let named = setting::ALL
        .iter()
        .find(|one| thrown.message.ends_with(&format!("{one})")));
    named.map(|one| problem::derived_limit(&thrown.message, one))
}

fn see_log(name: &str) -> String {
    format!("{name} failed; search the node's log for this request id to see the error")
}

/// An internal error for a function that failed without writing. `why` is logged but not returned.
pub(super) fn broken(name: &str, why: impl Into<String>) -> Failure {
    Failure {
        error: CallError::Refused(problem::internal(see_log(name))),
        log: Some(why.into()),
    }
}
