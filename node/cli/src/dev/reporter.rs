//! The output of `flower dev`: human-readable lines, or one JSON object per line.

use std::{
    path::{Path, PathBuf},
    process::ExitStatus,
};

use flower_api::{
    admin::{AdminError, Deployed},
    manifest::{FieldType, FunctionKind, Manifest},
    partitions,
    report::BuildInfo,
    staging::ACCEPT_EXPIRY,
};
use serde_json::{Value, json};

use super::layout::Node;
use crate::{bundle, print};

pub(super) struct Reporter {
    json: bool,
}

impl Reporter {
    pub(super) fn new(json: bool) -> Self {
        Self { json }
    }

    fn event(&self, event: &Value, text: &str) {
        if self.json {
            print::line(event);
        } else {
            print::line(text);
        }
    }

    pub(super) fn started(&self, app: &Path, url: &str, admin: &str, data: Option<&PathBuf>) {
        let kept = data.map_or_else(
            || {
                "in a temporary directory that is removed on exit (use --data DIR to keep it)"
                    .to_owned()
            },
            |dir| format!("in {}", dir.display()),
        );
        let console = format!("{admin}/console/");
        let text = format!(
            "Flower is listening at {url}. Data is stored {kept}.\nWeb console: {console}\n\
             Watching {}. Press Ctrl-C to stop.",
            app.display()
        );
        self.event(
            &json!({ "event": "started", "url": url, "adminUrl": admin, "consoleUrl": console, "data": data }),
            &text,
        );
    }

    pub(super) fn node(&self, Node { name, group, ports }: &Node, pid: u32) {
        let [url, admin] =
            [ports.client, ports.admin].map(|port| format!("http://127.0.0.1:{port}"));
        self.event(
            &json!({ "event": "node", "name": name, "group": group, "url": url, "adminUrl": admin, "pid": pid }),
            &format!("Node {name}: {url}, admin {admin}, process {pid}"),
        );
    }

    pub(super) fn exited(&self, Node { name, .. }: &Node, status: ExitStatus) {
        self.event(
            &json!({ "event": "exited", "name": name }),
            &format!("Node {name} exited ({status}) and will be restarted."),
        );
    }

    pub(super) fn deployed(&self, app: &Path, deployed: &Deployed) {
        let text = format!("{}: {}", app.display(), bundle::describe(deployed));
        self.event(&json!({ "event": "deployed", "deployed": deployed }), &text);
    }

    /// Prints the errors and advice for an application that was deployed nonetheless.
    pub(super) fn found(&self, app: &Path, errors: &[String], advice: &[String]) {
        if errors.is_empty() && advice.is_empty() {
            return;
        }
        let lines = [errors, advice].concat().join("\n  ");
        let text = format!("{}:\n  {lines}", app.display());
        self.event(
            &json!({ "event": "found", "errors": errors, "advice": advice }),
            &text,
        );
    }

    pub(super) fn building(&self, app: &Path, build: &BuildInfo) {
        let text = format!(
            "{}: {build}; the previous version is still active",
            app.display()
        );
        self.event(&json!({ "event": "building", "build": build }), &text);
    }

    /// Prints a rejected deployment. `before` is whether a previous version is still active.
    pub(super) fn refused(&self, app: &Path, why: &AdminError, before: bool) {
        let problem = match why {
            AdminError::Refused(problem) => Some(problem),
            _ => None,
        };
        let mut text = match problem {
            Some(problem) => format!("{}: {}", app.display(), problem.detail),
            None => format!("{}: {why}", app.display()),
        };
        for error in problem.iter().flat_map(|problem| &problem.errors) {
            text += &format!("\n  {}", error.detail);
        }
        text = text.replace(
            ACCEPT_EXPIRY,
            "To accept that, run `flower deploy --accept-expiry` with this file",
        );
        let data = problem.and_then(|problem| problem.data.as_ref());
        let switched = data.is_none_or(|data| data["deployed"] != false);
        text += match before {
            _ if switched && why.code() == Some(partitions::code::REJECTED) => {
                "\nThe other partitions run the new version. Save the file to retry."
            }
            true => "\nThe previous version is still active. Save the file to retry.",
            false => "\nNo application is deployed yet. Save the file to retry.",
        };
        self.event(
            &json!({ "event": "refused", "problem": problem, "message": why.to_string() }),
            &text,
        );
    }

