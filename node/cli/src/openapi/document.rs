//! Generates an OpenAPI 3.1 document from a manifest. Pure.

use std::collections::BTreeMap;

use flower_api::{
    access::Allow,
    actions::Action,
    manifest::{FieldType, Function, FunctionKind, Manifest},
};
use serde_json::{Map, Value, json};

const MAX_SAFE_INTEGER: i64 = (1 << 53) - 1;

/// The parts of the document that do not come from the manifest.
pub(super) struct DocumentInfo<'a> {
    pub title: &'a str,
    pub version: &'a str,
    pub server: &'a str,
    pub partition: &'a str,
}

pub(super) fn generate(manifest: &Manifest, about: &DocumentInfo) -> Value {
    let mut paths: Map<String, Value> = manifest
        .functions
        .iter()
        .filter(|(_, function)| !function.internal)
        .map(|(name, function)| {
            let kind = match function.kind {
                FunctionKind::Query => "q",
                FunctionKind::Mutation => "m",
            };
            let path = format!("/v1/p/{{partition}}/{kind}/{name}");
            (path, json!({ "post": operation(name, function) }))
        })
        .collect();
    for (name, action) in &manifest.actions {
        if !action.internal && !action.endpoint {
            let path = format!("/v1/p/{{partition}}/a/{name}");
            paths.insert(path, json!({ "post": action_operation(name, action) }));
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": about.title, "version": about.version },
        "servers": [{ "url": about.server }],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "clientToken": { "type": "http", "scheme": "bearer" },
                "userToken": { "type": "http", "scheme": "bearer", "bearerFormat": "JWT" },
            },
            "parameters": parameters(about.partition),
            "schemas": { "Problem": problem_schema() },
        },
    })
}

fn operation(name: &str, function: &Function) -> Value {
    let (tag, header) = match function.kind {
        FunctionKind::Query => ("queries", "read"),
        FunctionKind::Mutation => ("mutations", "idempotencyKey"),
    };
    let security = match function.allow {
        None => json!([{ "clientToken": [] }]),
        Some(Allow::Users | Allow::Rule) => json!([{ "clientToken": [] }, { "userToken": [] }]),
        Some(Allow::Anyone) => json!([{ "clientToken": [] }, { "userToken": [] }, {}]),
    };
    let args = function
        .args
        .as_ref()
        .map_or_else(|| json!({ "type": "object" }), schema);
    json!({
        "operationId": name,
        "tags": [tag],
        "security": security,
        "parameters": [
            { "$ref": "#/components/parameters/partition" },
            { "$ref": format!("#/components/parameters/{header}") },
        ],
        "requestBody": {
            "required": args.get("required").is_some(),
            "content": { "application/json": { "schema": args } },
        },
        "responses": responses(function),
    })
}

/// Like a mutation's, without what depends on a receipt.
fn action_operation(name: &str, action: &Action) -> Value {
    let mut operation = operation(name, &action.signature());
    operation["tags"] = json!(["actions"]);
    operation["parameters"] = json!([{ "$ref": "#/components/parameters/partition" }]);
    operation["responses"]["200"]["headers"] = json!({});
    operation
}

fn responses(function: &Function) -> Map<String, Value> {
    let header = |description, ty| json!({ "description": description, "schema": { "type": ty } });
    let mut headers = json!({
        "Flower-Revision": header("The revision that the response reflects.", "integer"),
    });
    if function.kind == FunctionKind::Mutation {
        headers["Flower-Replayed"] = header("Whether the response came from a receipt.", "boolean");
        headers["Flower-Result"] = header(
            "`not-kept` if a retry returns null because the result was too large to store.",
            "string",
        );
    }
    let result = function.returns.as_ref().map_or_else(|| json!({}), schema);
    let success = json!({
        "description": "The result.",
        "headers": headers,
        "content": { "application/json": { "schema": result } },
    });
    let mut faults = BTreeMap::<u16, Vec<String>>::new();
    for (name, status) in &function.errors {
        let code = format!("`fault:{name}`");
        faults.entry(*status).or_default().push(code);
    }
    let mut responses = Map::from_iter([("200".to_owned(), success)]);
    for (status, codes) in faults {
        let description = format!("Declared errors: {}.", codes.join(", "));
        responses.insert(status.to_string(), problem(&description));
    }
    let other = problem("Any other error; match on `code`.");
    responses.insert("default".to_owned(), other);
    responses
}

fn problem(description: &str) -> Value {
    json!({
        "description": description,
        "content": {
            "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } },
        },
    })
}

