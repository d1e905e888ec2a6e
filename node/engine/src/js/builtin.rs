//! Declarations of the functions that every application has, for the console, the table commands
//! and the runner of scheduled actions, and those for files. They require the admin token. Their
//! handlers are in `builtin.js` and `files.js`.

use std::{collections::BTreeMap, sync::LazyLock};

use flower_api::manifest::{Function, Manifest};
use serde_json::json;

static FUNCTIONS: LazyLock<BTreeMap<String, Function>> = LazyLock::new(|| {
    let of = |name: &str| json!({ "type": name });
    let optional = |inner| json!({ "type": "optional", "inner": inner });
    let record = |fields| json!({ "type": "record", "fields": fields });
    let write = record(json!([
        ["op", { "type": "oneOf", "values": ["insert", "patch", "replace", "delete"] }],
        ["id", optional(of("text"))],
        ["row", optional(of("json"))],
        ["remove", optional(json!({ "type": "list", "item": of("text") }))],
    ]));
    let condition = record(json!([
        ["field", of("text")],
        ["op", { "type": "oneOf", "values": ["eq", "ne", "gt", "gte", "lt", "lte", "contains", "missingFrom"] }],
        ["value", optional(of("json"))],
    ]));
    let declarations = json!({
        "__actions.job": { "kind": "mutation", "internal": true },
        "__files.begin": { "kind": "mutation", "internal": true },
        "__files.check": { "kind": "query", "internal": true },
        "__files.insert": { "kind": "mutation", "internal": true },
        "__files.open": { "kind": "query", "internal": true },
        "__files.relocate": { "kind": "mutation", "internal": true },
        "__tables.page": {
            "kind": "query",
            "internal": true,
            "errors": { "unknown-table": 404 },
            "args": record(json!([
                ["table", of("text")],
                ["cursor", optional(of("text"))],
                ["size", optional(json!({ "type": "int", "min": 1 }))],
                ["desc", optional(of("bool"))],
                ["where", optional(json!({ "type": "list", "item": condition, "max": 16 }))],
            ])),
        },
        "__tables.write": {
            "kind": "mutation",
            "internal": true,
            "errors": { "unknown-table": 404, "invalid-row": 422 },
            "args": record(json!([
                ["table", of("text")],
                ["writes", { "type": "list", "item": write }],
            ])),
        },
    });
    serde_json::from_value(declarations).expect("the built-in declarations are valid")
});

/// The built-in function of this name. Applications cannot use names that start with `__`.
pub(super) fn find(manifest: &Manifest, name: &str) -> Option<&'static Function> {
    let function = name.starts_with("__").then(|| FUNCTIONS.get(name))?;
    function.filter(|_| !(name.starts_with("__files.") && manifest.files.is_empty()))
}

/// Whether a call applies a rule of files to an end user.
pub(super) fn is_for_end_user(name: &str, args: &serde_json::Value) -> bool {
    name.starts_with("__files.") && args["caller"].as_str().is_some_and(|who| who != "service")
}
