//! Finds what others have added to a StatefulSet's pod template. Pure.
//!
//! Applying a manifest restores the fields that it has, but leaves additional ones alone. The
//! object's managed fields tell an edit from the API server's defaults and from a webhook's
//! additions, which belong to nobody.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::{amount, labels};

/// The edits of a live StatefulSet, each named by a path such as `spec.containers[flower].env[X]`.
#[derive(Debug, Default)]
pub(in crate::controller) struct Edits {
    /// Additions that are to be removed.
    pub added: BTreeSet<String>,
    /// Fields of the manifest that have another value.
    pub changed: BTreeSet<String>,
    /// Additions that stay, because they were there before the operator looked for any.
    pub kept: BTreeSet<String>,
    /// Whether this is the first look.
    pub is_first: bool,
    /// The live template without the `added` fields.
    pub template: Value,
    known: BTreeSet<String>,
}

impl Edits {
    pub fn of(live: &Value, wanted_template: &Value) -> Self {
        let known = live["metadata"]["annotations"][labels::KEPT_EDITS].as_str();
        let known = known.map(|text| serde_json::from_str(text).unwrap_or_default());
        let mut edits = Self {
            is_first: known.is_none(),
            known: known.unwrap_or_default(),
            ..Self::default()
        };
        let mut template = live["spec"]["template"].clone();
        let managers = live["metadata"]["managedFields"].as_array();
        for manager in managers.into_iter().flatten() {
            if manager["manager"] != labels::MANAGER {
                let fields = &manager["fieldsV1"]["f:spec"]["f:template"];
                edits.visit(fields, &mut template, wanted_template, "");
            }
        }
        edits.template = template;
        edits
    }

    /// Follows one manager's fields through the live template and the wanted one.
    fn visit(&mut self, fields: &Value, live: &mut Value, wanted: &Value, path: &str) {
        for (step, inner) in fields.as_object().into_iter().flatten() {
            let Some((step, path)) = Step::parse(step, path) else {
                continue;
            };
            let wanted = step.find(wanted).and_then(|at| at.get(wanted));
            let Some(at) = step.find(live) else {
                continue;
            };
            let has_parts = (inner.as_object().into_iter().flatten()).any(|(key, _)| key != ".");
            match (wanted, at.get_mut(live)) {
                (Some(wanted), Some(live)) if has_parts => self.visit(inner, live, wanted, &path),
                (Some(wanted), Some(live)) if inner.get(".").is_none() && !same(wanted, live) => {
                    self.changed.insert(path);
                }
                // The elements of a new list or map are separate edits.
                (None, Some(part)) if has_parts && matches!(step, Step::Field(_)) => {
                    let before = self.added.len() + self.kept.len();
                    let mut rest = part.clone();
                    self.visit(inner, &mut rest, &Value::Null, &path);
                    let is_rest_empty = rest == json!([]) || rest == json!({});
                    *part = rest;
                    if is_rest_empty && self.added.len() + self.kept.len() > before {
                        at.remove(live);
                    }
                }
                (None, _) if path.ends_with(labels::RESTARTED_AT) => {}
                (None, _) if self.is_first || self.known.contains(&path) => {
                    self.kept.insert(path);
                }
                (None, _) => {
                    at.remove(live);
                    self.added.insert(path);
                }
                _ => {}
            }
        }
    }
}

fn same(wanted: &Value, live: &Value) -> bool {
    match (wanted, live) {
        (Value::String(wanted), Value::String(live)) => amount::same(wanted, live),
        _ => wanted == live,
    }
}

/// One element of a path in managed fields.
enum Step {
    Field(String),
    /// The item of a list that has these fields.
    Item(Map<String, Value>),
}

enum Position {
    Key(String),
    Index(usize),
}

impl Step {
    /// Also returns the path that leads to it.
    fn parse(text: &str, parent: &str) -> Option<(Self, String)> {
        if let Some(name) = text.strip_prefix("f:") {
            let path = format!("{parent}.{name}");
            return Some((
                Self::Field(name.into()),
                path.trim_start_matches('.').into(),
            ));
        }
        let keys: Map<String, Value> = serde_json::from_str(text.strip_prefix("k:")?).ok()?;
        let names = keys.values().map(|key| key.to_string().replace('"', ""));
        let path = format!("{parent}[{}]", Vec::from_iter(names).join(","));
        Some((Self::Item(keys), path))
    }

    fn find(&self, parent: &Value) -> Option<Position> {
        match self {
            Self::Field(name) => parent.get(name).map(|_| Position::Key(name.clone())),
            // A manifest may leave a key to its default, as with the protocol of a port.
            Self::Item(keys) => {
                let matches = |item: &Value| {
                    let mut given = keys
                        .iter()
                        .filter_map(|(key, value)| Some(item.get(key)? == value));
                    given.next() == Some(true) && given.all(|is_equal| is_equal)
                };
                parent
                    .as_array()?
                    .iter()
                    .position(matches)
                    .map(Position::Index)
            }
        }
    }
}

impl Position {
    fn get<'a>(&self, parent: &'a Value) -> Option<&'a Value> {
        match self {
            Self::Key(key) => parent.get(key),
            Self::Index(index) => parent.get(index),
        }
    }

    fn get_mut<'a>(&self, parent: &'a mut Value) -> Option<&'a mut Value> {
        match self {
            Self::Key(key) => parent.get_mut(key),
            Self::Index(index) => parent.get_mut(index),
        }
    }

    fn remove(&self, parent: &mut Value) {
        match (self, parent) {
            (Self::Key(key), Value::Object(fields)) => drop(fields.remove(key)),
            (Self::Index(index), Value::Array(items)) => drop(items.remove(*index)),
            _ => {}
        }
    }
}