fn parameters(partition: &str) -> Value {
    json!({
        "partition": {
            "name": "partition", "in": "path", "required": true,
            "description": "The partition; `_` is the default one.",
            "schema": { "type": "string", "default": partition },
        },
        "read": {
            "name": "Flower-Read", "in": "header",
            "description": "`local`, `fresh`, `session; min=REVISION` or `bounded; ms=AGE`.",
            "schema": { "type": "string", "default": "fresh" },
        },
        "idempotencyKey": {
            "name": "Idempotency-Key", "in": "header",
            "description": "A retry with the same key takes effect once.",
            "schema": { "type": "string", "pattern": "^[!-~]{1,255}$" },
        },
    })
}

fn problem_schema() -> Value {
    let text = json!({ "type": "string" });
    json!({
        "type": "object",
        "required": ["type", "title", "status", "detail", "code", "retryable", "outcome"],
        "properties": {
            "type": text, "title": text, "detail": text, "code": text,
            "requestId": text, "setting": text,
            "status": { "type": "integer" },
            "revision": { "type": "integer" },
            "retryable": { "type": "boolean" },
            "outcome": { "type": "string", "enum": ["not-applied", "unknown"] },
            "errors": {
                "type": "array",
                "items": { "type": "object", "properties": { "pointer": text, "detail": text } },
            },
            "data": {},
        },
    })
}

/// The JSON Schema of a declared type.
fn schema(ty: &FieldType) -> Value {
    match ty {
        FieldType::Id { table } => json!({
            "type": "string",
            "pattern": "^[0-9a-v]{16}$",
            "description": format!("The id of a row of `{table}`."),
        }),
        FieldType::Text { max } => bounded(json!({ "type": "string" }), "maxLength", *max),
        FieldType::Int { min, max } => json!({
            "type": "integer",
            "format": "int64",
            "minimum": min.unwrap_or(-MAX_SAFE_INTEGER),
            "maximum": max.unwrap_or(MAX_SAFE_INTEGER),
        }),
        FieldType::Number => json!({ "type": "number", "format": "double" }),
        FieldType::Bool => json!({ "type": "boolean" }),
        FieldType::Time => json!({
            "type": "integer",
            "format": "int64",
            "description": "Milliseconds since the Unix epoch.",
        }),
        FieldType::Json => json!({}),
        FieldType::OneOf { values } => json!({ "type": "string", "enum": values }),
        FieldType::List { item, max } => {
            let list = json!({ "type": "array", "items": schema(item) });
            bounded(list, "maxItems", *max)
        }
        FieldType::Record { fields } => record(fields),
        FieldType::Union { members } => {
            json!({ "anyOf": members.iter().map(schema).collect::<Vec<_>>() })
        }
        FieldType::Optional { inner } => json!({ "anyOf": [schema(inner), { "type": "null" }] }),
        FieldType::Default { inner, value } => {
            json!({ "anyOf": [schema(inner), { "type": "null" }], "default": value })
        }
    }
}

fn bounded(mut schema: Value, keyword: &str, bound: Option<u64>) -> Value {
    if let Some(bound) = bound {
        schema[keyword] = bound.into();
    }
    schema
}

fn record(fields: &[(String, FieldType)]) -> Value {
    let properties: Map<String, Value> = fields
        .iter()
        .map(|(name, ty)| (name.clone(), schema(ty)))
        .collect();
    let required: Vec<&String> = fields
        .iter()
        .filter(|(_, ty)| ty.required() == ty)
        .map(|(name, _)| name)
        .collect();
    let mut record =
        json!({ "type": "object", "properties": properties, "additionalProperties": false });
    if !required.is_empty() {
        record["required"] = json!(required);
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_actions_that_clients_can_call_are_listed() {
        let mut manifest = Manifest::default();
        for (name, internal, endpoint) in [
            ("send", false, false),
            ("job", true, false),
            ("hook", false, true),
        ] {
            let action = Action {
                internal,
                endpoint,
                ..Action::default()
            };
            manifest.actions.insert(name.into(), action);
        }
        let about = DocumentInfo {
            title: "",
            version: "",
            server: "",
            partition: "_",
        };
        let paths = &generate(&manifest, &about)["paths"];
        assert_eq!(paths.as_object().unwrap().len(), 1);
        let parameters = &paths["/v1/p/{partition}/a/send"]["post"]["parameters"];
        assert_eq!(
            *parameters,
            json!([{ "$ref": "#/components/parameters/partition" }])
        );
    }
}