    pub(super) fn failed(&self, why: &str) {
        if self.json {
            print::line(json!({ "event": "failed", "message": why }));
        } else {
            print::error_line(why);
        }
    }

    pub(super) fn clock(&self, now_ms: u64, error: Option<&str>) {
        self.event(
            &json!({ "event": "clock", "nowMs": now_ms, "error": error }),
            error.unwrap_or(&format!("The clock is at {now_ms} ms.")),
        );
    }

    pub(super) fn stopping(&self) {
        self.event(&json!({ "event": "stopping" }), "Stopping.");
    }

    pub(super) fn hints(&self, url: &str, manifest: &Manifest) {
        let commands = commands(url, manifest);
        if commands.is_empty() {
            return;
        }
        let text = format!("Try this in another terminal:\n  {}", commands.join("\n  "));
        self.event(&json!({ "event": "hints", "commands": commands }), &text);
    }
}

/// Commands to paste: mutations first, or queries would find nothing.
fn commands(url: &str, manifest: &Manifest) -> Vec<String> {
    let at = if url == "http://127.0.0.1:7700" {
        String::new()
    } else {
        format!(" --url {url}")
    };
    let of_kind = |kind: FunctionKind, verb: &'static str| {
        let at = at.clone();
        let functions = manifest
            .functions
            .iter()
            .filter(move |(_, f)| f.kind == kind);
        // Leave out internal functions and the worker functions of queues.
        let functions = functions.filter(|(name, f)| !f.internal && !name.contains('.'));
        functions.take(4).map(move |(name, function)| {
            let args = function
                .args
                .as_ref()
                .map(example)
                .filter(|args| *args != json!({}));
            let args = args.map(|args| format!(" '{args}'")).unwrap_or_default();
            format!("flower {verb} {name}{args}{at}")
        })
    };
    let mutations = of_kind(FunctionKind::Mutation, "call");
    mutations
        .chain(of_kind(FunctionKind::Query, "query"))
        .collect()
}

/// A minimal example value of this type.
fn example(of: &FieldType) -> Value {
    match of {
        FieldType::Id { table } => json!(format!("<id of {table}>")),
        FieldType::Text { .. } => json!("text"),
        FieldType::Int { min, max } => json!(1.max(min.unwrap_or(1)).min(max.unwrap_or(i64::MAX))),
        FieldType::Number => json!(1),
        FieldType::Bool => json!(true),
        FieldType::Time => json!(0),
        FieldType::Json => json!({}),
        FieldType::OneOf { values } => json!(values.first()),
        FieldType::List { item, .. } => json!([example(item)]),
        FieldType::Record { fields } => {
            let given = fields.iter().filter(|(_, t)| t.required() == t);
            given
                .map(|(name, t)| (name.clone(), example(t)))
                .collect::<serde_json::Map<_, _>>()
                .into()
        }
        FieldType::Optional { inner } | FieldType::Default { inner, .. } => example(inner),
        FieldType::Union { members } => members.first().map(example).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use flower_api::manifest::Function;

    use super::*;

    #[test]
    fn hints_have_arguments_of_the_right_types() {
        let text = FieldType::Text { max: None };
        let optional = FieldType::Optional {
            inner: Box::new(text.clone()),
        };
        let by = FieldType::Int {
            min: Some(5),
            max: None,
        };
        let args = FieldType::Record {
            fields: vec![
                ("name".into(), text),
                ("note".into(), optional),
                ("by".into(), by),
            ],
        };
        let function = |kind, args| Function {
            allow: None,
            internal: false,
            retention_ms: None,
            kind,
            args,
            returns: None,
            errors: [].into(),
        };
        let manifest = Manifest {
            tables: [].into(),
            functions: [
                ("all".into(), function(FunctionKind::Query, None)),
                ("bump".into(), function(FunctionKind::Mutation, Some(args))),
            ]
            .into(),
            ..Manifest::default()
        };
        assert_eq!(
            commands("http://127.0.0.1:7700", &manifest),
            [
                r#"flower call bump '{"name":"text","by":5}'"#,
                "flower query all",
            ]
        );
        assert!(
            commands("http://127.0.0.1:9000", &manifest)[1]
                .ends_with("--url http://127.0.0.1:9000")
        );
    }
}
