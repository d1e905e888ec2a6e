//! Evaluates derived values over an empty database to find those that always fail. Unlike the text
//! analysis it follows helpers and computed names, but it misses branches that depend on rows.

use std::sync::Arc;

use flower_api::{
    Revision,
    manifest::{FieldType, Manifest, Materialize, OnError},
    plain,
};
use serde_json::{Map, Value, json};

use crate::{
    data::{
        cell::{Cell, CellId, Generation},
        codec,
        view::MemoryView,
    },
    deploy::Deployment,
    js::{BundleError, Deadline, Isolate, Limits, Stamp},
    txn::derived::Roots,
};

/// Identifies the errors for operations that are forbidden in derived functions.
const FORBIDDEN: &str = "a derived value";

/// The errors of derived values that use a forbidden operation, by name.
pub(super) fn run(
    source: &str,
    manifest: &Manifest,
    limits: &Limits,
) -> Result<Vec<(String, String)>, BundleError> {
    if manifest.derived.is_empty() {
        return Ok(Vec::new());
    }
    let mut plain = manifest.clone();
    for declared in plain.derived.values_mut() {
        // Store every cell, including its error.
        declared.materialize = Materialize::Demand;
        declared.on_error = OnError::Store;
        declared.index = None;
    }
    let deployment = Arc::new(Deployment::fresh(source, plain));
    let mut isolate = Isolate::new(Arc::clone(&deployment), limits)?;
    let mut found = Vec::new();
    for name in deployment.manifest.derived.keys() {
        if isolate.must_recycle() {
            isolate = Isolate::new(Arc::clone(&deployment), limits)?;
        }
        if let Some(why) = error(&mut isolate, &deployment, name) {
            found.push((name.clone(), why));
        }
    }
    Ok(found)
}

/// The error of the cell for a sample key, if it does not depend on the rows.
fn error(isolate: &mut Isolate, deployment: &Deployment, name: &str) -> Option<String> {
    let declared = deployment.manifest.derived.get(name)?;
    let fields = declared.key.iter();
    let key: Map<String, Value> = fields.map(|(f, ty)| (f.clone(), some(ty))).collect();
    let cell = CellId::new(name, declared, &Value::Object(key).to_string()).ok()?;
    let (space, at) = cell.location(declared, Generation::default());
    let stamp = Stamp {
        now_ms: 0,
        revision: Revision(1),
        seed: 1,
    };
    let view = Arc::new(MemoryView::default());
    // A function that does not terminate here might do so with rows.
    let made = isolate.store(&Roots(vec![cell]), view, stamp, &Deadline::never());
    let made = made.map(|(patch, _)| patch);
    let stored = Cell::decode(made.ok()?.get(space, &at)??)?;
    let error = plain::value(&stored.outcome.json).ok()?;
    let message = error["message"]
        .as_str()
        .filter(|_| stored.outcome.failed)?;
    let own = error["name"] == "TypeError" && message.contains(FORBIDDEN);
    own.then(|| message.to_owned())
}

/// A sample value of a key type.
fn some(ty: &FieldType) -> Value {
    match ty {
        FieldType::Id { .. } => json!("0".repeat(codec::ID_CHARS)),
        FieldType::Text { .. } => json!(""),
        FieldType::OneOf { values } => json!(values.first()),
        FieldType::Bool => json!(false),
        FieldType::Int { min, max } => json!(min.or(*max).unwrap_or(0)),
        _ => json!(0),
    }
}
