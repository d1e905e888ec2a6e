//! Tells the audit log what an admin request has asked, and how it has ended. Only the fields that
//! its route declares are logged.

use std::borrow::Borrow;

use axum::{body::to_bytes, extract::Query, response::Response};
use flower_api::{
    admin::code::BUILDING,
    ending::Ending,
    partitions::{
        code::MOVING,
        path::{MOVE, PARTITIONS},
    },
    request::{Logged, Request, Route},
    requests::{CancelRestore, RestorePartition},
    wire::{Outcome, Problem},
};
use flower_cluster::handlers::changes;
use flower_runtime::env::Fut;
use http::Uri;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::call::{AdminCall, Result};
use crate::http::access::audit::Details;

/// The most elements of one list.
const MAX_ITEMS: usize = 20;
const TEXT_CHARS: usize = 256;

/// Reads the bodies of one route as their types. serde accepts several spellings of a request, such
/// as an array of its fields, and none may hide a field from the log.
pub(super) struct Summary {
    request: fn(&AdminCall) -> Option<Value>,
    /// `None` for a response that must not be buffered.
    ending: Option<fn(&Value, &[u8]) -> Ending>,
}

impl Summary {
    pub const STREAM: Self = Self {
        request: |_| None,
        ending: None,
    };

    pub const BETWEEN_GROUPS: Self = Self {
        request: |call| {
            let change = changes::describe(&call.body)?;
            let mut details = call.token.details.lock();
            details.add_change(change["operation"].as_str()?);
            details.partition.add(change["partition"].as_str());
            Some(change)
        },
        ending: Some(|asked, response| match asked["operation"].as_str() {
            Some("RestorePartition" | "UndoRestore") => ending::<RestorePartition>(response),
            Some("CancelRestore") => ending::<CancelRestore>(response),
            _ => Ending::Ok,
        }),
    };

    pub fn of<R: Request>() -> Self {
        #[cfg(test)]
        tests::check_fields::<R>();
        Self {
            request: |call| serde_json::to_value(call.decode::<R>().ok()?).ok(),
            ending: Some(|_, response| ending::<R>(response)),
        }
    }

    /// Runs a request. What it asks is recorded first, because the caller may disconnect.
    pub async fn record(
        &self,
        route: &Route,
        call: &AdminCall,
        run: Fut<'_, Result<Response>>,
    ) -> Result<Response> {
        if call.port.context.tokens.are_off() {
            return run.await;
        }
        let asked = self.record_request(route, call);
        let details = &call.token.details;
        let on_problem = |problem: &Problem| record_problem(&mut details.lock(), route, problem);
        let response = run.await.inspect_err(|problem| on_problem(problem))?;
        let is_logged = !matches!(route.logged, Logged::IfDenied) || details.lock().is_change;
        let Some(ending) = self.ending.filter(|_| is_logged) else {
            return Ok(response);
        };
        let (head, body) = response.into_parts();
        // These bodies are in memory, so reading them cannot fail.
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        if head.status.is_success() {
            let mut details = details.lock();
            details.outcome = Some(match ending(&asked, &body) {
                Ending::Ok => "ok",
                Ending::Running => "running",
                Ending::Failed => "failed",
            });
            if !route.result.is_empty() {
                let result = serde_json::from_slice(&body).unwrap_or_default();
                details.result = text(&select(route.result, &result, &call.parts.uri));
            }
        } else if let Ok(problem) = serde_json::from_slice(&body) {
            on_problem(&problem);
        }
        Ok(Response::from_parts(head, body.into()))
    }

    fn record_request(&self, route: &Route, call: &AdminCall) -> Value {
        let body = (self.request)(call).unwrap_or_default();
        let asked = select(route.asked, &body, &call.parts.uri);
        let mut details = call.token.details.lock();
        let name = asked["name"].as_str().or(asked["restore.name"].as_str());
        match route.path.starts_with(PARTITIONS) {
            true => details.partition.add(name),
            false => details.names.add(name),
        }
        details.rows.add(asked["filter.id"].as_str());
        details.asked = text(&asked);
        asked
    }
}

fn ending<R: Request>(response: &[u8]) -> Ending {
    serde_json::from_slice(response).map_or(Ending::Ok, |response| R::ENDING(&response))
}

/// An error's text is left out, because it can quote a row.
fn record_problem(details: &mut Details, route: &Route, problem: &Problem) {
    details.code = Some(format!("{:.64}", problem.code));
    if problem.outcome == Outcome::Unknown {
        details.outcome = Some("unknown");
    } else if problem.code == BUILDING || problem.code == MOVING && route.path == MOVE {
        details.outcome = Some("running");
    }
}

fn text(fields: &Value) -> Option<String> {
    (!fields.is_null()).then(|| fields.to_string())
}

/// An object with those of the fields that are present; `null` if none is. See [`Route::asked`].
fn select(fields: &str, body: &Value, uri: &Uri) -> Value {
    let mut selected = Value::Null;
    for field in fields.split_whitespace() {
        let (name, value) = match field.split_at(1) {
            ("?", name) => {
                let query = Query::<Vec<(String, String)>>::try_from_uri(uri).unwrap_or_default();
                let values = query.0.into_iter().filter(|(key, _)| key == name);
                (
                    name,
                    list(&Vec::from_iter(values.map(|(_, text)| json!(text)))),
                )
            }
            ("#", path) => {
                let source = find(body, path).pop().and_then(Value::as_str);
                let hash = source.map(|source| hex::encode(Sha256::digest(source)));
                ("bundle", json!(hash))
            }
            (".", _) => ("body", list(elements(body))),
            _ => (field, list(&find(body, field))),
        };
        if !value.is_null() {
            selected[name] = value;
        }
    }
    selected
}

/// The values at a path, which goes through every element of an array.
fn find<'a>(body: &'a Value, path: &str) -> Vec<&'a Value> {
    path.split('.').fold(vec![body], |parents, key| {
        let children = parents.into_iter().filter_map(|parent| parent.get(key));
        children.flat_map(elements).collect()
    })
}

fn elements(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn list<V: Borrow<Value>>(values: &[V]) -> Value {
    let mut listed = Vec::from_iter(
        values
            .iter()
            .take(MAX_ITEMS)
            .map(|value| scalar(value.borrow())),
    );
    match values.len() {
        0 | 1 => return listed.pop().unwrap_or_default(),
        2..=MAX_ITEMS => {}
        count => listed.push(json!(format!("and {} more", count - MAX_ITEMS))),
    }
    Value::Array(listed)
}

fn scalar(value: &Value) -> Value {
    match value {
        // A URL can carry a password or a signature.
        Value::String(url) if url.contains('/') && url.contains(['@', '?']) => json!("(withheld)"),
        Value::String(text) => json!(format!("{text:.TEXT_CHARS$}")),
        Value::Object(fields) => list(&Vec::from_iter(fields.keys().map(|key| json!(key)))),
        Value::Array(items) => json!(items.len()),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests;
