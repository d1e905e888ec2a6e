//! Evaluates derived values over an empty database, to learn which cannot work over any. It
//! follows helpers and names that a text does not show; what only some rows lead to, it misses.

use std::sync::Arc;

use flower_api::{
    Revision,
    manifest::{FieldType, Manifest, Materialize, OnError},
    plain,
};
use serde_json::{Map, Value, json};

use crate::{
    admin::import::Roots,
    data::{codec, view::MemoryView},
    deploy::Deployment,
    derived::{Cell, CellId, Generation},
    js::{BundleError, Deadline, Isolate, Limits, Stamp},
};

/// What errors say that come from what a derived value may not do, whatever it reads.
const FORBIDDEN: &str = "a derived value";

/// The errors of derived values that may not do what they do, by name.
pub(super) fn run(
    source: &str,
    manifest: &Manifest,
    limits: &Limits,
) -> Result<Vec<(String, String)>, BundleError> {
    let mut plain = manifest.clone();
    for declared in plain.derived.values_mut() {
        // Any cell is kept, and so is its error.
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

/// What the cell for some key ends with, when that is an error that no row would change.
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
    // A function that does not end here may do so over rows.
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

/// A value of a type that a key may have.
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
