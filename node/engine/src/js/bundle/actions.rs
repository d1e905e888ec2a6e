//! Validates actions, endpoints and variables, and adds them to a manifest.

use flower_api::{
    actions::{Action, LEASE_MS, MAX_ACTIONS, MAX_VARIABLES, Variable},
    jobs::{Declaration, Kind},
    manifest::{FieldType, Manifest},
};
use serde::Deserialize;

use super::{check_function, cut, is_name};
use crate::jobs::schema::declare;

/// The retry policy of a scheduled action.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Retries {
    attempts: u64,
    backoff_ms: u64,
}

/// Adds each action with the queue that holds its scheduled runs.
pub(super) fn add(
    manifest: &mut Manifest,
    actions: Vec<(String, Action, Retries)>,
    problems: &mut Vec<String>,
) {
    if actions.len() > MAX_ACTIONS {
        let count = actions.len();
        return problems.push(format!(
            "the bundle declares {count} actions and endpoints; the limit is {MAX_ACTIONS}"
        ));
    }
    for (
        name,
        action,
        Retries {
            attempts,
            backoff_ms,
        },
    ) in actions
    {
        if name == "default" || !is_name(&name) {
            let name = cut(&name);
            problems.push(format!("'{name}' is not a valid name for an action or an endpoint; export it as `export const name = …`"));
        }
        check_function(manifest, &name, &action.signature(), problems);
        let mut others = manifest.actions.iter();
        if let Some(path) = &action.path
            && let Some((other, _)) = others.find(|(_, other)| other.path == action.path)
        {
            problems.push(format!(
                "endpoints '{other}' and '{name}' both have the path {path:.200}; change one of them"
            ));
        }
        if !action.endpoint {
            let queue = Declaration {
                kind: Kind::Queue,
                attempts,
                backoff_ms,
                lease_ms: Some(LEASE_MS),
                schedule: None,
                time_zone: None,
                runs_in: None,
            };
            let payload = action.args.clone().unwrap_or(FieldType::Json);
            if declare(manifest, &name, queue, payload).is_err() {
                problems.push(format!("action '{name}' has the name of a timer, cron schedule or queue; rename one of them"));
            }
        }
        manifest.actions.insert(name, action);
    }
}

pub(super) fn add_variables(
    manifest: &mut Manifest,
    variables: Vec<(String, Variable)>,
    problems: &mut Vec<String>,
) {
    for (name, variable) in variables {
        if *manifest.variables.entry(name.clone()).or_insert(variable) != variable {
            problems.push(format!("{name} is declared twice, in different ways"));
        }
    }
    let count = manifest.variables.len();
    if count > MAX_VARIABLES {
        problems.push(format!(
            "the bundle declares {count} variables and secrets; the limit is {MAX_VARIABLES}"
        ));
    }
}
